package server

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"

	"github.com/millrace-mq/millrace/internal/sys/certfile"
)

// VerifyMode says whether a listener asks for client certificates.
type VerifyMode string

// The modes; the empty one is VerifyNone. Only names from certificates that were verified can log in.
const (
	VerifyNone    VerifyMode = "none"    // clients are not asked
	VerifyPeer    VerifyMode = "peer"    // a certificate is optional, but must be valid
	VerifyRequire VerifyMode = "require" // clients must send a valid certificate
)

// TLSConfig names a listener's certificate files, in PEM or DER.
type TLSConfig struct {
	// CertificateFile holds the server's certificate, followed by any intermediate certificates.
	CertificateFile string
	// KeyFile holds the private key of the first certificate, not encrypted.
	KeyFile string
	// AuthorityFile holds the CA certificates that client certificates are verified with.
	AuthorityFile string
	Verify        VerifyMode
	// MinVersion is the oldest TLS version accepted: 1.2 (the default) or 1.3.
	MinVersion string
}

// Validate reports all errors together. It does not read the files.
func (c TLSConfig) Validate() error {
	var faults []error
	if c.CertificateFile == "" {
		faults = append(faults, errors.New("tls: no certificate file is set; use --tls-cert"))
	}
	if c.KeyFile == "" {
		faults = append(faults, errors.New("tls: no key file is set; use --tls-key"))
	}
	switch c.Verify {
	case "", VerifyNone:
	case VerifyPeer, VerifyRequire:
		if c.AuthorityFile == "" {
			faults = append(faults, fmt.Errorf("tls: verify mode %s needs a CA file; use --tls-ca", c.Verify))
		}
	default:
		faults = append(faults, fmt.Errorf("tls: unknown verify mode %q; use none, peer or require", c.Verify))
	}
	if c.MinVersion != "" && c.MinVersion != "1.2" && c.MinVersion != "1.3" {
		faults = append(faults, fmt.Errorf("tls: unknown minimum version %q; use 1.2 or 1.3", c.MinVersion))
	}
	return errors.Join(faults...)
}

// Load reads the files. Errors are one line and name the file.
func (c TLSConfig) Load() (*tls.Config, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	certificate, err := loadKeyPair(c.CertificateFile, c.KeyFile)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{
		Certificates: []tls.Certificate{certificate},
		MinVersion:   tls.VersionTLS12, // older ones are broken, and no client needs them
	}
	if c.MinVersion == "1.3" {
		config.MinVersion = tls.VersionTLS13
	}
	switch c.Verify {
	case VerifyPeer:
		config.ClientAuth = tls.VerifyClientCertIfGiven
	case VerifyRequire:
		config.ClientAuth = tls.RequireAndVerifyClientCert
	}
	if config.ClientCAs, err = loadAuthorities(c.AuthorityFile); err != nil {
		return nil, fmt.Errorf("tls CA file: %w", err)
	}
	return config, nil
}

// loadAuthorities reads a file of CA certificates. It returns nil if no file is named.
func loadAuthorities(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	authorities, err := loadFile(file, certfile.Certificates)
	return certfile.Pool(authorities), err
}

func loadKeyPair(certificateFile, keyFile string) (tls.Certificate, error) {
	chain, err := loadFile(certificateFile, certfile.Chain)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("tls certificate: %w", err)
	}
	key, err := loadFile(keyFile, certfile.Key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("tls key: %w", err)
	}
	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("tls key %s for certificate %s: %w", keyFile, certificateFile, err)
	}
	return pair, nil
}

// loadFile reads a file and decodes it with a function of package certfile.
func loadFile[T any](file string, decode func(name string, data []byte) ([]T, error)) ([]T, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return decode(file, data)
}
