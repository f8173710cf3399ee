package admin

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

const (
	// partTimeout is how long a group may take to begin its answer, and to send each further piece.
	partTimeout = 20 * time.Second
	// partCost estimates the buffers and the stack for reading one group's answer.
	partCost = 24 << 10
)

// passedHeaders are those of a client that its parts need.
var passedHeaders = []string{"Authorization", "Cookie", "X-Reason", "X-Requested-With", api.TokenHeader}

// part is the answer of one group's leader. It is read as it is written, so a long one takes no memory here.
type part struct {
	group int
	begun chan struct{} // closed when status is set
	// status is 0 if the group has not answered.
	status int

	pipe    net.Conn
	in      *bufio.Reader
	cancel  context.CancelFunc
	unwatch func() bool // an event stream asks many times in one context
	longest int         // the longest line, for which memory is reserved
}

// partWriter is the other end of a part.
type partWriter struct {
	net.Conn // has the deadline by which a term that closes ends a write
	part     *part
	header   http.Header
	once     sync.Once
}

func (w *partWriter) Header() http.Header { return w.header }

func (w *partWriter) WriteHeader(status int) {
	w.once.Do(func() {
		w.part.status = status
		close(w.part.begun)
	})
}

func (w *partWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.Conn.Write(p)
}

// Flush implements http.Flusher.
func (w *partWriter) Flush() { w.WriteHeader(http.StatusOK) }

// ask sends the request to a group with another query, and with the client's credentials. The part ends with the request.
func (r *request) ask(group int, query url.Values, header http.Header) *part {
	// The context has none of the request's values, because those belong to the client's connection.
	ctx, cancel := context.WithCancel(context.Background())
	reader, writer := net.Pipe()
	p := &part{group: group, begun: make(chan struct{}), pipe: reader, in: bufio.NewReader(reader), cancel: cancel}
	r.parts = append(r.parts, p)
	context.AfterFunc(ctx, func() { p.pipe.Close() })
	p.unwatch = context.AfterFunc(r.Context(), cancel)

	out := &http.Request{
		Method: r.Method, URL: &url.URL{Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: query.Encode()},
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{}, Body: http.NoBody, Host: r.Host,
	}
	if len(r.partBody) > 0 {
		out.Body, out.ContentLength = io.NopCloser(bytes.NewReader(r.partBody)), int64(len(r.partBody))
		out.Header.Set("Content-Type", "application/json")
	}
	if out.Method == http.MethodHead {
		out.Method = get
	}
	maps.Copy(out.Header, header)
	copyPassedHeaders(out.Header, r.Header)
	out = frontend.RelayedRequest(out.WithContext(ctx), frontend.Origin{Identity: r.client})
	a, operator := r.api, r.local
	go func() {
		w := &partWriter{Conn: writer, part: p, header: http.Header{}}
		defer func() {
			if fault := recover(); fault != nil && fault != http.ErrAbortHandler { // the reader notices that the answer is cut off
				a.Logger.Error("HTTP request failed with an internal error", "group", group, "error", fault, "stack", string(debug.Stack()))
			}
			w.WriteHeader(0)
			writer.Close()
		}()
		a.Groups.Ask(w, out, group, operator)
	}()
	return p
}

func copyPassedHeaders(to, from http.Header) {
	for _, name := range passedHeaders {
		if values, ok := from[name]; ok {
			to[name] = slices.Clone(values)
		}
	}
}

// close may be called more than once.
func (p *part) close() {
	p.unwatch()
	p.cancel()
}

// await reports whether the group has begun an answer before ctx ends.
func (p *part) await(ctx context.Context) bool {
	select {
	case <-p.begun:
	case <-ctx.Done():
	}
	select {
	case <-p.begun:
		return p.status != 0
	default:
		return false
	}
}

// askAll asks all groups at once, or those of the path's virtual host, and returns those that have begun to answer, in order. It names the others as missing. A group that
// fails is missing, and so is one that refuses a login which this group has accepted.
func (r *request) askAll(query func(group int) url.Values, header http.Header) ([]*part, error) {
	groups := r.groupsOf(r.place)
	all := make([]*part, len(groups))
	if err := r.memory.reserve(int64(len(all)) * partCost); err != nil {
		return nil, err
	}
	for i, group := range groups {
		all[i] = r.ask(group, query(group), header)
	}
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	return slices.DeleteFunc(all, func(p *part) bool {
		if p.await(ctx) && p.status < http.StatusInternalServerError && (p.status != http.StatusUnauthorized || r.Method == remove) {
			return false
		}
		r.lose(p)
		return true
	}), nil
}

// lose gives up on a part, and names its group as missing.
func (r *request) lose(p *part) {
	p.close()
	r.setMissing(slices.Sorted(slices.Values(append(r.missing, p.group))))
}

