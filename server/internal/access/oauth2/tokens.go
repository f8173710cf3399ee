package oauth2

import (
	"cmp"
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
	cfg  Config
	keys []*keySource
	now  func() time.Time
}

// New reads the key files. Keys at a URL are fetched at the first login, and never after ctx ends. trust holds the CAs for those URLs; nil
// means the system's.
func New(ctx context.Context, cfg Config, trust *tls.Config, logger *slog.Logger) (*Tokens, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.ScopePrefix = cmp.Or(cfg.ScopePrefix, cfg.Resource+".")
	t := &Tokens{cfg: cfg, now: time.Now}
	client := newClient(trust)
	for _, from := range cfg.Keys {
		s := &keySource{until: ctx, from: from, client: client, logger: logger, now: time.Now}
		if !isAddress(from) {
			keys, err := readFile(from)
			if err != nil {
				return nil, fmt.Errorf("oauth2: keys: %w", err)
			}
			s.mu.keys, s.mu.read = keys, s.now()
		}
		t.keys = append(t.keys, s)
	}
	return t, nil
}

// Authenticate implements [access.Backend].
func (t *Tokens) Authenticate(with access.Credentials) (access.Login, error) {
	if with.CertificateVerified {
		return access.Login{}, errors.New("a certificate is no token")
	}
	c, err := t.verify(with.Password)
	if err != nil {
		return access.Login{}, err
	}
	if err := c.check(&t.cfg, t.now()); err != nil {
		return access.Login{}, err
	}
	scopes, err := c.scopes(&t.cfg)
	if err != nil {
		return access.Login{}, err
	}
	grants := parseScopes(scopes, t.cfg.ScopePrefix, c.text)
	login := access.Login{
		User:      access.User{Name: c.user(t.cfg.UserClaims), Tags: grants.Tags},
		Authority: tokenRights{grants, saveWriteScopes(scopes, t.cfg.ScopePrefix, c.text)}, Expires: c.Expiry.Time(),
	}
	login.Renew = func(secret string) (access.Login, error) {
		next, err := t.Authenticate(access.Credentials{Password: secret})
		if err == nil && next.Name != login.Name {
			return access.Login{}, errors.New("the new token is another user's")
		}
		return next, err
	}
	return login, nil
}

// verify checks a token's signature and returns its claims.
func (t *Tokens) verify(token string) (*claims, error) {
	parsed, err := jwt.ParseSigned(token, t.cfg.algorithms())
	if wrong, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, fmt.Errorf("tokens signed with %.20q are not taken", wrong.Got)
	}
	if err != nil {
		return nil, errors.New("the password is not a token") // the library's error may quote the password
	}
	header := parsed.Headers[0]
	tried := false
	for _, newer := range []bool{false, true} {
		for _, s := range t.keys {
			for _, key := range s.current(newer) {
				if !mayHaveSigned(&key, &header) {
					continue
				}
				c := &claims{}
				if parsed.Claims(key.Key, &c.Claims, &c.all) == nil {
					return c, nil
				}
				tried = true
			}
		}
	}
	if !tried {
		return nil, fmt.Errorf("the key of the token (%.100q) is not known", header.KeyID)
	}
	return nil, errors.New("the signature of the token is wrong")
}

// mayHaveSigned reports whether a key could have signed a token. A missing key id matches any.
func mayHaveSigned(key *jose.JSONWebKey, token *jose.Header) bool {
	return (key.KeyID == "" || token.KeyID == "" || key.KeyID == token.KeyID) &&
		(key.Algorithm == "" || key.Algorithm == token.Algorithm) &&
		(key.Use == "" || key.Use == "sig")
}
