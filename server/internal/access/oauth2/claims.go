package oauth2

import (
	"errors"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
)

// claims are what a token says.
type claims struct {
	jwt.Claims
	all map[string]any
}

// leeway is by how much the clocks of the provider and of this machine may differ.
const leeway = 10 * time.Second

// check refuses a token that is not for this broker, or not for now.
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

// user returns the name of the user; it is empty if there is none.
func (c *claims) user(preferred []string) string {
	for _, name := range append(preferred[:len(preferred):len(preferred)], "sub", "client_id") {
		if value, ok := c.text(name); ok && value != "" {
			return value
		}
	}
	return ""
}

// maxScopes is how many scopes a token may have; it is RabbitMQ's number.
const maxScopes = 2048

// scopes returns all scopes of the token, whomever they are for.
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

// lookup finds the texts at a path through objects, and through lists of them.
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

// texts returns a list of strings, which may also stand in one, with spaces between.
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
