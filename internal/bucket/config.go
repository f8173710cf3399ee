package bucket

import (
	"cmp"
	"errors"
	"net/url"
	"os"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// Config says how to reach S3. An empty field is taken from the environment.
type Config struct {
	Endpoint  string // AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL; by default, Amazon's
	Region    string // AWS_REGION or AWS_DEFAULT_REGION; by default, the store is asked
	AccessKey string // AWS_ACCESS_KEY_ID
	SecretKey string // AWS_SECRET_ACCESS_KEY
}

func (c Config) endpoint() (*url.URL, error) {
	u, err := url.Parse(cmp.Or(c.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RequestURI() != "/" || u.Fragment != "" {
		return nil, errors.New("AWS_ENDPOINT_URL must be https://HOST[:PORT] or http://HOST[:PORT], without keys or a path")
	}
	return u, nil
}

func (c Config) region() string {
	return cmp.Or(c.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
}

// credentials chooses where the keys come from. It does not fetch them.
func (c Config) credentials() (*credentials.Credentials, error) {
	var token string
	if c.AccessKey == "" {
		c.AccessKey, token = os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SESSION_TOKEN")
	}
	c.SecretKey = cmp.Or(c.SecretKey, os.Getenv("AWS_SECRET_ACCESS_KEY"))
	role := cmp.Or(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
		os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"))
	switch {
	case c.AccessKey != "" && c.SecretKey != "":
		return credentials.NewStaticV4(c.AccessKey, c.SecretKey, token), nil
	case c.AccessKey != "" || c.SecretKey != "":
		return nil, errors.New("incomplete credentials: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	case role != "": // without one of these variables, the provider would call EC2's metadata address
		return credentials.NewIAM(""), nil
	}
	return credentials.New(&keyFile{}), nil
}

var errNoKeys = errors.New("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, " +
	"or AWS_SHARED_CREDENTIALS_FILE to a valid, readable file with keys for AWS_PROFILE")

// A keyFile provides the keys in the AWS credentials file.
type keyFile struct{ credentials.FileAWSCredentials }

// RetrieveWithCredContext hides the parser's errors, which quote lines of the file.
func (k *keyFile) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := k.FileAWSCredentials.RetrieveWithCredContext(cc)
	if err != nil || keys.SecretAccessKey == "" {
		k.FileAWSCredentials = credentials.FileAWSCredentials{} // so that the next request reads the file again
		return credentials.Value{}, errNoKeys
	}
	return keys, nil
}
