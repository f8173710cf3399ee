package bucket

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// A keySource provides the keys for each request.
type keySource struct {
	*credentials.Credentials
	name string // for messages; empty if the keys are in variables
}

// origin says where the value of a variable, or its equivalent, comes from.
func (k keySource) origin(variable string) string { return cmp.Or(k.name, variable) }

// credentials chooses where the keys come from. It does not fetch them.
func (c Config) credentials() (keySource, error) {
	var token string
	if c.AccessKey == "" {
		c.AccessKey, token = getenv("AWS_ACCESS_KEY_ID"), getenv("AWS_SESSION_TOKEN")
	}
	c.SecretKey = cmp.Or(c.SecretKey, getenv("AWS_SECRET_ACCESS_KEY"))
	role := cmp.Or(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
		os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI"))
	switch {
	case c.AccessKey != "" && c.SecretKey != "":
		return keySource{credentials.NewStaticV4(c.AccessKey, c.SecretKey, token), ""}, nil
	case c.AccessKey != "" || c.SecretKey != "":
		return keySource{}, errors.New("incomplete credentials: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	case role != "": // without one of these variables, the provider would call EC2's metadata address
		return keySource{credentials.NewIAM(""), "from the role"}, nil
	}
	p := &profile{
		name:  cmp.Or(getenv("AWS_PROFILE"), "default"),
		files: []string{awsFile("AWS_SHARED_CREDENTIALS_FILE", "credentials"), awsFile("AWS_CONFIG_FILE", "config")},
	}
	return keySource{credentials.New(p), fmt.Sprintf("of profile %q in %s", p.name, p.files[0])}, nil
}

// awsFile returns the path in a variable, or else that of a file in ~/.aws.
func awsFile(variable, name string) string {
	path := cmp.Or(getenv(variable), "~/.aws/"+name)
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(path, "~/") {
		return filepath.Join(home, path[2:])
	}
	return path
}

// A profile provides the keys in AWS's files. They are read for each request, so keys can be rotated without a restart.
//
// The S3 library only handles profiles that name a program or a single sign-on. Its parser cuts a value at # or ;, and its errors quote
// lines of the file.
type profile struct {
	credentials.FileAWSCredentials
	name  string
	files []string // the credentials file, and then the configuration file
}

// RetrieveWithCredContext implements credentials.Provider.
func (p *profile) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	p.FileAWSCredentials = credentials.FileAWSCredentials{Profile: p.name} // forgets any expiry time
	var fault error
	for _, file := range p.files {
		keys, err := readKeys(file, p.name)
		if err == nil {
			return keys, nil
		}
		fault = cmp.Or(fault, err)
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errNoKeys) { // the next file may have another account's keys
			return keys, fmt.Errorf("no credentials: %w", err)
		}
	}
	keys, err := p.FileAWSCredentials.RetrieveWithCredContext(cc)
	if err != nil || keys.SecretAccessKey == "" {
		p.FileAWSCredentials = credentials.FileAWSCredentials{}
		return credentials.Value{}, fmt.Errorf("no credentials: %w; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "+
			"or AWS_SHARED_CREDENTIALS_FILE and AWS_PROFILE", fault)
	}
	return keys, nil
}

var errNoKeys = errors.New("no aws_access_key_id and aws_secret_access_key")

// readKeys returns the keys of a profile. Its errors quote nothing from the file.
func readKeys(file, profile string) (credentials.Value, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return credentials.Value{}, err
	}
	settings, ok := profileSettings(textfile.Decode(data), profile)
	if !ok {
		return credentials.Value{}, fmt.Errorf("%s is not an INI file in UTF-8: each line must be a [profile], a name = value or a comment", file)
	}
	keys := credentials.Value{
		AccessKeyID: unquote(settings["aws_access_key_id"]), SecretAccessKey: unquote(settings["aws_secret_access_key"]),
		SessionToken: unquote(settings["aws_session_token"]), SignerType: credentials.SignatureV4,
	}
	switch {
	case keys.AccessKeyID == "" && keys.SecretAccessKey == "":
		err = fmt.Errorf("%s has %w for profile %q", file, errNoKeys, profile)
	case keys.AccessKeyID == "" || keys.SecretAccessKey == "":
		err = fmt.Errorf("profile %q in %s needs both aws_access_key_id and aws_secret_access_key", profile, file)
	}
	return keys, err
}

// misread matches the lines in which ini would find no keys, and report no error. The next file's keys would then be used.
var misread = regexp.MustCompile(`(?m)\x00|\r[^\r\n]|^\s*export\s`)

// profileSettings returns a profile's settings by their lower-case names. Those before the first section belong to the default profile.
// It hides ini's errors, which quote secrets.
func profileSettings(text []byte, profile string) (settings map[string]string, ok bool) {
	file, err := ini.LoadSources(ini.LoadOptions{
		InsensitiveKeys: true, IgnoreContinuation: true, IgnoreInlineComment: true, PreserveSurroundedQuote: true,
	}, text)
	if err != nil || misread.Match(text) {
		return nil, false
	}
	settings = map[string]string{}
	for _, section := range file.Sections() {
		name := strings.Trim(strings.TrimPrefix(strings.TrimSpace(section.Name()), "profile "), ` "`)
		if name == profile || profile == "default" && strings.EqualFold(name, profile) {
			maps.Copy(settings, section.KeysHash())
		}
	}
	return settings, true
}

var commentedValue = regexp.MustCompile(`^(?:"(.*?)"|'(.*?)'|(.*?))(?:\s+[#;].*)?$`)

// unquote removes a value's quotes and comment. ini would cut a password at a # in quotes.
func unquote(value string) string {
	if parts := commentedValue.FindStringSubmatch(value); parts != nil {
		return cmp.Or(parts[1:]...)
	}
	return value
}
