package oauth2

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
)

// claims is the payload of a token.
type claims struct {
	jwt.Claims
	all map[string]any
}

// leeway is the allowed clock skew between the provider and this machine.
const leeway = 10 * time.Second

// check rejects a token that is not meant for the resource or is not currently valid.
func (c *claims) check(r *resource, now time.Time) error {
	switch {
	case c.Expiry == nil:
		return errors.New("the token has no expiry")
	case !now.Before(c.Expiry.Time()):
		return errors.New("the token has expired")
	case !r.acceptsIssuer(c.Issuer):
		return fmt.Errorf("the token's issuer is %.200q, not %q", c.Issuer, r.Issuer)
	case !r.AnyAudience && !hasAudience(c.Audience, r.Resource):
		return errAudience
	case c.ValidateWithLeeway(jwt.Expected{Time: now}, leeway) != nil:
		return errors.New("the token is not valid yet")
	}
	return nil
}

var errAudience = errors.New("the token is for another audience")

// hasAudience reports whether an audience includes a resource. As in RabbitMQ, a single string may list several.
func hasAudience(audience jwt.Audience, resource string) bool {
	return audience.Contains(resource) || len(audience) == 1 && slices.Contains(strings.Fields(audience[0]), resource)
}

// text returns a claim that is a string.
func (c *claims) text(name string) (string, bool) {
	value, ok := c.all[name].(string)
	return value, ok
}

// user returns the user's name, or "" if the token has none.
func (c *claims) user(preferred []string) string {
	for _, name := range append(preferred[:len(preferred):len(preferred)], "sub", "client_id") {
		if value, ok := c.text(name); ok && value != "" {
			return value
		}
	}
	return ""
}

// maxScopes limits the scopes in a token, as in RabbitMQ.
const maxScopes = 2048

// scopes returns all of the token's scopes, including those for other services.
func (c *claims) scopes(cfg *Config) ([]string, error) {
	all := texts(c.all["scope"])
	for _, path := range append([]string{keycloakPermissions}, cfg.ScopeClaims...) {
		all = append(all, lookup(c.all, path, cfg.Resource)...)
	}
	for _, s := range all {
		all = append(all, cfg.ScopeAliases[s]...)
	}
	all = append(all, c.richScopes(cfg)...)
	if len(all) > maxScopes {
		return nil, errors.New("the token has too many scopes")
	}
	return all, nil
}

// keycloakPermissions is where a requesting party token of Keycloak has its scopes.
const keycloakPermissions = "authorization.permissions.scopes"

// lookup returns the scopes at a dotted path through objects and arrays of objects. A claim whose name contains dots, such as a URL, is
// found too. If the path ends at an object, its entry for the resource holds scopes without a prefix.
func lookup(value any, path, resource string) (scopes []string) {
	switch value := value.(type) {
	case []any:
		for _, one := range value {
			scopes = append(scopes, lookup(one, path, resource)...)
		}
	case map[string]any:
		if byResource, ok := value[path].(map[string]any); ok {
			for _, s := range texts(byResource[resource]) {
				scopes = append(scopes, resource+"."+s)
			}
		}
		scopes = append(scopes, texts(value[path])...)
		for i := range len(path) {
			if path[i] == '.' {
				scopes = append(scopes, lookup(value[path[:i]], path[i+1:], resource)...)
			}
		}
	}
	return scopes
}

// texts returns the strings in an array or in a space-separated string.
func texts(value any) []string {
	switch value := value.(type) {
	case string:
		return strings.Fields(value)
	case []any:
		var all []string
		for _, one := range value {
			if text, ok := one.(string); ok {
				all = append(all, text)
			}
		}
		return all
	}
	return nil
}
