package operate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/tools/command"
)

// target says which broker is meant. Its flags stand at each command that talks to one.
type target struct {
	data    *string
	url     string
	isLocal func() bool // --data was given
}

// targetFlags gives a command the flags of a target.
func targetFlags(c *cobra.Command) *target {
	t := &target{isLocal: func() bool { return c.Flags().Changed("data") }}
	t.data = command.DataFlag(c, "data `folder` of a broker on this machine")
	c.Flags().StringVar(&t.url, "url", os.Getenv("MILLRACE_URL"),
		"management API of a broker elsewhere, http://user:password@host:15672; the environment variable MILLRACE_URL keeps the password out of process lists")
	c.Flags().Lookup("url").DefValue = ""
	return t
}

// api talks to a broker.
type api struct {
	base string
	user *url.Userinfo
	http http.Client
}

// open finds the broker: that of --url, else of --data if it is given, else of the context in use.
func (t *target) open() (*api, error) {
	if t.url == "" && !t.isLocal() {
		all, err := readContexts()
		if err != nil {
			return nil, err
		}
		t.url = all.URLs[all.Current]
	}
	if t.url == "" {
		c, err := control.Dial(*t.data)
		if errors.Is(err, control.ErrNoBroker) {
			return nil, fmt.Errorf("no broker runs in %s; name its folder with --data, or its address with --url", *t.data)
		}
		if err != nil {
			return nil, err
		}
		return &api{base: "http://millrace", http: http.Client{Transport: c.Transport()}}, nil
	}
	return apiAt(t.url)
}

// apiAt is the API at an address.
func apiAt(address string) (*api, error) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, command.Usagef("a broker's URL is http://user:password@host:port, with https if it has TLS")
	}
	a := &api{user: u.User, base: u.Scheme + "://" + u.Host + strings.TrimRight(u.EscapedPath(), "/")}
	if a.user == nil {
		a.user = url.UserPassword("guest", "guest")
	}
	return a, nil
}

// path makes one of names that may hold any character.
func path(names ...string) string {
	var b strings.Builder
	b.WriteString("/api")
	for _, name := range names {
		b.WriteString("/" + url.PathEscape(name))
	}
	return b.String()
}

// refused is an answer that says why not.
type refused struct {
	status int
	reason string
}

func (e *refused) Error() string { return e.reason }

// isMissing reports whether what was asked about is not there.
func isMissing(err error) bool {
	answer, ok := errors.AsType[*refused](err)
	return ok && answer.status == http.StatusNotFound
}

// do asks for something. in is sent as JSON, or as it is if it is bytes; out gets the answer, as it is if it is a *[]byte.
func (a *api) do(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	switch in := in.(type) {
	case nil:
	case []byte:
		body = bytes.NewReader(in)
	default:
		text, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(text)
	}
	request, err := http.NewRequestWithContext(ctx, method, a.base+path, body)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if a.user != nil {
		password, _ := a.user.Password()
		request.SetBasicAuth(a.user.Username(), password)
	}
	response, err := a.http.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed.Err // without the address, which may have a password
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode >= 300 {
		return refusalOf(response, path, answer)
	}
	switch out := out.(type) {
	case nil:
		return nil
	case *[]byte:
		*out = answer
		return nil
	}
	return json.Unmarshal(answer, out)
}

// node describes the broker's process. In a cluster that is the leader's.
func (a *api) node(ctx context.Context) (object, error) {
	var all []object
	if err := a.do(ctx, http.MethodGet, path("nodes"), nil, &all); err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, errors.New("no broker runs there")
	}
	return all[0], nil
}

func refusalOf(response *http.Response, path string, answer []byte) error {
	var told struct{ Reason any }
	reason := response.Status
	if json.Unmarshal(answer, &told) == nil && told.Reason != nil {
		reason = strings.TrimSpace(fmt.Sprint(told.Reason))
	}
	if response.StatusCode == http.StatusNotFound && reason == "Not Found" || reason == "vhost_or_user_not_found" {
		reason = missingAt(path)
	}
	reason = strings.TrimSpace(strings.TrimPrefix(reason, "Validation failed"))
	return &refused{response.StatusCode, erlangPair.ReplaceAllString(reason, "$1")}
}

// erlangPair is a setting with its value, as RabbitMQ's texts have it.
var erlangPair = regexp.MustCompile(`\{<<"([^"]*)">>,[^}]*\}`)

// nouns are what paths are about.
var nouns = map[string]string{
	"queues": "queue", "exchanges": "exchange", "connections": "connection", "users": "user", "vhosts": "virtual host", "policies": "policy",
	"operator-policies": "operator policy", "permissions": "user",
}

// missingAt says what is not there. Of a thing in a virtual host it may be the host.
func missingAt(path string) string {
	path, _, _ = strings.Cut(path, "?")
	names := strings.Split(strings.TrimPrefix(path, "/api/"), "/")
	for i := range names {
		names[i], _ = url.PathUnescape(names[i]) // path has escaped it
	}
	noun := nouns[names[0]]
	switch {
	case noun == "" || len(names) < 2:
		return "there is none of that name"
	case len(names) == 2 || names[0] == "users" || names[0] == "vhosts" || names[0] == "connections":
		return fmt.Sprintf("there is no %s %q", noun, names[1])
	}
	return fmt.Sprintf("there is no %s %q, or no virtual host %q", noun, names[2], names[1])
}

// object is what the API tells of one thing.
type object map[string]any

// at returns what stands at a path with dots.
func (o object) at(path string) any {
	name, rest, nested := strings.Cut(path, ".")
	if !nested {
		return o[name]
	}
	inner, _ := o[name].(map[string]any)
	return object(inner).at(rest)
}

func (o object) number(path string) float64 { n, _ := o.at(path).(float64); return n }
func (o object) text(path string) string    { t, _ := o.at(path).(string); return t }
func (o object) flag(path string) bool      { f, _ := o.at(path).(bool); return f }
