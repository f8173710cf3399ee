package oauth2_test

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/oauth2"
)

func TestTokensAreCheckedBeforeTheyAreBelieved(t *testing.T) {
	key, stranger := newECDSA(t, "one"), newECDSA(t, "one")
	f := open(t, oauth2.Config{Keys: []string{write(t, keySet(t, key))}, Issuer: "https://id.example.com"})
	at := func(d time.Duration) int64 { return now.Add(d).Unix() }
	for _, test := range []struct {
		name  string
		token string
		want  string
	}{
		{"good", key.token(t, good(nil)), ""},
		{"one audience of several", key.token(t, good(map[string]any{"aud": []string{"others", "mq"}})), ""},
		{"issued by a clock that is ahead", key.token(t, good(map[string]any{"nbf": at(5 * time.Second), "iat": at(5 * time.Second)})), ""},
		{"another key", stranger.token(t, good(nil)), "invalid token signature"},
		{"an unknown key", newECDSA(t, "two").token(t, good(nil)), `unknown signing key "two"`},
		{"expired", key.token(t, good(map[string]any{"exp": at(0)})), "the token has expired"},
		{"never expires", key.token(t, good(map[string]any{"exp": nil})), "the token has no expiry"},
		{"not yet", key.token(t, good(map[string]any{"nbf": at(time.Minute)})), "the token is not valid yet"},
		{"another audience", key.token(t, good(map[string]any{"aud": "others"})), "the token is for another audience"},
		{"no audience", key.token(t, good(map[string]any{"aud": nil})), "the token is for another audience"},
		{"another issuer", key.token(t, good(map[string]any{"iss": "https://id.example.com/"})), `the token's issuer is "https://id.example.com/", not "https://id.example.com"`},
		{"too many scopes", key.token(t, good(map[string]any{"scope": strings.Repeat("x ", 2049)})), "the token has too many scopes"},
		{"a password", "guest", "the password is not a token"},
		{"nothing", "", "the password is not a token"},
		{"cut off", strings.TrimRight(key.token(t, good(nil)), "x")[:100], "the password is not a token"},
	} {
		t.Run(test.name, func(t *testing.T) {
			f.TB = t
			f.login(test.token, test.want)
		})
	}
}

// If a public key were accepted as a symmetric key, anyone could sign with it.
func TestOnlyAsymmetricAlgorithmsAreTaken(t *testing.T) {
	key := newRSA(t, "")
	der, err := x509.MarshalPKIXPublicKey(key.public)
	if err != nil {
		t.Fatal(err)
	}
	public := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	f := open(t, oauth2.Config{Keys: []string{write(t, public)}})
	f.login(key.token(t, good(nil)), "")
	f.login((&signer{algorithm: jose.HS256, private: public}).token(t, good(nil)), `signing algorithm "HS256" is not allowed`)
	f.login("eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbm4ifQ.", `signing algorithm "none" is not allowed`)

	f = open(t, oauth2.Config{Keys: []string{write(t, public)}, Algorithms: []string{"PS256"}})
	f.login(key.token(t, good(nil)), `signing algorithm "RS256" is not allowed`)
}

func TestAKeyIsGoodForItsOwnAlgorithmOnly(t *testing.T) {
	key := newRSA(t, "one")
	f := open(t, oauth2.Config{Keys: []string{write(t, keySet(t, key))}}) // says RS256
	f.login(key.token(t, good(nil)), "")
	f.login((&signer{"one", jose.PS256, key.private, key.public}).token(t, good(nil)), `unknown signing key "one"`)
}

func TestATokenSaysWhoSomebodyIsAndWhatHeMayDo(t *testing.T) {
	key := newECDSA(t, "")
	f := open(t, oauth2.Config{
		Keys: []string{write(t, keySet(t, key))}, UserClaims: []string{"preferred_username", "email"},
		ScopeClaims: []string{"realm_access.roles", "authorization.permissions.scopes"}, ScopeAliases: map[string][]string{"reader": {"mq.read:shop/*"}},
	})
	for _, test := range []struct {
		name   string
		claims map[string]any
		user   string
		tags   []string
		reads  []string // virtual hosts
	}{
		{"the subject", nil, "ann", nil, []string{"/", "shop"}},
		{"a claim that is preferred", map[string]any{"email": "ann@example.com"}, "ann@example.com", nil, []string{"/", "shop"}},
		{"one that is no text", map[string]any{"email": 7}, "ann", nil, []string{"/", "shop"}},
		{"a program", map[string]any{"sub": nil, "client_id": "billing"}, "billing", nil, []string{"/", "shop"}},
		{"a list of scopes", map[string]any{"scope": []string{"mq.read:%2F/*", "mq.tag:monitoring"}}, "ann", []string{"monitoring"}, []string{"/"}},
		{"roles", map[string]any{"scope": nil, "realm_access": map[string]any{"roles": []string{"mq.tag:management", "reader"}}}, "ann", []string{"management"}, []string{"shop"}},
		{"lists of objects", map[string]any{"scope": nil, "authorization": map[string]any{"permissions": []any{map[string]any{"scopes": []string{"reader"}}}}}, "ann", nil, []string{"shop"}},
		{"nothing", map[string]any{"scope": nil}, "ann", nil, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			f.TB = t
			login := f.login(key.token(t, good(test.claims)), "")
			if login.Name != test.user || !slices.Equal(login.Tags, test.tags) {
				t.Errorf("logged in as %q with tags %q, want %q with %q", login.Name, login.Tags, test.user, test.tags)
			}
			for _, vhost := range []string{"/", "shop"} {
				if got, want := login.Authority.Allows(vhost, access.Read, access.Queue("q")), slices.Contains(test.reads, vhost); got != want {
					t.Errorf("may read in %s: %v, want %v", vhost, got, want)
				}
			}
			if want := now.Add(time.Hour); !login.Expires.Equal(want) {
				t.Errorf("expires at %v, want %v", login.Expires, want)
			}
		})
	}
}

