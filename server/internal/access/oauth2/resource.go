package oauth2

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// resource is one identity of this broker, with the keys of its provider.
type resource struct {
	Config
	keys []*keySource
}

// verify checks a token's signature and returns its claims.
func (r *resource) verify(token *jwt.JSONWebToken) (*claims, error) {
	header := token.Headers[0]
	if !slices.Contains(r.algorithms(), jose.SignatureAlgorithm(header.Algorithm)) {
		return nil, errAlgorithm(header.Algorithm)
	}
	tried := false
	for _, newer := range []bool{false, true} {
		for _, s := range r.keys {
			for _, key := range s.current(newer) {
				if !mayHaveSigned(&key, &header) {
					continue
				}
				c := &claims{}
				if token.Claims(key.Key, &c.Claims, &c.all) == nil {
					return c, nil
				}
				tried = true
			}
		}
	}
	if !tried {
		return nil, fmt.Errorf("unknown signing key %.100q", header.KeyID)
	}
	return nil, errors.New("invalid token signature")
}

func errAlgorithm(name string) error {
	return fmt.Errorf("signing algorithm %.20q is not allowed", name)
}

// mayHaveSigned reports whether a key could have signed a token. A missing key id matches any.
func mayHaveSigned(key *jose.JSONWebKey, token *jose.Header) bool {
	return (key.KeyID == "" || token.KeyID == "" || key.KeyID == token.KeyID) &&
		(key.Algorithm == "" || key.Algorithm == token.Algorithm) &&
		(key.Use == "" || key.Use == "sig")
}

// acceptsIssuer reports whether a verified token may have this issuer. With discovery, the provider may announce another name than the URL
// at which the broker reaches it, and a token without an issuer is vouched for by the provider's keys.
func (r *resource) acceptsIssuer(issuer string) bool {
	if r.Issuer == "" || r.AnyIssuer || sameIssuer(r.Issuer, issuer) {
		return true
	}
	s := r.keys[0]
	return s.discovers && (issuer == "" || sameIssuer(s.announcedIssuer(), issuer))
}

// sameIssuer compares issuers. Entra ID issues version 1 access tokens by default, under another name for the same tenant.
func sameIssuer(configured, issuer string) bool {
	tenant, isEntra := strings.CutPrefix(configured, "https://login.microsoftonline.com/")
	return issuer == configured || isEntra && issuer == "https://sts.windows.net/"+strings.TrimSuffix(strings.TrimRight(tenant, "/"), "/v2.0")+"/"
}
