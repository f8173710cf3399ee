package remote

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// Do sends a request to an escaped path, which may have a query. in and out are encoded as JSON, except that a []byte and a *[]byte are
// passed unchanged. Either may be nil. An error response is a [*Refusal].
func (b *Broker) Do(ctx context.Context, method, path string, in, out any) error {
	body, err := b.Stream(ctx, method, path, in)
	if err != nil {
		return err
	}
	defer body.Close()
	answer, err := io.ReadAll(body)
	if err != nil {
		return b.unreachable(ctx, err)
	}
	switch out := out.(type) {
	case nil:
	case *[]byte:
		*out = answer
	default:
		if err := json.Unmarshal(answer, out); err != nil {
			return fmt.Errorf("the answer of %s: %w", b, err)
		}
	}
	return nil
}

// Stream is [Broker.Do] for a long answer. The caller must close it.
func (b *Broker) Stream(ctx context.Context, method, path string, in any) (io.ReadCloser, error) {
	response, err := b.send(ctx, method, path, in, nil)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, b.refusal(response)
	}
	return response.Body, nil
}

// send returns the response, whatever its status.
func (b *Broker) send(ctx context.Context, method, path string, in any, header http.Header) (_ *http.Response, err error) {
	body, raw := in.([]byte)
	if in != nil && !raw {
		if body, err = json.Marshal(in); err != nil {
			return nil, err
		}
	}
	base := b.url.Scheme + "://" + b.url.Host + strings.TrimRight(b.url.EscapedPath(), "/")
	request, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	maps.Copy(request.Header, header)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("X-Requested-With", "millrace") // routing keys may be MQTT topics
	if user := b.url.User; user != nil {
		password, _ := user.Password()
		request.SetBasicAuth(user.Username(), password)
	}
	response, err := b.http.Do(request)
	if err != nil {
		return nil, b.unreachable(ctx, err)
	}
	if b.Warnings != nil {
		b.warn(response)
	}
	return response, nil
}

// warn passes on the warnings of a response. It reports missing raft groups only when they change.
func (b *Broker) warn(response *http.Response) {
	for _, warning := range response.Header.Values(api.WarningHeader) {
		fmt.Fprintln(b.Warnings, "warning:", terminal.Safe(warning))
	}
	missing := response.Header.Get(api.MissingHeader)
	if missing == "" || response.StatusCode == http.StatusServiceUnavailable || b.missing.Swap(missing) == missing { // a 503 names them itself
		return
	}
	noun := "group"
	if strings.Contains(missing, ",") {
		noun = "groups"
	}
	fmt.Fprintf(b.Warnings, "warning: the result is incomplete: %s %s did not answer; see 'millrace cluster status'\n", noun, terminal.Safe(missing))
}

// Incomplete returns an error if the broker has warned that an answer lacks some raft groups.
func (b *Broker) Incomplete() error {
	if b.missing.Load() == nil {
		return nil
	}
	return errors.New("not all groups answered; see above")
}

// unreachable describes a request that got no answer. It leaves out the request's URL, which may have a password.
func (b *Broker) unreachable(ctx context.Context, err error) error {
	if ctx.Err() == context.Canceled {
		return ctx.Err()
	}
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)) && !errors.As(err, new(x509.HostnameError)): // macOS's errors may have no type
		return fmt.Errorf("%s: %w; for a private CA, set %s to the file with its certificate", b, err, CAVariable)
	case answeredInAMQP(err):
		return fmt.Errorf("%s: the URL has the broker's AMQP port; use its management port, 15672 by default", b)
	}
	return kindError{fmt.Sprintf("%s: %v", b, err), ErrUnavailable}
}

// answeredInAMQP reports whether a request got an AMQP protocol header for an answer. net/http has no type for a malformed response.
func answeredInAMQP(err error) bool {
	return strings.Contains(err.Error(), `malformed HTTP response "AMQP`)
}

// Refusal is an error response of the API.
type Refusal struct {
	Status int
	Reason string // the API's text, which is often RabbitMQ's; the status line if there is none

	user string // empty at a data folder's socket
}

// maxRefusal is how much of an error response is read, in bytes.
const maxRefusal = 1 << 20

// refusal reads and closes an error response.
func (b *Broker) refusal(response *http.Response) error {
	defer response.Body.Close()
	e := &Refusal{Status: response.StatusCode, Reason: response.Status, user: b.url.User.Username()}
	var answer struct{ Reason any }
	if json.NewDecoder(io.LimitReader(response.Body, maxRefusal)).Decode(&answer) == nil && answer.Reason != nil { // a proxy's may not be JSON
		e.Reason = strings.TrimSpace(fmt.Sprint(answer.Reason))
	}
	return e
}

// Error adds the user's name to a refused login.
func (e *Refusal) Error() string {
	if e.Status != http.StatusUnauthorized || e.user == "" {
		return e.Reason
	}
	text := fmt.Sprintf("access refused for user %q: %s", e.user, e.Reason)
	if e.lacksManagementTag() {
		text += "; an administrator can give the tag management with 'millrace user tags'"
	}
	return text
}

// lacksManagementTag tells a user without that tag from a wrong password. In RabbitMQ's API, and so in ours, only the reason differs.
func (e *Refusal) lacksManagementTag() bool { return e.Reason == "Not management user" }

// Is matches [ErrUnavailable] if a later attempt may succeed.
func (e *Refusal) Is(target error) bool {
	return target == ErrUnavailable && (e.Status >= http.StatusInternalServerError || e.Status == http.StatusTooManyRequests)
}

// unserved rewords a 404 for a path that every current broker has.
func (b *Broker) unserved(err error) error {
	if refusal, ok := errors.AsType[*Refusal](err); ok && refusal.Status == http.StatusNotFound {
		return fmt.Errorf("%s does not serve this command; check the URL and the broker's version", b)
	}
	return err
}
