package server

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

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
	// Ciphers is a comma-separated list of the cipher suites to accept, by their OpenSSL or IANA names. Those that Go lacks or deems insecure are left out.
	// Empty means Go's defaults.
	Ciphers string
	// MaxChain limits the certificates from a client's own to the CA's, both included. Zero is no limit.
	MaxChain int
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
	_, err := c.cipherSuites()
	return errors.Join(append(faults, err)...)
}

// plainCipher removes what differs between the OpenSSL and IANA names of a suite.
var plainCipher = strings.NewReplacer("TLS_", "", "WITH", "", "CBC", "", "POLY1305_SHA256", "POLY1305", "_", "", "-", "", " ", "")

// cipherSuites returns the listed suites of TLS 1.2. Go always offers all those of TLS 1.3, so the list must have all of them or none.
func (c TLSConfig) cipherSuites() (ids []uint16, err error) {
	var listed13, missing13 []string
	names := strings.Split(plainCipher.Replace(c.Ciphers), ",")
	for _, suite := range tls.CipherSuites() {
		listed := slices.Contains(names, plainCipher.Replace(suite.Name))
		switch is13 := slices.Contains(suite.SupportedVersions, tls.VersionTLS13); {
		case is13 && listed:
			listed13 = append(listed13, suite.Name)
		case is13:
			missing13 = append(missing13, suite.Name)
		case listed:
			ids = append(ids, suite.ID)
		}
	}
	switch {
	case len(listed13) > 0 && len(missing13) > 0:
		return nil, fmt.Errorf("tls: the cipher suites of TLS 1.3 cannot be turned off; add %s", strings.Join(missing13, " and "))
	case c.Ciphers != "" && len(ids)+len(listed13) == 0:
		return nil, errors.New("tls: none of the cipher suites is supported; add one such as ECDHE-RSA-AES256-GCM-SHA384")
	}
	return ids, nil
}

// checkChain refuses a client whose certificate needs too many intermediate ones.
func (c TLSConfig) checkChain(s tls.ConnectionState) error {
	if len(s.VerifiedChains) > 0 && !certfile.HasChainWithin(s.VerifiedChains, c.MaxChain) {
		return errors.New("tls: the client's certificate chain is longer than --tls-depth allows")
	}
	return nil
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
	config.CipherSuites, _ = c.cipherSuites() // already validated
	if c.MinVersion == "1.3" || c.Ciphers != "" && len(config.CipherSuites) == 0 {
		config.MinVersion = tls.VersionTLS13
	}
	if c.MaxChain > 0 {
		config.VerifyConnection = c.checkChain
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
