package oauth2

import (
	"errors"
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

// check rejects a token that is not meant for this broker or is not currently valid.
func (c *claims) check(cfg *Config, now time.Time) error {
	expected := jwt.Expected{Issuer: cfg.Issuer, Time: now}
	if !cfg.AnyAudience {
		expected.AnyAudience = jwt.Audience{cfg.Resource}
	}
	switch err := c.ValidateWithLeeway(expected, leeway); {
	case c.Expiry == nil:
		return errors.New("the token never expires")
	case !now.Before(c.Expiry.Time()):
		return errors.New("the token has expired")
	case errors.Is(err, jwt.ErrInvalidIssuer):
		return errors.New("the token is from another issuer")
	case errors.Is(err, jwt.ErrInvalidAudience):
		return errors.New("the token is for another audience")
	case err != nil:
		return errors.New("the token is not valid yet")
	}
	return nil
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
	for _, path := range cfg.ScopeClaims {
		all = append(all, lookup(c.all, strings.Split(path, "."))...)
	}
	for _, s := range all {
		all = append(all, cfg.ScopeAliases[s]...)
	}
	if len(all) > maxScopes {
		return nil, errors.New("the token has too many scopes")
	}
	return all, nil
}

// lookup returns the strings at a path through objects and arrays of objects.
func lookup(value any, path []string) []string {
	if list, ok := value.([]any); ok && len(path) > 0 {
		var all []string
		for _, one := range list {
			all = append(all, lookup(one, path)...)
		}
		return all
	}
	if len(path) == 0 {
		return texts(value)
	}
	object, _ := value.(map[string]any)
	return lookup(object[path[0]], path[1:])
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
