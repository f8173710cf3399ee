package peer

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"time"
)

// authorityLabel separates the authority's key from other keys that are derived from the secret. Nodes of all versions must agree on it.
const authorityLabel = "millrace cluster authority 1"

// identity is a node's certificate and the authorities that it trusts. It never changes.
type identity struct {
	certificate tls.Certificate
	trusted     []ed25519.PublicKey
}

func newIdentity(name string, secrets [][]byte) (*identity, error) {
	if err := checkSecrets(secrets); err != nil {
		return nil, fmt.Errorf("cluster secret: %w", err)
	}
	id := new(identity)
	for i, secret := range secrets {
		seed, err := hkdf.Key(sha256.New, secret, nil, authorityLabel, ed25519.SeedSize)
		if err != nil {
			return nil, fmt.Errorf("derive the cluster's authority: %w", err)
		}
		authority := ed25519.NewKeyFromSeed(seed)
		id.trusted = append(id.trusted, authority.Public().(ed25519.PublicKey))
		if i == 0 {
			if id.certificate, err = issue(name, authority); err != nil {
				return nil, fmt.Errorf("issue this node's certificate: %w", err)
			}
		}
	}
	return id, nil
}

// issue makes a new key, and a certificate for it.
func issue(name string, authority ed25519.PrivateKey) (tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: name},
		NotBefore: time.Unix(0, 0),
		NotAfter:  time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // RFC 5280, 4.1.2.5: no expiry
		KeyUsage:  x509.KeyUsageDigitalSignature,
	}
	issuer := &x509.Certificate{Subject: pkix.Name{CommonName: "Millrace cluster"}}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, public, authority)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, err
}

// config returns the TLS settings for either side of a connection.
func (id *identity) config(protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{id.certificate},
		NextProtos:   protocols,

		// verify replaces the usual checks, which need a clock. TLS still makes the peer prove that it has its certificate's key.
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true,
		VerifyConnection:   id.verify,

		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
	}
}

func (id *identity) verify(state tls.ConnectionState) error {
	if state.NegotiatedProtocol == "" || len(state.PeerCertificates) == 0 {
		return errNotANode
	}
	certificate := state.PeerCertificates[0]
	for _, authority := range id.trusted {
		if ed25519.Verify(authority, certificate.RawTBSCertificate, certificate.Signature) {
			return nil
		}
	}
	return ErrWrongSecret
}