// errMissing is the failure of a request that cannot do without the missing groups.
func (r *request) errMissing() error {
	return &failure{http.StatusServiceUnavailable, "no_leader", unavailable(r.missing)}
}

// errCutOff means that a group's answer has ended too soon, or is malformed.
var errCutOff = &failure{http.StatusServiceUnavailable, "leader_lost", "the leader of a group was lost during the request"}

// line returns the next line without its end, or the rest of the answer. It reserves memory for the longest one.
func (p *part) line(memory *claim) (line []byte, err error) {
	for {
		_ = p.pipe.SetReadDeadline(time.Now().Add(partTimeout)) // the read fails if the pipe is closed
		piece, err := p.in.ReadSlice('\n')
		if more := len(line) + len(piece) - p.longest; more > 0 {
			if err := memory.reserve(2 * int64(more)); err != nil {
				return nil, err
			}
			p.longest += more
		}
		switch line = append(line, piece...); {
		case err == nil:
			return line[:len(line)-1], nil
		case errors.Is(err, io.EOF) && len(line) > 0:
			return line, nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return nil, errCutOff
		}
	}
}

// decode reads the next line as JSON. Numbers keep their text.
func (p *part) decode(memory *claim, into any) error {
	line, err := p.line(memory)
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(line))
	d.UseNumber()
	if d.Decode(into) != nil {
		return errCutOff
	}
	return nil
}

// refusal returns the failure that a group has answered.
func (p *part) refusal(memory *claim) error {
	var body struct {
		Error  string
		Reason any
	}
	if err := p.decode(memory, &body); err != nil {
		return err
	}
	return &failure{p.status, body.Error, body.Reason}
}

// whole returns a group's answer as that of the request.
func (p *part) whole(memory *claim) (any, error) {
	if p.status == http.StatusNoContent {
		return done{}, nil
	}
	if p.status != http.StatusOK {
		return nil, p.refusal(memory)
	}
	var body json.RawMessage
	err := p.decode(memory, &body)
	return encoded(body), err
}

// answerOf has one group answer the request.
func (r *request) answerOf(group int) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	p := r.ask(group, r.URL.Query(), nil)
	if !p.await(ctx) {
		r.lose(p)
		return nil, r.errMissing()
	}
	return p.whole(r.memory)
}

// queryWithout returns the request's query, less some parameters, for every group.
func (r *request) queryWithout(names ...string) func(group int) url.Values {
	query := r.URL.Query()
	for _, name := range names {
		query.Del(name)
	}
	return func(int) url.Values { return query }
}

// wholeQuery is the query for answers that are merged first, and then narrowed.
func (r *request) wholeQuery() func(group int) url.Values {
	return r.queryWithout("columns", "sort", "sort_reverse", "page", "page_size", "name")
}

// answerFrom is one group's decoded answer.
type answerFrom[T any] struct {
	group int
	body  T
}

// gather returns the answers of the groups, in order, and at least one. It skips the groups that answer 404.
func gather[T any](r *request, query func(group int) url.Values) (all []answerFrom[T], err error) {
	parts, err := r.askAll(query, nil)
	if err != nil {
		return nil, err
	}
	var absent error
	for _, p := range parts {
		answer := answerFrom[T]{group: p.group}
		switch p.status {
		case http.StatusOK:
			if err = p.decode(r.memory, &answer.body); err == nil {
				all = append(all, answer)
			}
		case http.StatusNotFound:
			absent, err = notFound, nil
		default:
			err = p.refusal(r.memory)
		}
		if errors.Is(err, errCutOff) {
			r.lose(p)
		} else if err != nil {
			return nil, err
		}
	}
	if len(all) == 0 {
		return nil, cmp.Or(absent, r.errMissing())
	}
	return all, nil
}

// findInGroups answers a request for an object that is named without its virtual host. The groups that lack it answer 404.
func findInGroups(r *request) (any, error) {
	parts, err := r.askAll(r.queryWithout(), nil)
	if err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return nil, r.errMissing()
	}
	for _, p := range parts {
		if p.status < http.StatusMultipleChoices {
			r.header.Del(api.MissingHeader) // the answer is complete
			return p.whole(r.memory)
		}
	}
	for _, p := range parts {
		if p.status != http.StatusNotFound {
			return nil, p.refusal(r.memory)
		}
	}
	return nil, notFound
}

// doInGroups has every group make a change. It skips the groups that answer 404.
func doInGroups(r *request) (any, error) {
	parts, err := r.askAll(r.queryWithout(), nil)
	if err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return nil, r.errMissing()
	}
	err = notFound
	for _, p := range parts {
		if p.status < http.StatusMultipleChoices {
			err = nil
		} else if p.status != http.StatusNotFound {
			return nil, p.refusal(r.memory)
		}
	}
	return done{}, err
}
