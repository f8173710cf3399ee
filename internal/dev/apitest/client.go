package apitest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/control"
)

// Client sends requests. Its methods never change it, so goroutines may share it. The zero value takes whole URLs for paths, and logs in
// only if the URL has a user.
type Client struct {
	// URL precedes each path.
	URL string
	// HTTP is for tests that need cookies, TLS or another timeout. Without a Transport, each request opens a new connection. The
	// default Timeout is a minute, and a negative one means none.
	HTTP http.Client

	changes []func(*http.Request)
}

// Guest logs in as the default administrator.
var Guest = Client{}.As("guest", "guest")

// Unpooled opens a new connection for each request. It is for libraries that would use http.DefaultClient, such as that for WebSockets.
var Unpooled = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// At returns a client whose paths follow base. It logs in only if base has a user.
func At(base string) Client { return Client{URL: base} }

// Socket returns a client for the control socket in a data folder. That needs no user, and works across network namespaces.
func Socket(data string) Client {
	return Client{URL: "http://millrace", HTTP: http.Client{Transport: socket(data)}}
}

// socket is the transport to the control socket of a data folder.
type socket string

func (data socket) RoundTrip(r *http.Request) (*http.Response, error) {
	client, err := control.Dial(string(data))
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Close = true
	return client.Transport().RoundTrip(r)
}

// At returns a copy of the client whose paths follow base.
func (c Client) At(base string) Client {
	c.URL = base
	return c
}

// As returns a copy of the client that logs in as user.
func (c Client) As(user, password string) Client {
	return c.With(func(r *http.Request) { r.SetBasicAuth(user, password) })
}

// WithHeader returns a copy of the client that sets a header.
func (c Client) WithHeader(name, value string) Client {
	return c.With(func(r *http.Request) { r.Header.Set(name, value) })
}

// With returns a copy of the client that calls change before it sends a request. Later changes override earlier ones.
func (c Client) With(change func(*http.Request)) Client {
	c.changes = append(slices.Clip(c.changes), change)
	return c
}

// WithoutRedirects returns a copy of the client that returns a redirect instead of following it.
func (c Client) WithoutRedirects() Client {
	c.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return c
}

// Open sends a request, and returns once the headers have arrived. It is for streams. The caller must close the response's body.
func (c Client) Open(ctx context.Context, method, path string, body any) (*http.Response, error) {
	content, contentType, err := encode(body)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, method, c.URL+path, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", contentType)
	for _, change := range c.changes {
		change(request)
	}
	if c.HTTP.Transport == nil {
		c.HTTP.Transport = Unpooled.Transport
	}
	c.HTTP.Timeout = cmp.Or(c.HTTP.Timeout, time.Minute)
	return c.HTTP.Do(request)
}

func encode(body any) (content []byte, contentType string, err error) {
	switch body := body.(type) {
	case nil:
	case string:
		content = []byte(body)
	case url.Values:
		return []byte(body.Encode()), "application/x-www-form-urlencoded", nil
	default:
		content, err = json.Marshal(body)
	}
	return content, "application/json", err
}

// Try sends a request and reads the response. No status is an error. If the body is cut short, Try returns its beginning with the error.
func (c Client) Try(ctx context.Context, method, path string, body any) (Response, error) {
	response, err := c.Open(ctx, method, path, body)
	if err != nil {
		return Response{Response: new(http.Response)}, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return Response{response, string(text)}, err
}

// Fetch is like Try, but any status except a success is an error, which wraps a [StatusError].
func (c Client) Fetch(ctx context.Context, method, path string, body any) (string, error) {
	got, err := c.Try(ctx, method, path, body)
	if err == nil && got.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %w: %s", method, c.URL+path, StatusError(got.StatusCode), strings.TrimSpace(got.Text))
	}
	return got.Text, err
}

// Request is like Fetch, and decodes the JSON of the response into reply, unless that is nil.
func (c Client) Request(method, path string, body, reply any) error {
	text, err := c.Fetch(context.Background(), method, path, body)
	if err != nil || reply == nil {
		return err
	}
	return json.Unmarshal([]byte(text), reply)
}

// Show gets a path, and returns the response or the error as text. It is for polling a broker that may not answer.
func (c Client) Show(path string) string {
	got, err := c.Try(context.Background(), http.MethodGet, path, nil)
	if err != nil {
		return err.Error()
	}
	return got.String()
}

// Response is a response whose body has been read.
type Response struct {
	*http.Response
	Text string
}

// String returns the status code and the body, such as "200 ok".
func (r Response) String() string { return fmt.Sprint(r.StatusCode, " ", strings.TrimSpace(r.Text)) }

// StatusError is the status of a request that has failed.
type StatusError int

func (e StatusError) Error() string { return fmt.Sprint(int(e), " ", http.StatusText(int(e))) }
