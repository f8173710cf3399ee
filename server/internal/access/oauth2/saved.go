package oauth2

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// tokenRights is the authority of a token. It implements [access.Saver].
type tokenRights struct {
	*grantSet
	saved   string // the write scopes and the claims that they use, encoded like a URL query
	saveAll func() string
}

// The keys in tokenRights.saved.
const (
	savedScope       = "scope"
	savedClaimPrefix = "claim."
)

// Save implements [access.Saver].
func (r tokenRights) Save() string { return r.saved }

// SaveAll implements [access.FullSaver].
func (r tokenRights) SaveAll() string { return r.saveAll() }

func newTokenRights(grants *grantSet, scopes []string, prefix string, claim func(string) (string, bool)) tokenRights {
	return tokenRights{grants, saveScopes(scopes, prefix, claim, "write:"), func() string {
		return saveScopes(scopes, prefix, claim, "configure:", "write:", "read:")
	}}
}

// saveScopes encodes the scopes of some kinds, without their prefix.
func saveScopes(scopes []string, prefix string, claim func(string) (string, bool), kinds ...string) string {
	saved := url.Values{}
	for _, s := range scopes {
		if slices.ContainsFunc(kinds, func(kind string) bool { return strings.HasPrefix(s, prefix+kind) }) {
			saved.Add(savedScope, s[len(prefix):])
		}
	}
	parseScopes(saved[savedScope], "", func(name string) (string, bool) { // to find the claims that are used
		value, ok := claim(name)
		if ok {
			saved.Set(savedClaimPrefix+name, value)
		}
		return value, ok
	})
	return saved.Encode()
}

// Resume implements [access.Resumer]. The scopes of a token never change, so the saved ones still apply.
func (t *Tokens) Resume(_, _, rights string) (access.Authority, error) {
	saved, err := url.ParseQuery(rights)
	if err != nil {
		return nil, fmt.Errorf("saved scopes: %w", err)
	}
	return parseScopes(saved[savedScope], "", func(name string) (string, bool) {
		return saved.Get(savedClaimPrefix + name), saved.Has(savedClaimPrefix + name)
	}), nil
}
