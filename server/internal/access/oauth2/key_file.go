package oauth2

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/millrace-mq/millrace/internal/sys/certfile"
	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// maxKeyBytes limits the size of a key set.
const maxKeyBytes = 1 << 20

// newClient returns a client for a provider. It trusts the CAs of trust, or with ownCAs those in the provider's file.
func newClient(trust *tls.Config, provider *Config, ownCAs bool) (*http.Client, error) {
	trust = cmp.Or(trust.Clone(), &tls.Config{})
	trust.InsecureSkipVerify = provider.SkipTLSVerify
	if ownCAs {
		data, err := os.ReadFile(provider.AuthorityFile)
		if err != nil {
			return nil, err
		}
		authorities, err := certfile.Certificates(provider.AuthorityFile, data)
		if err != nil {
			return nil, err
		}
		trust.RootCAs = certfile.Pool(authorities)
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig, transport.MaxResponseHeaderBytes, transport.IdleConnTimeout = trust, 64<<10, 10*time.Second
	return &http.Client{Transport: transport, CheckRedirect: func(r *http.Request, via []*http.Request) error {
		if len(via) > 3 {
			return errors.New("too many redirects")
		}
		return checkAddress(r.URL.String())
	}}, nil
}

// download returns the body at a URL, or more than maxKeyBytes of it.
func download(ctx context.Context, client *http.Client, address string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned %s", request.URL.Redacted(), response.Status)
	}
	data, err := io.ReadAll(io.LimitReader(response.Body, maxKeyBytes+1))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", request.URL.Redacted(), err)
	}
	return data, nil
}

// fetch reads keys from a URL.
func fetch(ctx context.Context, client *http.Client, address string) ([]jose.JSONWebKey, error) {
	data, err := download(ctx, client, address)
	if err != nil {
		return nil, err
	}
	return parseKeys(redacted(address), data)
}

// discovery is the part of an OpenID Connect discovery document that the broker uses.
type discovery struct {
	Issuer string `json:"issuer"`
	Keys   string `json:"jwks_uri"`
}

// discover reads a discovery document.
func discover(ctx context.Context, client *http.Client, address string) (*discovery, error) {
	data, err := download(ctx, client, address)
	if err != nil {
		return nil, err
	}
	var d discovery
	if json.Unmarshal(data, &d) != nil || d.Keys == "" {
		return nil, fmt.Errorf("%s: not an OpenID configuration with a jwks_uri", redacted(address))
	}
	return &d, checkAddress(d.Keys)
}

// redacted returns a valid URL without its password.
func redacted(address string) string {
	u, _ := url.Parse(address)
	return u.Redacted()
}

func readFile(name string) ([]jose.JSONWebKey, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxKeyBytes+1))
	if err != nil {
		return nil, err
	}
	return parseKeys(name, data)
}

// parseKeys parses PEM public keys and certificates, or a JWK set. Errors name the source but never quote its contents.
func parseKeys(from string, data []byte) ([]jose.JSONWebKey, error) {
	if len(data) > maxKeyBytes {
		return nil, fmt.Errorf("%s: larger than %d MiB", from, maxKeyBytes>>20)
	}
	read := parsePEM
	if text := bytes.TrimSpace(textfile.Decode(data)); bytes.HasPrefix(text, []byte("{")) {
		read, data = parseSet, text
	}
	keys, err := read(data)
	if err == nil && len(keys) == 0 {
		err = errors.New("no public key found; expected PEM or a JWK set in UTF-8")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", from, err)
	}
	return keys, nil
}

func parsePEM(data []byte) (keys []jose.JSONWebKey, err error) {
	blocks, err := certfile.Blocks(data)
	if err != nil {
		return nil, err
	}
	for _, block := range blocks {
		var key any
		switch {
		case block.Type == "PUBLIC KEY":
			key, err = x509.ParsePKIXPublicKey(block.Bytes)
		case block.Type == "RSA PUBLIC KEY":
			key, err = x509.ParsePKCS1PublicKey(block.Bytes)
		case block.Type == certfile.Certificate:
			var certificate *x509.Certificate
			if certificate, err = x509.ParseCertificate(block.Bytes); err == nil {
				key = certificate.PublicKey
			}
		case strings.Contains(block.Type, "PRIVATE KEY"):
			return nil, errors.New("contains a private key; use the public key instead")
		default:
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", strings.ToLower(block.Type), err)
		}
		if one := (jose.JSONWebKey{Key: key}); one.IsPublic() && one.Valid() {
			keys = append(keys, one)
		}
	}
	return keys, nil
}

// parseSet skips symmetric keys and unknown key types.
func parseSet(data []byte) (keys []jose.JSONWebKey, err error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(data, &set); err != nil {
		return nil, errors.New("not a JWK set in UTF-8")
	}
	if set.Keys == nil { // a single key, not a set
		set.Keys = []json.RawMessage{data}
	}
	for _, one := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(withoutCertificate(one)) != nil {
			continue
		}
		if key = key.Public(); key.Valid() {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// withoutCertificate removes the optional certificate fields of a JWK (RFC 7517, sections 4.6 to 4.9). The broker does not use them, but
// go-jose refuses the whole key if one has a flaw.
func withoutCertificate(key json.RawMessage) json.RawMessage {
	var fields map[string]json.RawMessage
	if json.Unmarshal(key, &fields) != nil {
		return key
	}
	for _, name := range []string{"x5u", "x5c", "x5t", "x5t#S256"} {
		delete(fields, name)
	}
	key, _ = json.Marshal(fields) // it was JSON
	return key
}
