package oauth2

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Tokens is an [access.Backend] that accepts tokens as passwords. It is safe for concurrent use.
type Tokens struct {
	resources []*resource
	now       func() time.Time
}

// New reads the key files. Keys at a URL are fetched at the first login, and never after ctx ends. trust holds the CAs in
// cfg.AuthorityFile; nil means the system's.
func New(ctx context.Context, cfg Config, trust *tls.Config, logger *slog.Logger) (*Tokens, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	configs, _ := cfg.resources() // validated
	t := &Tokens{now: time.Now}
	for _, c := range configs {
		client, err := newClient(trust, &c, c.AuthorityFile != cfg.AuthorityFile)
		if err != nil {
			return nil, fmt.Errorf("oauth2: CA certificates: %w", err)
		}
		r := &resource{Config: c}
		for _, from := range c.keySources() {
			s := &keySource{until: ctx, from: from, discovers: len(c.Keys) == 0, client: client, logger: logger, now: time.Now}
			if !isAddress(from) {
				if s.mu.keys, err = readFile(from); err != nil {
					return nil, fmt.Errorf("oauth2: keys: %w", err)
				}
				s.mu.read = s.now()
			}
			r.keys = append(r.keys, s)
		}
		t.resources = append(t.resources, r)
	}
	return t, nil
}

// Authenticate implements [access.Backend].
func (t *Tokens) Authenticate(with access.Credentials) (access.Login, error) {
	if with.CertificateVerified {
		return access.Login{}, errors.New("a certificate login has no token")
	}
	token, err := jwt.ParseSigned(with.Password, asymmetric)
	if wrong, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return access.Login{}, errAlgorithm(string(wrong.Got))
	}
	if err != nil {
		return access.Login{}, errors.New("the password is not a token") // the library's error may quote the password
	}
	r, err := t.resourceOf(token)
	if err != nil {
		return access.Login{}, err
	}
	c, err := r.verify(token)
	if err != nil {
		return access.Login{}, err
	}
	if err := c.check(r, t.now()); err != nil {
		return access.Login{}, err
	}
	scopes, err := c.scopes(&r.Config)
	if err != nil {
		return access.Login{}, err
	}
	grants := parseScopes(scopes, r.scopePrefix(), c.text)
	login := access.Login{
		User:      access.User{Name: c.user(r.UserClaims), Tags: grants.Tags},
		Authority: newTokenRights(grants, scopes, r.scopePrefix(), c.text), Expires: c.Expiry.Time(),
	}
	login.Renew = func(secret string) (access.Login, error) {
		next, err := t.Authenticate(access.Credentials{Password: secret})
		if err == nil && next.Name != login.Name {
			return access.Login{}, errors.New("the new token is for a different user")
		}
		return next, err
	}
	return login, nil
}

// resourceOf selects the resource by the token's audience. The signature is checked afterwards, with that resource's keys.
func (t *Tokens) resourceOf(token *jwt.JSONWebToken) (found *resource, err error) {
	if len(t.resources) == 1 {
		return t.resources[0], nil
	}
	var unverified jwt.Claims
	if token.UnsafeClaimsWithoutVerification(&unverified) != nil {
		return nil, errors.New("the token's claims are malformed")
	}
	for _, r := range t.resources {
		if !hasAudience(unverified.Audience, r.Resource) {
			continue
		}
		if found != nil {
			return nil, errors.New("the token's audience names more than one resource server")
		}
		found = r
	}
	if found == nil {
		return nil, errAudience
	}
	return found, nil
}
