package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/contexts"
)

// ErrUnavailable matches the errors that a broker's restart or a change of leader can cause.
var ErrUnavailable = errors.New("the broker is unavailable")

// kindError has its own text, and matches one of this package's errors.
type kindError struct {
	text string
	kind error
}

func (e kindError) Error() string { return e.text }
func (e kindError) Unwrap() error { return e.kind }

// Broker is a broker's management API, with a login. It is safe for concurrent requests.
type Broker struct {
	// Warnings receives the broker's warnings; nil discards them. Set it before the first request.
	Warnings io.Writer

	url     *url.URL
	folder  string // if the requests go to the socket in a data folder
	http    http.Client
	missing atomic.Value // the groups of the last warning that some are missing
}

// IsURL reports whether an address is meant as that of a management API.
func IsURL(address string) bool {
	return strings.HasPrefix(address, "http://") || strings.HasPrefix(address, "https://")
}

// ParseURL reads the URL of a management API.
func ParseURL(address string) (*url.URL, error) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, command.Usagef("invalid broker URL; expected that of the management API: http://user:password@host:15672, or https:// for TLS")
	}
	u.RawQuery, u.Fragment = "", ""
	return u, nil
}

// CAVariable names the variable with a file of CAs that commands trust in place of the system's. Go's own variable for that has no effect
// on macOS.
const CAVariable = "MILLRACE_CA_FILE"

// At returns the broker at a URL, without connecting.
func At(address string) (*Broker, error) {
	u, err := ParseURL(address)
	if err != nil {
		return nil, err
	}
	if _, complete := u.User.Password(); !complete {
		u.User, err = savedLogin(u)
	}
	b := &Broker{url: u}
	if err == nil && os.Getenv(CAVariable) != "" {
		_, err = b.AMQP(client.TLS{}) // it sets the CA for all requests
	}
	return b, err
}

// savedLogin finds the password for a URL that has none, as in suggested commands.
func savedLogin(u *url.URL) (*url.Userinfo, error) {
	saved, _ := contexts.Read() // an unreadable file has no password
	name := u.User.Username()
	for _, address := range append([]string{os.Getenv("MILLRACE_URL"), saved.URLs[saved.Current]}, slices.Sorted(maps.Values(saved.URLs))...) {
		known, err := url.Parse(address)
		if err != nil || known.Scheme != u.Scheme || known.Host != u.Host {
			continue
		}
		if _, complete := known.User.Password(); complete && (name == "" || name == known.User.Username()) {
			return known.User, nil
		}
	}
	if name == "" || name == "guest" {
		return url.UserPassword("guest", "guest"), nil
	}
	return nil, command.Usagef("the URL has no password for %q; add it there, or put the whole URL into MILLRACE_URL", name)
}

// InFolder returns the broker that runs on a data folder.
func InFolder(data string) (*Broker, error) {
	socket, err := control.Dial(data)
	if err != nil {
		return nil, err
	}
	return AtSocket(data, socket), nil
}

// AtSocket is [InFolder] for a caller that also uses the socket's own requests.
func AtSocket(data string, socket *control.Client) *Broker {
	return &Broker{url: &url.URL{Scheme: "http", Host: "millrace"}, folder: data, http: http.Client{Transport: socket.Transport()}}
}

// String returns the URL without the password, or names the data folder.
func (b *Broker) String() string {
	if b.folder != "" {
		return "the broker in " + b.folder
	}
	u := *b.url
	u.User = url.User(u.User.Username())
	return u.String()
}

// Groups returns the raft groups whose logs the user can read.
func (b *Broker) Groups(ctx context.Context) (groups api.LogGroups, err error) {
	if err = b.decode(ctx, api.LogCommandsPath, &groups); err == nil && len(groups.Groups) == 0 {
		err = fmt.Errorf("%s is not the management API of a Millrace broker", b)
	}
	return groups, err
}

func (b *Broker) decode(ctx context.Context, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, maxSilence)
	defer cancel()
	return b.unserved(b.Do(ctx, http.MethodGet, path, nil, into))
}
