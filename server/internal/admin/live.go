package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

const (
	// liveEvery is how often the answers are looked at. Each look may take a hundredth of the time until the next, so that a page that
	// is left open costs less than 1 % of a processor, up to liveSeldom: who looks at 100,000 queues still wants to see them move.
	liveEvery  = 2 * time.Second
	liveSeldom = 10 * time.Second
	// liveLasts is how long a stream lasts, unless its user's rights end sooner. The page then opens another.
	liveLasts = time.Minute
	// mostLive is how many answers one stream may have, and mostLiveBytes how long each may be.
	mostLive      = 16
	mostLiveBytes = 4 << 20
	// liveWrites is how long a browser may take to read an event.
	liveWrites = 10 * time.Second
)

// stream sends the answers to GET requests as server-sent events, each whenever it has changed. It is a goroutine of net/http and
// nothing else: without a page nothing is done.
type stream struct{ asked []*url.URL }

// event is the data of one event.
type event struct {
	Get     int             `json:"get"` // which of the requests, from 0
	Status  int             `json:"status"`
	Body    json.RawMessage `json:"body"`
	Missing []int           `json:"missing_groups,omitempty"`
}

func live(r *request) (any, error) {
	var s stream
	for _, text := range r.URL.Query()["get"] {
		u, err := url.ParseRequestURI(text)
		if err != nil || !strings.HasPrefix(u.Path, "/api/") || u.Host != "" {
			return nil, badRequest(fmt.Sprintf("get must be a path below /api/, not %.100q", text))
		}
		if strings.TrimRight(u.Path, "/") == "/api/live" || strings.HasPrefix(u.Path, "/api/log/") {
			return nil, badRequest(fmt.Sprintf("%.100s cannot be watched: it is a stream, or too expensive to repeat", u.Path))
		}
		s.asked = append(s.asked, u)
	}
	if len(s.asked) == 0 || len(s.asked) > mostLive {
		return nil, badRequest(fmt.Sprintf("the parameter get is required, at most %d times", mostLive))
	}
	return s, nil
}

// write implements list.
func (s stream) write(w http.ResponseWriter, r *request) error {
	ctx, cancel := context.WithTimeout(r.Context(), liveLasts)
	defer cancel()
	defer context.AfterFunc(r.api.streams, cancel)()
	out := http.NewResponseController(w)
	_ = out.SetReadDeadline(time.Time{})                                    // that of the server is for requests that never end
	defer func() { _ = out.SetWriteDeadline(time.Now().Add(liveWrites)) }() // the last event's is over, and the end is written too
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // a proxy would hold events back
	sent := make([]uint64, len(s.asked))
	seed := maphash.MakeSeed()
	for first := true; ; first = false {
		began := time.Now()
		for i, u := range s.asked {
			memory := r.memory.sub()
			e := r.evaluate(ctx, u, memory)
			e.Get = i
			var err error
			if sum := maphash.Bytes(seed, e.Body) + maphash.String(seed, groupList(e.Missing)) + uint64(e.Status); first || sent[i] != sum {
				sent[i], err = sum, e.send(w)
			}
			memory.release()
			if err != nil {
				return err
			}
		}
		wait := liveEvery
		if !first { // the first look at what needs attention waits for a second one
			wait = min(max(liveEvery, 100*time.Since(began)), liveSeldom)
		}
		if !chans.Sleep(ctx, wait) {
			return nil
		}
	}
}

func (e *event) send(w http.ResponseWriter) error {
	data, err := json.Marshal(e)
	if err != nil {
		return err
	}
	out := http.NewResponseController(w)
	_ = out.SetWriteDeadline(time.Now().Add(liveWrites))
	if _, err := fmt.Fprintf(w, "data: %s\n\n", data); err != nil {
		return err
	}
	_ = out.Flush() // the next write reports a failure
	return nil
}

// evaluate answers a GET request as if the user had sent it. The caller releases memory when it has sent the event.
func (r *request) evaluate(ctx context.Context, u *url.URL, memory *claim) event {
	inner := (&http.Request{Method: get, URL: u, Header: http.Header{}, Body: http.NoBody, Host: r.Host}).WithContext(ctx)
	copyPassedHeaders(inner.Header, r.Header) // for the other groups, and for typesTopics
	answer := kept{header: http.Header{}, status: http.StatusOK, memory: memory}
	r.api.serve(&answer, &request{Request: inner, api: r.api, user: r.user, client: r.client, local: r.local, rights: r.rights, memory: memory, live: true})
	e := event{Status: answer.status, Body: bytes.TrimSpace(answer.body.Bytes()), Missing: missingIn(answer.header)}
	if !json.Valid(e.Body) { // empty, a page for people, or cut off
		e.Status, e.Body = http.StatusNotAcceptable, json.RawMessage(`{"error":"not_acceptable","reason":"the response is not JSON, or exceeds the size limit of an event or the HTTP API memory limit"}`)
	}
	return e
}

// kept is an answer that is not sent.
type kept struct {
	header http.Header
	status int
	body   bytes.Buffer
	memory *claim
}

var errTooLong = errors.New("the response is too large for an event")

func (k *kept) Header() http.Header    { return k.header }
func (k *kept) WriteHeader(status int) { k.status = status }
func (k *kept) Write(p []byte) (int, error) {
	if k.body.Len()+len(p) > mostLiveBytes {
		return 0, errTooLong
	}
	if err := k.memory.reserve(byteCost * int64(len(p))); err != nil {
		return 0, err
	}
	return k.body.Write(p)
}

// EndStreams ends what would go on after the last request, so that a page that is open does not hold up the broker's end.
func (a *API) EndStreams() { a.endStreams() }
