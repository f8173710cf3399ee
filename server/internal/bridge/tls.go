package bridge

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"

	"github.com/millrace-mq/millrace/internal/sys/certfile"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// maxCertificateFile is the size of the largest file that a URI may name, in bytes.
const maxCertificateFile = 4 << 20

// tlsConfig returns the settings for the options of a URI, which may be nil. It reads their files, so each connection uses the newest.
func tlsConfig(o *spec.TLS) (*tls.Config, error) {
	if o == nil {
		return nil, nil
	}
	config := &tls.Config{ServerName: o.ServerName, InsecureSkipVerify: o.Insecure || o.SkipName}
	if o.ALPN != "" {
		config.NextProtos = []string{o.ALPN}
	}
	if o.CAFile != "" {
		authorities, err := readPEM(o.CAFile, certfile.Certificates)
		if err != nil {
			return nil, fmt.Errorf("cacertfile: %w", err)
		}
		config.RootCAs = certfile.Pool(authorities)
	}
	if o.CertFile != "" {
		own, err := readKeyPair(o.CertFile, o.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("certfile and keyfile: %w", err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	if o.Only13 {
		config.MinVersion = tls.VersionTLS13
	}
	if (o.SkipName || o.MaxChain > 0) && !o.Insecure {
		config.VerifyConnection = func(s tls.ConnectionState) error { return verifyChain(s, config.RootCAs, o.MaxChain) }
	}
	return config, nil
}

// CheckFiles reads the certificate files that a URI names, as a connection would. The error is a [*certfile.UnusableError].
func CheckFiles(u spec.URI) error {
	if _, err := tlsConfig(u.TLS); err != nil {
		return &certfile.UnusableError{Err: err}
	}
	return nil
}

// verifyChain checks the length of a server's chain. If the handshake has not verified the certificate, it does so, whatever name that has.
func verifyChain(s tls.ConnectionState, roots *x509.CertPool, maxChain int) (err error) {
	chains := s.VerifiedChains
	if len(chains) == 0 { // the handshake has made sure that there is a certificate
		chains, err = s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: certfile.Pool(s.PeerCertificates[1:])})
	}
	if err == nil && maxChain > 0 && !certfile.HasChainWithin(chains, maxChain) {
		return errors.New("tls: the server's certificate chain is longer than the option depth allows")
	}
	return err
}

func readKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	chain, err := readPEM(certFile, certfile.Chain)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyFile, certfile.Key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(chain, key)
}

// readPEM decodes a file. It refuses pipes and devices, whose reading might never end.
func readPEM[T any](name string, decode func(name string, data []byte) (T, error)) (none T, err error) {
	info, err := os.Stat(name)
	if err != nil {
		return none, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxCertificateFile {
		return none, fmt.Errorf("%s is not a regular file of at most %d bytes", name, maxCertificateFile)
	}
	data, err := os.ReadFile(name)
	if err != nil {
		return none, err
	}
	return decode(name, data)
}
