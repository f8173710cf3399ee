package admin_test

import (
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/wal"
)

// fixture is an API over a broker of its own.
type fixture struct {
	testing.TB
	broker  *broker.Broker
	api     *admin.API
	handler http.Handler // answers ask
	log     strings.Builder
	user    string // who asks; the password is the same
	peer    string
	headers map[string]string
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	return newFixtureWith(t, broker.Config{})
}

func newFixtureWith(t testing.TB, cfg broker.Config) *fixture {
	t.Helper()
	cfg.Data, cfg.SegmentSize, cfg.Sync, cfg.Replicate = t.TempDir(), 1<<20, wal.SyncOS, grouptest.Lag()
	if cfg.Cluster != nil {
		cfg.Sync, cfg.Replicate = wal.SyncDisk, nil
	}
	b, err := broker.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return fixtureOf(t, b)
}

// fixtureOf returns an API over a broker that the caller closes.
func fixtureOf(t testing.TB, b *broker.Broker) *fixture {
	f := &fixture{TB: t, broker: b, user: "guest", peer: "127.0.0.1:1000"}
	port := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 5672}
	f.api = admin.New(admin.Config{
		Broker: b, Monitor: monitor.New(b), Version: "1.2.3", Logger: slog.New(slog.NewTextHandler(&f.log, nil)),
		Listeners:    func() []admin.Listener { return []admin.Listener{{Protocol: "amqp", Address: port}} },
		Certificates: func() []monitor.Certificate { return nil },
	})
	f.handler = f.api
	return f
}

// addUser adds a user whose password is his name.
func (f *fixture) addUser(name string, tags []string, vhosts ...string) {
	f.Helper()
	hash, err := access.HashPassword(strings.NewReader("salt"), access.SHA256, name)
	if err != nil {
		f.Fatal(err)
	}
	changes := []access.Change{access.PutUser{User: access.User{Name: name, PasswordHash: hash, Hashing: access.SHA256, Tags: tags}}}
	for _, vhost := range vhosts {
		changes = append(changes, access.SetPermission{Permission: access.Permission{User: name, VHost: vhost, Configure: ".*", Write: ".*", Read: ".*"}})
	}
	if err := f.broker.ChangeAccess(changes...); err != nil {
		f.Fatal(err)
	}
}

// ask sends a request as f.user.
func (f *fixture) ask(method, path, body string) *httptest.ResponseRecorder {
	f.Helper()
	r := httptest.NewRequest(method, "http://broker"+path, strings.NewReader(body))
	r.RemoteAddr = f.peer
	if f.user != "" {
		r.SetBasicAuth(f.user, strings.TrimPrefix(f.user, "!"))
	}
	for name, value := range f.headers {
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	f.handler.ServeHTTP(w, r)
	return w
}

// want sends a request and expects a status.
func (f *fixture) want(status int, method, path, body string) string {
	f.Helper()
	w := f.ask(method, path, body)
	if w.Code != status {
		f.Errorf("%s %s %.200s: %d, want %d: %.300s", method, path, body, w.Code, status, w.Body)
	}
	return w.Body.String()
}

// get reads an object or a list.
func get[T any](f *fixture, path string) (v T) {
	f.Helper()
	text := f.want(http.StatusOK, "GET", path, "")
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		f.Fatalf("GET %s: %v: %.300s", path, err, text)
	}
	return v
}
