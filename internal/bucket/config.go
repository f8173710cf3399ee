package bucket

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/sys/certfile"
)

// Config says how to reach S3 and how to write to it.
type Config struct {
	// An empty one of these is taken from the environment.
	Endpoint  string // AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL; by default, Amazon's
	Region    string // AWS_REGION or AWS_DEFAULT_REGION; by default, the store is asked
	AccessKey string // AWS_ACCESS_KEY_ID
	SecretKey string // AWS_SECRET_ACCESS_KEY

	// Unconditional lets Check accept a store without conditional puts. Put then looks for the name before it writes, so two puts of
	// one name that overlap in time may both succeed.
	Unconditional bool
	Encryption    string // the server-side encryption that each put asks for; empty means the bucket's default
	KMSKey        string // the key for Encryption, which then defaults to aws:kms
}

// getenv drops the line ending that a value gets from a secret's file, or from a list of variables that was saved on Windows.
func getenv(name string) string { return strings.TrimRight(os.Getenv(name), "\r\n") }

func (c Config) endpoint() (*url.URL, error) {
	u, err := url.Parse(cmp.Or(c.Endpoint, getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RequestURI() != "/" || u.Fragment != "" {
		return nil, errors.New("AWS_ENDPOINT_URL must be https://HOST[:PORT] or http://HOST[:PORT], without keys or a path")
	}
	return u, nil
}

func (c Config) region() string {
	return cmp.Or(c.Region, getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION"))
}

func (c Config) checkEncryption() error {
	switch {
	case !slices.Contains([]string{"", "AES256", "aws:kms", "aws:kms:dsse"}, c.Encryption):
		return fmt.Errorf("the server-side encryption %q is not AES256, aws:kms or aws:kms:dsse", c.Encryption)
	case c.Encryption == "AES256" && c.KMSKey != "":
		return errors.New("a KMS key needs the server-side encryption aws:kms or aws:kms:dsse")
	}
	return nil
}

// encryptionHeaders returns a new map with the headers that ask for server-side encryption.
func (c Config) encryptionHeaders() map[string]string {
	headers := map[string]string{}
	if c.Encryption != "" || c.KMSKey != "" {
		headers["X-Amz-Server-Side-Encryption"] = cmp.Or(c.Encryption, "aws:kms")
	}
	if c.KMSKey != "" {
		headers["X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"] = c.KMSKey
	}
	return headers
}

// readAuthorities returns the system's CAs and those in AWS_CA_BUNDLE, or nil if that is not set.
func readAuthorities() (*x509.CertPool, error) {
	path := getenv("AWS_CA_BUNDLE")
	if path == "" {
		return nil, nil
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}
	certificates, err := certfile.Certificates(path, data)
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool, nil
}
