package admin_test

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// openStream opens /api/live as a user, and returns its first event and the rest of the stream.
func (f *fixture) openStream(user, query string) (first string, rest io.Reader) {
	f.Helper()
	server := httptest.NewServer(f.api)
	f.Cleanup(server.Close)
	client := apitest.At(server.URL).As(user, user)
	client.HTTP.Timeout = 45 * time.Second // a stream that nothing ends lasts a minute
	response, err := client.Open(f.Context(), "GET", "/api/live?"+query, nil)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { response.Body.Close() })
	lines := bufio.NewReader(response.Body)
	if first, err = lines.ReadString('\n'); err != nil || response.StatusCode != http.StatusOK {
		f.Fatalf("status %d, first event %q: %v", response.StatusCode, first, err)
	}
	return first, lines
}

func (f *fixture) wantNoMoreEvents(rest io.Reader) {
	f.Helper()
	if text, err := io.ReadAll(rest); err != nil || strings.Contains(string(text), "later") {
		f.Errorf("the stream goes on: %q, %v", text, err)
	}
}

// revocations take something from the user ann, who has the tags management and monitoring and may use the virtual host "/".
var revocations = map[string]func(*fixture){
	"deleted": func(f *fixture) { f.want(204, "DELETE", "/api/users/ann", "") },
	"created again": func(f *fixture) {
		f.want(204, "DELETE", "/api/users/ann", "")
		f.addUser("ann", []string{"management", "monitoring"}, "/")
	},
	"password changed": func(f *fixture) {
		f.want(204, "PUT", "/api/users/ann", `{"password":"another","tags":"management,monitoring"}`)
	},
	"tag removed": func(f *fixture) { f.want(204, "PUT", "/api/users/ann", `{"tags":"management"}`) },
}

func TestEventStreamEndsWithItsUsersRights(t *testing.T) {
	t.Parallel()
	var streams []io.Reader
	var fixtures []*fixture
	start := func(tags []string, revoke func(*fixture)) {
		f := newFixture(t)
		f.addUser("ann", tags, "/")
		_, rest := f.openStream("ann", "get=/api/queues")
		revoke(f)
		f.want(201, "PUT", "/api/queues/%2F/later", "")
		streams, fixtures = append(streams, rest), append(fixtures, f)
	}
	for _, revoke := range revocations {
		start([]string{"management", "monitoring"}, revoke)
	}
	start([]string{"management"}, func(f *fixture) { f.want(204, "DELETE", "/api/permissions/%2F/ann", "") })
	for i, f := range fixtures {
		f.wantNoMoreEvents(streams[i])
	}
}

// expiringTokens lets everybody in as an administrator, until the time that it holds.
type expiringTokens struct{ expires atomic.Pointer[time.Time] }

func (e *expiringTokens) Authenticate(with access.Credentials) (access.Login, error) {
	return access.Login{User: access.User{Name: with.Name, Tags: []string{"administrator"}}, Authority: e, Expires: *e.expires.Load()}, nil
}

func (*expiringTokens) MayEnter(string) bool                                      { return true }
func (*expiringTokens) Allows(string, access.Operation, access.Resource) bool     { return true }
func (*expiringTokens) AllowsTopic(string, access.Operation, string, string) bool { return true }
func (*expiringTokens) Generation() uint64                                        { return 0 }

func TestEventStreamEndsWithItsToken(t *testing.T) {
	t.Parallel()
	tokens := &expiringTokens{}
	f := newFixtureWith(t, broker.Config{Logins: []access.Step{{Name: "oauth2", Backend: tokens}}})
	expires := time.Now().Add(500 * time.Millisecond)
	tokens.expires.Store(&expires)
	f.ask("GET", "/api/live?get=/api/whoami", "")
	if late := time.Since(expires); late < 0 || late > 45*time.Second {
		t.Errorf("the stream ended %v after its token", late)
	}
}

func TestEventsCarryNoPasswordHash(t *testing.T) {
	f := newFixture(t)
	hash := get[object](f, "/api/users/guest")["password_hash"].(string)
	for _, path := range []string{"/api/users", "/api/users/guest", "/api/definitions"} {
		if event, _ := f.openStream("guest", "get="+path); !strings.Contains(event, `"guest"`) || strings.Contains(event, hash) {
			t.Errorf("%s: %s", path, event)
		}
	}
}

// hookedBody calls a function when it is first read.
type hookedBody struct {
	io.Reader
	hook func()
}

func (b *hookedBody) Read(p []byte) (int, error) {
	if hook := b.hook; hook != nil {
		b.hook = nil
		hook()
	}
	return b.Reader.Read(p)
}

// send serves a request whose body has the given length, or -1 for an unknown one.
func (f *fixture) send(w http.ResponseWriter, user, method, path string, body io.Reader, length int) {
	r := httptest.NewRequest(method, "http://broker"+path, body)
	r.RemoteAddr, r.ContentLength = "127.0.0.1:1000", int64(length)
	r.SetBasicAuth(user, user)
	f.api.ServeHTTP(w, r)
}

func TestBodyThatArrivesAfterARevocationChangesNothing(t *testing.T) {
	for name, revoke := range revocations {
		f := newFixture(t)
		f.addUser("ann", []string{"administrator"}, "/")
		w := httptest.NewRecorder()
		f.send(w, "ann", "PUT", "/api/users/backdoor", &hookedBody{strings.NewReader(`{"password":"x","tags":"administrator"}`), func() { revoke(f) }}, -1)
		if w.Code != http.StatusUnauthorized {
			t.Errorf("%s: status %d", name, w.Code)
		}
		f.want(404, "GET", "/api/users/backdoor", "")
	}
}

// hookedRecorder calls a function at its first write.
type hookedRecorder struct {
	*httptest.ResponseRecorder
	hook func()
}

func (w *hookedRecorder) Write(p []byte) (int, error) {
	if hook := w.hook; hook != nil {
		w.hook = nil
		hook()
	}
	return w.ResponseRecorder.Write(p)
}

func TestLongAnswerIsCutOffByARevocation(t *testing.T) {
	for name, revoke := range map[string]func(*fixture){
		"deleted": revocations["deleted"],
		"read permission narrowed": func(f *fixture) {
			f.want(204, "PUT", "/api/permissions/%2F/ann", `{"configure":"","write":"","read":"other"}`)
		},
	} {
		for _, mode := range []string{"browse", "ack_requeue_true"} {
			f := newFixture(t)
			f.addUser("ann", []string{"management"}, "/")
			f.want(201, "PUT", "/api/queues/%2F/q", "")
			f.publishTo("q", strings.Repeat("x", 100<<10))
			f.publishTo("q", "later"+strings.Repeat("x", 100<<10))
			w := &hookedRecorder{httptest.NewRecorder(), func() { revoke(f) }}
			func() {
				defer func() {
					if err, _ := recover().(error); !errors.Is(err, http.ErrAbortHandler) || strings.Contains(w.Body.String(), "later") {
						t.Errorf("%s, %s: %d bytes were written, and the request ended with %v", name, mode, w.Body.Len(), err)
					}
				}()
				f.send(w, "ann", "POST", "/api/queues/%2F/q/get", strings.NewReader(`{"count":2,"encoding":"auto","ackmode":"`+mode+`"}`), -1)
			}()
			if ready := get[object](f, "/api/queues/%2F/q")["messages_ready"]; ready != 2.0 {
				t.Errorf("%s, %s: %v messages are ready, want 2", name, mode, ready)
			}
		}
	}
}