func TestANewTokenMustBeOfTheSameUser(t *testing.T) {
	key := newECDSA(t, "")
	f := open(t, oauth2.Config{Keys: []string{write(t, keySet(t, key))}})
	login := f.login(key.token(t, good(nil)), "")
	next, err := login.Renew(key.token(t, good(map[string]any{"exp": now.Add(2 * time.Hour).Unix()})))
	if err != nil || !next.Expires.Equal(now.Add(2*time.Hour)) {
		t.Errorf("renewed until %v, %v; want two hours", next.Expires, err)
	}
	_, err = login.Renew(key.token(t, good(map[string]any{"sub": "bob"})))
	if want := "the new token is for a different user"; text(err) != want {
		t.Errorf("renewed with another's token: %v, want %s", err, want)
	}
}

func TestKeysMayChange(t *testing.T) {
	first, second := newECDSA(t, "first"), newECDSA(t, "second")
	p := newProvider(t, first)
	f := open(t, oauth2.Config{Keys: []string{p.URL}})
	f.login(first.token(t, good(nil)), "")
	f.login(first.token(t, good(nil)), "")
	if n := p.asked.Load(); n != 1 {
		t.Errorf("the provider was asked %d times for the same keys", n)
	}

	p.serves(t, second, first)
	const unknown = `unknown signing key "second"`
	f.login(second.token(t, good(nil)), unknown) // it was asked a moment ago
	f.later(10 * time.Second)
	f.login(second.token(t, good(nil)), "")
	f.login(newECDSA(t, "third").token(t, good(nil)), `unknown signing key "third"`)
	if n := p.asked.Load(); n != 2 {
		t.Errorf("the provider was asked %d times, want 2: unknown keys must not make it busy", n)
	}

	p.serves(t, second) // the first is withdrawn
	f.later(5*time.Minute + 10*time.Second)
	f.login(first.token(t, good(nil)), `unknown signing key "first"`)
	f.login(second.token(t, good(nil)), "")
}

func TestKeysStayGoodWhileTheirProviderIsGone(t *testing.T) {
	key := newECDSA(t, "one")
	for name, broken := range map[string]http.HandlerFunc{
		"an error": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "later", http.StatusServiceUnavailable) },
		"no keys":  func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`{"keys":[]}`)) },
		"a page":   func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`<html>`)) },
		"too much": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 2<<20)) },
		"hangs up": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"redirected": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://id.example.com/", http.StatusFound)
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newProvider(t, key)
			p.does(broken)
			f := open(t, oauth2.Config{Keys: []string{p.URL}})
			f.login(key.token(t, good(nil)), `unknown signing key "one"`)
			p.serves(t, key) // it comes back
			f.later(10 * time.Second)
			f.login(key.token(t, good(nil)), "")
			p.does(broken)
			f.later(30 * time.Minute)
			f.login(key.token(t, good(nil)), "")
			if got := f.log.String(); strings.Count(got, "cannot read the OAuth 2 signing keys") != 2 {
				t.Errorf("the log does not say twice that keys were not read:\n%s", got)
			}
		})
	}
}

type transport func(*http.Request) (*http.Response, error)

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) { return t(r) }

func TestAProviderThatHangsHoldsUpOneLoginForFiveSeconds(t *testing.T) {
	key := newECDSA(t, "one")
	set, token := keySet(t, key), key.token(t, good(nil))
	f := open(t, oauth2.Config{Keys: []string{"https://id.example.com/keys"}})
	synctest.Test(t, func(t *testing.T) {
		f.SetTransport(transport(func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(set))}, nil
		}))
		f.later(time.Minute)
		f.login(token, "")
		f.SetTransport(transport(func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		}))
		f.later(10 * time.Minute)
		began := time.Now()
		first := make(chan time.Duration, 1)
		go func() {
			f.login(token, "")
			first <- time.Since(began)
		}()
		synctest.Wait()
		f.login(token, "")
		if waited := time.Since(began); waited != 0 {
			t.Errorf("a login with a known key waits %v for newer ones", waited)
		}
		if waited := <-first; waited != 5*time.Second {
			t.Errorf("the login that reads the keys again waits %v, want 5s", waited)
		}
	})
}

func TestAFileOfKeysMayChange(t *testing.T) {
	first, second := newRSA(t, "first"), newECDSA(t, "second")
	file := write(t, keySet(t, first))
	f := open(t, oauth2.Config{Keys: []string{file}})
	f.login(first.token(t, good(nil)), "")
	rewrite(t, file, keySet(t, second))
	f.login(second.token(t, good(nil)), "")
}

func TestAFlawInAKeysCertificateFieldsIsHarmless(t *testing.T) {
	key := newRSA(t, "one")
	for _, flaw := range []string{`"x5c":["AAAA"]`, `"x5t":"AAAAAAAAAAAAAAAAAAAAAAAAAAA="`, `"x5t#S256":"short"`, `"x5u":"::"`} {
		set := strings.Replace(string(keySet(t, key)), `"kty"`, flaw+`,"kty"`, 1)
		open(t, oauth2.Config{Keys: []string{write(t, []byte(set))}}).login(key.token(t, good(nil)), "")
	}
}
