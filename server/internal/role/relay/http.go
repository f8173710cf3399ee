package relay

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"time"

	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// clientHeader carries the description of a request's client.
const clientHeader = "Millrace-Client"

// IdleTimeout is how long a connection for requests is kept without one. The leader must keep it longer.
const IdleTimeout = 30 * time.Second

var (
	// ErrRepeatable is matched by the error of a request that has had no effect and can be sent again.
	ErrRepeatable = errors.New("the leader has not taken the request")
	// ErrNotLeading is matched by the error of a request that the other node has refused with [Refuse]. It has had no effect.
	ErrNotLeading = errors.New("the node does not lead")
)

// dialError says that no connection was made.
type dialError struct{ error }

// newTransport returns a transport for URLs whose host is a node's name in hexadecimal.
func (r *Relay) newTransport() *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			host, _, _ := net.SplitHostPort(address)
			node, _ := hex.DecodeString(host)
			conn, err := r.cfg.DialHTTP(ctx, string(node))
			if err != nil {
				return nil, dialError{err}
			}
			return conn, nil
		},
		DisableCompression: true, MaxIdleConnsPerHost: 16, IdleConnTimeout: IdleTimeout,
	}
}

// ClientOf describes the client of a request to the API.
func ClientOf(r *http.Request) Client {
	c := Client{Protocol: API}
	c.Peer, c.TLS, c.Loopback = r.RemoteAddr, r.TLS, frontend.IsLocalRequest(r)
	return c
}

// Request is a request on its way to the leader.
type Request struct {
	*http.Request
	Client Client
	// OutlastsLeader keeps the request going after a change of leader, which it may itself cause.
	OutlastsLeader bool
	// Succeeded, if not nil, is called before a successful answer is passed on.
	Succeeded func()
}

// Forward sends a request to the leader once, and passes the answer on as it arrives. After an error it has written nothing. If the answer
// breaks off, Forward panics with [http.ErrAbortHandler].
func (r *Relay) Forward(w http.ResponseWriter, in Request, to Leader) (failure error) {
	leads := r.whileLeading(to)
	if in.OutlastsLeader {
		leads = r.open
	}
	ctx, done := untilChange(in.Context(), leads)
	defer done()
	refused := false
	proxy := httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.RawQuery = in.URL.RawQuery // the proxy drops parameters that it cannot parse
			address(p.Out, in.Client, to)
		},
		Transport: r.transport, FlushInterval: -1, ErrorLog: slog.NewLogLogger(r.cfg.Logger.Handler(), slog.LevelDebug),
		ModifyResponse: func(answer *http.Response) error {
			if answer.StatusCode == http.StatusMisdirectedRequest {
				return ErrNotLeading
			}
			if refused = answer.StatusCode >= http.StatusMultipleChoices; !refused && in.Succeeded != nil {
				in.Succeeded()
			}
			return nil
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) { failure = classify(in.Request, err) },
	}
	out := in.WithContext(ctx)
	if out.Body != nil {
		out.Body = &forwardedBody{body: in.Body, done: ctx.Done()}
	}
	client := pacedWriter{w, http.NewResponseController(w)}
	proxy.ServeHTTP(client, out)
	client.extend()                       // for the end of the answer
	if refused && in.ContentLength != 0 { // many clients read no answer until they have sent the whole body
		_ = client.control.SetReadDeadline(time.Now().Add(discardTimeout))
		if client.control.Flush() == nil {
			_, _ = io.Copy(io.Discard, in.Body)
		}
	}
	return failure
}

// forwardedBody is a client's request body as the transport reads it.
//
// net/http closes the body when the answer begins, which may be before the transport has made its last read. A failed read makes the
// transport close its connection to the leader, and that would cut the answer short. So forwardedBody repeats an EOF itself, and holds
// back the error of a closed body until the request is done.
type forwardedBody struct {
	body  io.Reader
	done  <-chan struct{}
	ended bool
}

