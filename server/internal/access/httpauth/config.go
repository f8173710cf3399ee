package httpauth

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"
)

// Config says which service to ask, and how. Zero values mean defaults.
type Config struct {
	// UserURL, VHostURL, ResourceURL and TopicURL correspond to RabbitMQ's user_path and so on. An empty one is derived from UserURL by
	// replacing the last "user" in its path with "vhost", "resource" or "topic".
	UserURL, VHostURL, ResourceURL, TopicURL string
	// Method is "get", the default, or "post". With "get", passwords appear in the URL, which many services log.
	Method string
	// Timeout limits each request: 5 s by default.
	Timeout time.Duration
	// Remember is how long an "allow" is cached: 15 s by default.
	Remember time.Duration
	// AuthorityFile holds the CAs for the service's certificate. Empty means the system's.
	AuthorityFile string
	// SkipTLSVerify accepts any certificate from the service.
	SkipTLSVerify bool
	// CertificateFile and KeyFile are the broker's optional client certificate.
	CertificateFile, KeyFile string
}

func (c Config) withDefaults() Config {
	c.Timeout = cmp.Or(c.Timeout, 5*time.Second)
	c.Remember = cmp.Or(c.Remember, 15*time.Second)
	for name, address := range map[string]*string{"vhost": &c.VHostURL, "resource": &c.ResourceURL, "topic": &c.TopicURL} {
		if u, err := url.Parse(c.UserURL); *address == "" && err == nil {
			if at := strings.LastIndex(u.Path, "user"); at >= 0 {
				u.Path = u.Path[:at] + name + u.Path[at+len("user"):]
				*address = u.String()
			}
		}
	}
	return c
}

// Validate reports all errors together. It does not read files.
func (c Config) Validate() error {
	if c.UserURL == "" {
		return errors.New("http auth backend: the user URL is missing; set --auth-http-user")
	}
	c = c.withDefaults()
	var faults []error
	for _, address := range []struct{ of, url string }{
		{"user", c.UserURL}, {"vhost", c.VHostURL}, {"resource", c.ResourceURL}, {"topic", c.TopicURL},
	} {
		u, err := url.Parse(address.url)
		switch {
		case address.url == "":
			faults = append(faults, fmt.Errorf("http auth backend: the %s URL is missing; set --auth-http-%[1]s", address.of))
		case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
			faults = append(faults, fmt.Errorf("http auth backend: --auth-http-%s is not an http or https URL", address.of))
		}
	}
	if m := strings.ToLower(c.Method); m != "" && m != "get" && m != "post" {
		faults = append(faults, fmt.Errorf("http auth backend: unknown method %q; choose get or post", c.Method))
	}
	if c.Timeout < 0 || c.Remember < 0 {
		faults = append(faults, errors.New("http auth backend: the timeout and the cache TTL must not be negative"))
	}
	if (c.CertificateFile == "") != (c.KeyFile == "") {
		faults = append(faults, errors.New("http auth backend: set both --auth-http-cert and --auth-http-key, or neither"))
	}
	return errors.Join(faults...)
}
