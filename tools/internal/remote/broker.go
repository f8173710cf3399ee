package remote

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/control"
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

// Broker is a broker's management API, with a login.
type Broker struct {
	url  *url.URL
	http http.Client
}

// IsURL reports whether an address is meant as that of a management API.
func IsURL(address string) bool {
	return strings.HasPrefix(address, "http://") || strings.HasPrefix(address, "https://")
}

// At returns the broker at a URL, without connecting.
func At(address string) (*Broker, error) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || !IsURL(address) {
		return nil, command.Usagef("invalid broker URL; expected that of the management API: http://user:password@host:15672, or https:// for TLS")
	}
	u.RawQuery, u.Fragment = "", ""
	if _, complete := u.User.Password(); !complete {
		u.User, err = savedLogin(u)
	}
	return &Broker{url: u}, err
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
	return &Broker{url: &url.URL{Scheme: "http", Host: "millrace"}, http: http.Client{Transport: socket.Transport()}}, nil
}

// String returns the URL without the password.
func (b *Broker) String() string {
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
	body, err := b.get(ctx, path, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	if err := json.NewDecoder(body).Decode(into); err != nil {
		return fmt.Errorf("the answer of %s: %w", b, err)
	}
	return nil
}

func (b *Broker) get(ctx context.Context, path string, query url.Values) (io.ReadCloser, error) {
	u := b.url.JoinPath(path)
	u.RawQuery = query.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	response, err := b.http.Do(request)
	if err != nil {
		return nil, b.unreachable(ctx, err)
	}
	if response.StatusCode != http.StatusOK {
		return nil, b.refusal(response)
	}
	return response.Body, nil
}

// unreachable describes a request that got no answer.
func (b *Broker) unreachable(ctx context.Context, err error) error {
	if ctx.Err() == context.Canceled {
		return ctx.Err()
	}
	err = RequestFailed(err)
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return fmt.Errorf("%s: %w", b, err)
	}
	return kindError{fmt.Sprintf("%s: %v", b, err), ErrUnavailable}
}

// refusal reads and closes an error response.
func (b *Broker) refusal(response *http.Response) error {
	defer response.Body.Close()
	answer := struct{ Reason string }{response.Status}
	_ = json.NewDecoder(response.Body).Decode(&answer) // a proxy's answer has only the status
	switch status := response.StatusCode; {
	case status == http.StatusUnauthorized:
		return AccessRefused(b.url.User.Username(), answer.Reason)
	case status == http.StatusNotFound:
		return fmt.Errorf("%s does not serve this command; check the URL and the broker's version", b)
	case status >= http.StatusInternalServerError, status == http.StatusTooManyRequests:
		return kindError{answer.Reason, ErrUnavailable}
	}
	return errors.New(answer.Reason)
}
