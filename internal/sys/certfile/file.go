package certfile

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// The types of PEM blocks.
const (
	Certificate = "CERTIFICATE"
	privateKey  = "PRIVATE KEY"
)

// These patterns also match the boundaries of damaged blocks, which pem.Decode would skip without an error.
var (
	blockBegin = regexp.MustCompile(`-{0,5}BEGIN [A-Z0-9 ]*(?:CERTIFICATE|KEY|PKCS7)`)
	blockEnd   = regexp.MustCompile(`END [A-Z0-9 ]*(?:CERTIFICATE|KEY|PKCS7)`)
)

// Blocks returns the PEM blocks of a file's certificates and keys, or none if the file is not PEM. Errors never quote the file.
func Blocks(data []byte) ([]*pem.Block, error) {
	text := textfile.Decode(data)
	var blocks []*pem.Block
	begins := append(blockBegin.FindAllIndex(text, -1), []int{len(text)})
	for i, begin := range begins[:len(begins)-1] {
		block, _ := pem.Decode(text[begin[0]:begins[i+1][0]])
		if block == nil {
			return nil, fmt.Errorf("line %d: the PEM block is damaged or incomplete; export it again", 1+bytes.Count(text[:begin[0]], []byte("\n")))
		}
		blocks = append(blocks, block)
	}
	// Without NUL bytes, the count includes blocks that were appended in another encoding, as by PowerShell's >>.
	ends := len(blockEnd.FindAllIndex(bytes.ReplaceAll(data, []byte{0}, nil), -1))
	if ends > len(blocks) || ends > 0 && bytes.IndexByte(text, 0) >= 0 {
		return nil, errors.New("some of the file is not PEM in UTF-8, or lacks its BEGIN line; export it again")
	}
	return blocks, nil
}

// Certificates returns all certificates of a file, and fails if it has none.
func Certificates(name string, data []byte) ([]*x509.Certificate, error) {
	blocks, err := Blocks(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if len(blocks) == 0 {
		if certificates, _ := x509.ParseCertificates(data); len(certificates) > 0 {
			return certificates, nil
		}
		return nil, fmt.Errorf("%s holds no valid certificate in PEM or DER; convert a .pfx, .p12 or .p7b file with openssl pkcs12 or pkcs7", name)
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
			return nil, fmt.Errorf("%s holds a TRUSTED CERTIFICATE, which only OpenSSL reads; convert it with openssl x509 -in %s", name, name)
		case "PKCS7":
			return nil, fmt.Errorf("%s is PKCS #7; convert it with openssl pkcs7 -print_certs -in %s", name, name)
		}
	}
	if len(certificates) == 0 {
		return nil, fmt.Errorf("%s holds no certificate in PEM, but %s", name, blocks[0].Type)
	}
	return certificates, nil
}

// Chain returns all certificates of a file as plain PEM, for tls.X509KeyPair.
func Chain(name string, data []byte) ([]byte, error) {
	certificates, err := Certificates(name, data)
	var chain []byte
	for _, c := range certificates {
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: Certificate, Bytes: c.Raw})...)
	}
	return chain, err
}

// Pool returns a pool of the given certificates.
func Pool(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool
}

// Key returns the first private key of a file as plain PEM, for tls.X509KeyPair.
func Key(name string, data []byte) ([]byte, error) {
	if isDERKey(data) {
		return pem.EncodeToMemory(&pem.Block{Type: privateKey, Bytes: data}), nil
	}
	blocks, err := Blocks(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if len(blocks) == 0 {
		return nil, fmt.Errorf("%s holds no unencrypted private key in PEM or DER; convert it with openssl pkey, or a .pfx or .p12 file with openssl pkcs12 -nodes", name)
	}
	for _, block := range blocks {
		switch {
		case block.Type == "ENCRYPTED "+privateKey, strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, fmt.Errorf("%s is encrypted; decrypt it with openssl pkey -in %s", name, name)
		case strings.HasSuffix(block.Type, privateKey):
			return pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes}), nil
		}
	}
	return nil, fmt.Errorf("%s holds no private key in PEM, but %s", name, blocks[0].Type)
}

func isDERKey(data []byte) bool {
	_, pkcs8 := x509.ParsePKCS8PrivateKey(data)
	_, pkcs1 := x509.ParsePKCS1PrivateKey(data)
	_, sec1 := x509.ParseECPrivateKey(data)
	return pkcs8 == nil || pkcs1 == nil || sec1 == nil
}

// HasChainWithin reports whether one of some verified chains has at most the given number of certificates, both ends included.
func HasChainWithin(chains [][]*x509.Certificate, most int) bool {
	return slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool { return len(chain) <= most })
}
