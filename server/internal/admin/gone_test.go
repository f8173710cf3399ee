package admin

import (
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/wal"
)

func newTestAPI(t *testing.T) *API {
	t.Helper()
	b, err := broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: 1 << 20, Sync: wal.SyncOS})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return New(Config{Broker: b, Monitor: monitor.New(b), Logger: slog.New(slog.DiscardHandler)})
}

// A virtual host may be deleted after it was looked for and before the endpoint gets to it.
func TestVirtualHostThatIsDeletedMeanwhile(t *testing.T) {
	a := newTestAPI(t)
	asked := 0
	for _, e := range a.routes {
		if !strings.Contains(e.path, "{vhost}") {
			continue
		}
		asked++
		names := make(map[string]string)
		for _, part := range e.segments {
			if name, ok := strings.CutPrefix(part, "{"); ok {
				names[strings.TrimSuffix(name, "}")] = "x"
			}
		}
		for _, kind := range []string{"q", "e"} { // of a binding's destination
			if names["kind"] != "" {
				names["kind"] = kind
			}
			r := &request{
				Request: httptest.NewRequest(e.method, "/api", strings.NewReader(`{}`)),
				api:     a, local: true, user: access.Login{User: operator}, names: maps.Clone(names), path: e.path,
			}
			func() {
				defer func() {
					if fault := recover(); fault != nil {
						t.Errorf("%s %s: %v", e.method, e.path, fault)
					}
				}()
				answer, err := e.serve(r)
				a.answer(httptest.NewRecorder(), r, answer, err)
			}()
		}
	}
	if asked < 40 {
		t.Errorf("only %d endpoints have a virtual host", asked)
	}
}

// brokenList fails when half of it has been written.
type brokenList struct{}

func (brokenList) write(w http.ResponseWriter, _ *request) error {
	_, _ = w.Write([]byte(`[{"name":"a"}`))
	panic("a field that JSON lacks")
}

func TestListThatBreaksDoesNotLookWhole(t *testing.T) {
	ask := func(serve func(*request) (any, error)) (status int, err error) {
		a := newTestAPI(t)
		list := &a.routes[slices.IndexFunc(a.routes, func(r route) bool { return r.path == "/api/queues" })]
		list.serve = serve
		server := httptest.NewServer(a.Operator())
		defer server.Close()
		answer, err := apitest.At(server.URL).Try(t.Context(), "GET", list.path, nil)
		return answer.StatusCode, err
	}
	if status, err := ask(func(*request) (any, error) { return brokenList{}, nil }); err == nil {
		t.Errorf("half a list came with status %d and no error", status)
	}
	if status, err := ask(func(*request) (any, error) { panic("before anything was written") }); err != nil || status != http.StatusInternalServerError {
		t.Errorf("status %d, %v", status, err)
	}
}

func TestInternalErrorTextReachesOnlyTheLogAndTheControlSocket(t *testing.T) {
	const text = "open /data/index/000007.sst: input/output error"
	a := newTestAPI(t)
	a.routes[0].serve = func(*request) (any, error) { return nil, errors.New(text) }
	for local, handler := range map[bool]http.Handler{false: a, true: a.Operator()} {
		var log strings.Builder
		a.Logger = slog.New(slog.NewTextHandler(&log, nil))
		w, r := httptest.NewRecorder(), httptest.NewRequest(get, "http://localhost"+a.routes[0].path, nil)
		r.RemoteAddr = "127.0.0.1:1"
		r.SetBasicAuth("guest", "guest") // an administrator
		handler.ServeHTTP(w, r)
		if w.Code != http.StatusInternalServerError || strings.Contains(w.Body.String(), text) != local || !strings.Contains(log.String(), text) {
			t.Errorf("control socket %t: status %d, body %s, log %s", local, w.Code, w.Body, &log)
		}
	}
}
