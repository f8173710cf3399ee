package oauth2_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/oauth2"
)

// signer is a key of an identity provider's.
type signer struct {
	id        string
	algorithm jose.SignatureAlgorithm
	private   any
	public    any
}

func newECDSA(t testing.TB, id string) *signer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return &signer{id, jose.ES256, key, key.Public()}
}

func newRSA(t testing.TB, id string) *signer {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	return &signer{id, jose.RS256, key, key.Public()}
}

// now is what the clock says at first.
var now = time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)

// good are the claims of a token that is taken; more changes them, and nil takes one away.
func good(more map[string]any) map[string]any {
	claims := map[string]any{"sub": "ann", "aud": "mq", "iss": "https://id.example.com", "exp": now.Add(time.Hour).Unix(), "scope": "mq.read:*/*"}
	maps.Copy(claims, more)
	maps.DeleteFunc(claims, func(_ string, v any) bool { return v == nil })
	return claims
}

func (s *signer) token(t testing.TB, claims map[string]any) string {
	t.Helper()
	options := (&jose.SignerOptions{}).WithType("JWT")
	if s.id != "" {
		options = options.WithHeader("kid", s.id)
	}
	with, err := jose.NewSigner(jose.SigningKey{Algorithm: s.algorithm, Key: s.private}, options)
	if err != nil {
		t.Fatal(err)
	}
	token, err := jwt.Signed(with).Claims(claims).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// keySet is a JWK set of the signers' public keys.
func keySet(t testing.TB, signers ...*signer) []byte {
	t.Helper()
	set := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{}}
	for _, s := range signers {
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: s.public, KeyID: s.id, Algorithm: string(s.algorithm), Use: "sig"})
	}
	text, err := json.Marshal(set)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func write(t testing.TB, data []byte) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// fixture takes tokens, and has a clock that the test sets.
type fixture struct {
	testing.TB
	*oauth2.Tokens
	clock *atomic.Pointer[time.Time]
	log   strings.Builder
}

func open(t testing.TB, cfg oauth2.Config) *fixture {
	t.Helper()
	if cfg.Resource == "" {
		cfg.Resource = "mq"
	}
	f := &fixture{TB: t, clock: &atomic.Pointer[time.Time]{}}
	tokens, err := oauth2.New(context.Background(), cfg, nil, slog.New(slog.NewTextHandler(&f.log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	f.Tokens = tokens
	f.clock.Store(&now)
	tokens.SetClock(func() time.Time { return *f.clock.Load() })
	return f
}

// later sets the clock to so much after its start.
func (f *fixture) later(d time.Duration) {
	at := now.Add(d)
	f.clock.Store(&at)
}

// login expects an error with a text; empty is none.
func (f *fixture) login(token, want string) access.Login {
	f.Helper()
	login, err := f.Authenticate(access.Credentials{Name: "whoever", Password: token})
	if got := text(err); got != want {
		f.Errorf("login: %q, want %q", got, want)
	}
	if err != nil && len(token) > 20 && strings.Contains(err.Error(), token[len(token)-20:]) {
		f.Errorf("the error has the token in it: %v", err)
	}
	return login
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// provider serves keys at an address.
type provider struct {
	*httptest.Server
	answer atomic.Pointer[http.HandlerFunc]
	asked  atomic.Int32
}

func newProvider(t testing.TB, signers ...*signer) *provider {
	p := &provider{}
	p.serves(t, signers...)
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.asked.Add(1)
		(*p.answer.Load())(w, r)
	}))
	t.Cleanup(p.Close)
	return p
}

func (p *provider) serves(t testing.TB, signers ...*signer) {
	t.Helper()
	set := keySet(t, signers...)
	p.does(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(set) })
}

func (p *provider) does(answer http.HandlerFunc) { p.answer.Store(&answer) }
