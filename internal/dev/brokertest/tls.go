package brokertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"
)

// Authority signs certificates for one test.
type Authority struct {
	Certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// NewAuthority creates a self-signed certificate authority.
func NewAuthority(t *testing.T) *Authority {
	t.Helper()
	a := &Authority{}
	a.Certificate, a.key = a.issue(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: "authority"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	})
	return a
}

// issue signs a certificate with a new key. The first certificate is self-signed.
func (a *Authority) issue(t *testing.T, template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(12*time.Hour) // outlasts the lane release
	parent, by := a.Certificate, a.key
	if parent == nil {
		parent, by = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), by)
	check(t, err)
	certificate, err := x509.ParseCertificate(der)
	check(t, err)
	return certificate, key
}

// Write stores one PEM block in a new file and returns its path.
func (*Authority) Write(t *testing.T, name, kind string, der []byte) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), name) // a separate file per broker: several may start at once
	check(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	return file
}

// ServerFlags returns the flags that make a broker serve TLS with a certificate signed by a.
func (a *Authority) ServerFlags(t *testing.T, more ...string) []string {
	t.Helper()
	cert, key := a.ServerFiles(t)
	return append([]string{
		"--tls-listen", "127.0.0.1:0", "--tls-cert", cert, "--tls-key", key,
		"--tls-ca", a.Write(t, "ca.pem", "CERTIFICATE", a.Certificate.Raw),
	}, more...)
}

// ServerFiles issues a certificate for 127.0.0.1, and returns its path and that of its key.
func (a *Authority) ServerFiles(t *testing.T) (certFile, keyFile string) {
	t.Helper()
	certificate, key := a.issue(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: "broker"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	})
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	check(t, err)
	return a.Write(t, "server.pem", "CERTIFICATE", certificate.Raw), a.Write(t, "server.key", "PRIVATE KEY", pkcs8)
}

// ClientConfig returns a TLS configuration that trusts a. If subject is not nil, it includes a client certificate.
func (a *Authority) ClientConfig(t *testing.T, subject *pkix.Name) *tls.Config {
	t.Helper()
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AddCert(a.Certificate)
	if subject != nil {
		certificate, key := a.issue(t, &x509.Certificate{
			Subject: *subject, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		})
		config.Certificates = []tls.Certificate{{Certificate: [][]byte{certificate.Raw}, PrivateKey: key}}
	}
	return config
}

var secured = regexp.MustCompile(`with TLS on (127\.0\.0\.1:\d+)`)

// TLSAddress returns the address of the TLS listener.
func (b *Broker) TLSAddress() string { return secured.FindStringSubmatch(b.StartLine)[1] }

// OverTLS returns a handle to the same broker that connects over TLS.
func (b *Broker) OverTLS() *Broker {
	return &Broker{URL: "amqps://guest:guest@" + b.TLSAddress() + "/", Process: b.Process}
}