// Read implements io.Reader.
func (b *forwardedBody) Read(p []byte) (int, error) {
	if b.ended {
		return 0, io.EOF
	}
	n, err := b.body.Read(p)
	if b.ended = err == io.EOF; errors.Is(err, http.ErrBodyReadAfterClose) {
		<-b.done
	}
	return n, err
}

// Close leaves the body open, since it may be needed for another leader.
func (*forwardedBody) Close() error { return nil }

const (
	// writeTimeout is how long a client may take to read one piece of an answer. The leader limits the time for all of it.
	writeTimeout = time.Minute
	// discardTimeout is how long the body of a refused request is read and dropped.
	discardTimeout = 5 * time.Second
)

// pacedWriter gives each write its own deadline, so that a stream can outlast the server's limit for an answer.
type pacedWriter struct {
	http.ResponseWriter
	control *http.ResponseController
}

func (w pacedWriter) extend() {
	_ = w.control.SetWriteDeadline(time.Now().Add(writeTimeout)) // a test's recorder has none
}

// WriteHeader implements http.ResponseWriter.
func (w pacedWriter) WriteHeader(status int) {
	w.extend()
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w pacedWriter) Write(p []byte) (int, error) {
	w.extend()
	return w.ResponseWriter.Write(p)
}

// Unwrap lets an http.ResponseController flush.
func (w pacedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Post sends a request of this node to the leader once, and returns the answer's status and body.
func (r *Relay) Post(ctx context.Context, to Leader, path string, request []byte) (status int, body []byte, err error) {
	ctx, done := untilChange(ctx, r.whileLeading(to))
	defer done()
	answer, err := r.Fetch(ctx, to, path, request)
	if err != nil {
		return 0, nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusMisdirectedRequest {
		return 0, nil, ErrNotLeading
	}
	body, err = io.ReadAll(answer.Body)
	return answer.StatusCode, body, err
}

// Fetch is like Post, but returns the answer with its body unread, and ignores a change of leader.
func (r *Relay) Fetch(ctx context.Context, to Leader, path string, request []byte) (*http.Response, error) {
	out, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://node"+path, bytes.NewReader(request))
	if err != nil {
		return nil, err
	}
	address(out, Client{Protocol: Operator}, to)
	return r.transport.RoundTrip(out)
}

// untilChange returns a context that also ends changeGrace after leads.
func untilChange(ctx, leads context.Context) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := afterChange(leads, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// address directs a request to the leader. Its Host header stays.
func address(out *http.Request, from Client, to Leader) {
	from.Group = to.Group
	out.URL.Scheme, out.URL.Host = "http", hex.EncodeToString([]byte(to.Name))
	out.Header.Set(clientHeader, base64.StdEncoding.EncodeToString(from.encode()))
	// With one of these the transport would repeat a change after a broken connection.
	out.Header.Del("Idempotency-Key")
	out.Header.Del("X-Idempotency-Key")
}

// classify makes an error match ErrRepeatable if the request changed nothing, and its body is still unread.
func classify(r *http.Request, err error) error {
	_, unsent := errors.AsType[dialError](err)
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	if unsent || r.ContentLength == 0 && (reads || err == ErrNotLeading) {
		return fmt.Errorf("%w: %w", ErrRepeatable, err)
	}
	return err
}

// Unwrap returns a request from another node as that node has received it, and its client.
func Unwrap(r *http.Request) (*http.Request, Client, error) {
	text, err := base64.StdEncoding.DecodeString(r.Header.Get(clientHeader))
	if err != nil {
		return nil, Client{}, fmt.Errorf("description of a client: %w", err)
	}
	c, err := decode(text)
	if err != nil {
		return nil, Client{}, err
	}
	if c.Protocol != API && c.Protocol != Operator {
		return nil, Client{}, fmt.Errorf("a request has the unknown protocol %.20q", c.Protocol)
	}
	r.Header.Del(clientHeader)
	return frontend.RelayedRequest(r, c.Origin), c, nil
}

// Refuse answers a relayed request with an error that says this node is not the leader.
func Refuse(w http.ResponseWriter) { w.WriteHeader(http.StatusMisdirectedRequest) }
