package oauth2_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access/oauth2"
)

func rewrite(t testing.TB, file string, data []byte) {
	t.Helper()
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestKeyFilesAreReadAsPeopleSaveThem(t *testing.T) {
	key := newECDSA(t, "")
	der, err := x509.MarshalPKIXPublicKey(key.public)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalECPrivateKey(key.private.(*ecdsa.PrivateKey))
	if err != nil {
		t.Fatal(err)
	}
	public := string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
	set := string(keySet(t, key))
	symmetric := `{"kty":"oct","k":"c2VjcmV0","kid":"s"}`
	for _, test := range []struct{ name, text, want string }{
		{"PEM", public, ""},
		{"with text before", "Our key:\n" + public, ""},
		{"with CRLF and a byte-order mark", "\ufeff" + strings.ReplaceAll(public, "\n", "\r\n"), ""},
		{"JWK set", set, ""},
		{"JWK set with a mark and space", "\ufeff\r\n " + set, ""},
		{"one JWK", set[len(`{"keys":[`) : len(set)-len("]}")], ""},
		{"keys of other kinds among them", strings.Replace(set, "[", `[{"kty":"new"},`+symmetric+",", 1), ""},
		{"symmetric keys only", `{"keys":[` + symmetric + `]}`, "no public key found; expected PEM or a JWK set in UTF-8"},
		{"private key", string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private})), "contains a private key; use the public key instead"},
		{"a damaged second key", public + public[:60], "line 5: the PEM block is damaged or incomplete; export it again"},
		{"half a set", set[:len(set)/2], "not a JWK set in UTF-8"},
		{"nothing", "", "no public key found; expected PEM or a JWK set in UTF-8"},
	} {
		t.Run(test.name, func(t *testing.T) {
			file := write(t, []byte(test.text))
			_, err := oauth2.New(context.Background(), oauth2.Config{Resource: "mq", Keys: []string{file}}, nil, slog.New(slog.DiscardHandler))
			want := test.want
			if want != "" {
				want = "oauth2: keys: " + file + ": " + want
			}
			if text(err) != want {
				t.Fatalf("%v, want %q", err, want)
			}
			if err == nil {
				open(t, oauth2.Config{Keys: []string{file}}).login(key.token(t, good(nil)), "")
			}
		})
	}
}

func TestConfigurationNamesAllItsFaults(t *testing.T) {
	for _, test := range []struct {
		name string
		cfg  oauth2.Config
		want []string
	}{
		{"nothing", oauth2.Config{}, []string{"resource server id is missing", "no signing keys"}},
		{"over the network without TLS", oauth2.Config{Resource: "mq", Keys: []string{"http://id.example.com/keys"}}, []string{"https is required"}},
		{"a symmetric algorithm", oauth2.Config{Resource: "mq", Keys: []string{"f"}, Algorithms: []string{"HS256", "none"}}, []string{`"HS256"`, `"none"`}},
		{"discovery without TLS", oauth2.Config{Resource: "mq", Issuer: "http://id.example.com"}, []string{"https is required"}},
		{"an unknown provider", oauth2.Config{Resource: "mq", DefaultProvider: "p"}, []string{`provider "p" not found`}},
		{"an unknown key", oauth2.Config{ResourceServers: []string{"a.colour=red"}}, []string{`resource server "a": unknown key "colour"`}},
		{"good", oauth2.Config{Resource: "mq", Keys: []string{"https://id.example.com/keys", "http://127.0.0.1:80/", "http://[::1]/", "http://localhost/"}}, nil},
	} {
		err := test.cfg.Validate()
		for _, want := range test.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want it to say %q", test.name, err, want)
			}
		}
		if test.want == nil && err != nil {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}
