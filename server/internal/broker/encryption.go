package broker

import (
	"crypto/tls"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Encryption describes a connection's TLS parameters in RabbitMQ's terms. It is zero without TLS.
type Encryption struct{ Protocol, KeyExchange, Cipher, Hash string }

// Encryption returns the connection's TLS parameters.
func (f *Facts) Encryption() Encryption {
	if f.TLS == nil {
		return Encryption{}
	}
	// TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, or since TLS 1.3 TLS_AES_256_GCM_SHA384, which names no key exchange.
	suite := strings.TrimPrefix(strings.ToLower(tls.CipherSuiteName(f.TLS.CipherSuite)), "tls_")
	exchange, algorithms, named := strings.Cut(suite, "_with_")
	if !named {
		exchange, algorithms = "any", suite
	}
	cipher, hash := algorithms, ""
	if i := strings.LastIndexByte(algorithms, '_'); i >= 0 {
		cipher, hash = algorithms[:i], algorithms[i+1:]
	}
	if strings.HasSuffix(cipher, "_gcm") || strings.HasSuffix(cipher, "_poly1305") {
		hash = "aead" // the cipher authenticates the data itself
	}
	version := strings.Replace(strings.ToLower(tls.VersionName(f.TLS.Version)), "tls ", "tlsv", 1)
	return Encryption{Protocol: version, KeyExchange: exchange, Cipher: cipher, Hash: hash}
}

// Certificate describes a client's certificate in RabbitMQ's terms. It is zero if there is none.
type Certificate struct{ Subject, Issuer, Validity string }

// Certificate describes the client's certificate.
func (f *Facts) Certificate() Certificate {
	if f.TLS == nil || len(f.TLS.PeerCertificates) == 0 {
		return Certificate{}
	}
	c := f.TLS.PeerCertificates[0]
	// A name that cannot be parsed stays empty. It could not be used to log in either.
	subject, _ := access.DistinguishedName(c.RawSubject)
	issuer, _ := access.DistinguishedName(c.RawIssuer)
	return Certificate{subject, issuer, c.NotBefore.UTC().Format(time.RFC3339) + " - " + c.NotAfter.UTC().Format(time.RFC3339)}
}
