package certfile

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"
)

// Certificates returns all certificates of a file, which are at least one. Its name is for errors, which are one line.
func Certificates(name string, data []byte) ([]*x509.Certificate, error) {
	blocks, err := read(name, data)
	if err != nil {
		return nil, err
	}
	var certificates []*x509.Certificate
	for _, block := range blocks {
		switch block.Type {
		case Certificate, "X509 CERTIFICATE": // its former name
			certificate, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, fmt.Errorf("%s: certificate %d: %w", name, len(certificates)+1, err)
			}
			certificates = append(certificates, certificate)
		case "TRUSTED CERTIFICATE":
			return nil, fmt.Errorf("%s holds what only OpenSSL reads, a TRUSTED CERTIFICATE; convert it with openssl x509 -in %s", name, name)
		case PKCS7:
			return nil, fmt.Errorf("%s is PKCS #7, not PEM; convert it with openssl pkcs7 -print_certs -in %s, and -inform DER if it is no text", name, name)
		}
	}
	if len(certificates) == 0 {
		return nil, fmt.Errorf("%s holds no certificate in PEM, but %s", name, Named(blocks))
	}
	return certificates, nil
}

// Pool returns a pool of the given certificates.
func Pool(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool
}

// Key returns the first private key in a file, in PEM.
func Key(name string, data []byte) ([]byte, error) {
	blocks, err := read(name, data)
	if err != nil {
		return nil, err
	}
	for _, block := range blocks {
		switch {
		case block.Type == EncryptedPrivateKey, strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, fmt.Errorf("%s is encrypted; decrypt it with openssl pkey -in %s", name, name)
		case strings.HasSuffix(block.Type, PrivateKey):
			return pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes}), nil
		}
	}
	return nil, fmt.Errorf("%s holds no private key in PEM, but %s", name, Named(blocks))
}

func read(name string, data []byte) ([]*pem.Block, error) {
	blocks, err := Read(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if len(blocks) == 1 && blocks[0].Type == PKCS12 {
		return nil, fmt.Errorf("%s is PKCS #12 (.pfx, .p12), not PEM; convert it with openssl pkcs12 -nodes -in %s", name, name)
	}
	return blocks, nil
}
