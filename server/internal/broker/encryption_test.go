package broker_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

// What is wanted is what RabbitMQ 3.10 tells of such connections.
func TestEncryptionIsToldInRabbitMQsWords(t *testing.T) {
	t.Parallel()
	subject, err := asn1.Marshal(pkix.Name{Country: []string{"DE"}, Organization: []string{"Tests, Ltd"}, CommonName: "client"}.ToRDNSequence())
	if err != nil {
		t.Fatal(err)
	}
	certificate := &x509.Certificate{RawSubject: subject, RawIssuer: subject, NotBefore: time.Unix(1_800_000_000, 0), NotAfter: time.Unix(1_900_000_000, 0)}
	for _, row := range []struct {
		version, suite uint16
		want           broker.Encryption
	}{
		{tls.VersionTLS13, tls.TLS_AES_256_GCM_SHA384, broker.Encryption{Protocol: "tlsv1.3", KeyExchange: "any", Cipher: "aes_256_gcm", Hash: "aead"}},
		{tls.VersionTLS12, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, broker.Encryption{Protocol: "tlsv1.2", KeyExchange: "ecdhe_rsa", Cipher: "aes_256_gcm", Hash: "aead"}},
		{tls.VersionTLS12, tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, broker.Encryption{Protocol: "tlsv1.2", KeyExchange: "ecdhe_rsa", Cipher: "aes_128_cbc", Hash: "sha"}},
	} {
		f := broker.Facts{Identity: broker.Identity{TLS: &tls.ConnectionState{Version: row.version, CipherSuite: row.suite}}}
		if got := f.Encryption(); got != row.want {
			t.Errorf("%+v, want %+v", got, row.want)
		}
		if got := f.Certificate(); got != (broker.Certificate{}) {
			t.Errorf("without a certificate: %+v", got)
		}
		f.TLS.PeerCertificates = []*x509.Certificate{certificate}
		name := `CN=client,O=Tests\, Ltd,C=DE`
		if got := f.Certificate(); got != (broker.Certificate{Subject: name, Issuer: name, Validity: "2027-01-15T08:00:00Z - 2030-03-17T17:46:40Z"}) {
			t.Errorf("%+v", got)
		}
	}
	if e := new(broker.Facts).Encryption(); e != (broker.Encryption{}) {
		t.Errorf("without TLS: %+v", e)
	}
}
