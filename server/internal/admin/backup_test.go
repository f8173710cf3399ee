package admin_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
)

func twoPieces(_ context.Context, to io.Writer) error {
	_, err := io.WriteString(to, "1")
	if err == nil {
		_, err = io.WriteString(to, "2")
	}
	return err
}

func askForBackup(handler http.Handler, w http.ResponseWriter) (aborted bool) {
	defer func() { aborted = recover() == http.ErrAbortHandler }()
	r := httptest.NewRequest("POST", "/api/backup", nil)
	r.SetBasicAuth("ann", "ann")
	handler.ServeHTTP(w, r)
	return false
}

func TestABackupEndsWithItsUsersRightsAndOutlastsAChangeOfRole(t *testing.T) {
	f := newFixture(t)
	f.api.Backup = twoPieces
	users := f.broker.Control()
	node := f.follow(healthyCluster(), func() *access.Control { return users })
	f.handler = f.api
	for _, handler := range []http.Handler{f.api, node} {
		for name, revoke := range revocations {
			f.addUser("ann", []string{"administrator"})
			w := &hookedRecorder{httptest.NewRecorder(), func() { revoke(f) }}
			if aborted := askForBackup(handler, w); !aborted || w.Body.String() != "1" {
				t.Errorf("%T, %s: got %q, aborted %t", handler, name, w.Body, aborted)
			}
		}
	}
	f.addUser("ann", []string{"administrator"})
	w := &hookedRecorder{httptest.NewRecorder(), func() { users = nil }}
	if askForBackup(node, w) || w.Body.String() != "12" {
		t.Errorf("during a change of role: got %q", w.Body)
	}
}

// pipedResponse has the writes and deadlines of a connection.
type pipedResponse struct{ net.Conn }

func (pipedResponse) Header() http.Header { return http.Header{} }
func (pipedResponse) WriteHeader(int)     {}

func TestABackupLastsUntilItsReaderStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := admin.NewNodeAPI(admin.NodeConfig{Logger: slog.New(slog.DiscardHandler), Backup: func(ctx context.Context, to io.Writer) (err error) {
			for err == nil {
				err = twoPieces(ctx, to)
			}
			return err
		}})
		server, client := net.Pipe()
		start := time.Now()
		_ = server.SetDeadline(start.Add(10 * time.Minute)) // as the HTTP server does
		go func() {
			tick := time.Tick(30 * time.Second)
			for range 120 {
				<-tick
				_, _ = client.Read(make([]byte, 1))
			}
		}()
		node.Operator().ServeHTTP(pipedResponse{server}, httptest.NewRequest("POST", "/api/backup", nil))
		if lasted := time.Since(start); lasted != time.Hour+time.Minute {
			t.Errorf("the reader stalled after an hour, and the backup ended after %v", lasted)
		}
	})
}
