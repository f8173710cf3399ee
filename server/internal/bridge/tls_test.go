package bridge

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// chainOfThree returns a server's certificate with one intermediate, and the file of its root.
func chainOfThree(t *testing.T) (own tls.Certificate, rootFile string) {
	var issuer *x509.Certificate
	for _, name := range []string{"root", "intermediate", "server"} {
		public, private, _ := ed25519.GenerateKey(nil)
		c := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		}
		if issuer == nil {
			issuer, own.PrivateKey = c, private
		}
		der, err := x509.CreateCertificate(rand.Reader, c, issuer, public, own.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		issuer, own.PrivateKey, own.Certificate = c, private, append([][]byte{der}, own.Certificate...)
	}
	rootFile = filepath.Join(t.TempDir(), "root.pem")
	if err := os.WriteFile(rootFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate[2]}), 0o600); err != nil {
		t.Fatal(err)
	}
	return own, rootFile
}

func TestURIRestrictsTheChainAndTheVersion(t *testing.T) {
	own, rootFile := chainOfThree(t)
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{own}, MaxVersion: tls.VersionTLS12})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for option, refusal := range map[string]string{
		"depth=1": "", "depth=0": "option depth", "versions=tlsv1.3,tlsv1.2": "", "versions=tlsv1.3": "protocol version",
	} {
		u, err := spec.ParseURI("amqps://server?cacertfile="+rootFile+"&"+option, "/", "amqp")
		if err != nil {
			t.Fatal(err)
		}
		config, err := tlsConfig(u.TLS)
		if err != nil {
			t.Fatal(err)
		}
		go greet(listener)
		c, err := tls.Dial("tcp", listener.Addr().String(), config)
		if err == nil {
			c.Close()
		}
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: got %v, want %q", option, err, refusal)
		}
	}
}

func greet(listener net.Listener) {
	if c, err := listener.Accept(); err == nil {
		_ = c.(*tls.Conn).Handshake() // the client checks the result
		c.Close()
	}
}
