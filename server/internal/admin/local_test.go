package admin_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

func TestForwardedAndReboundRequestsAreNotLocal(t *testing.T) {
	b, err := broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: 1 << 20, LoopbackUsers: access.DefaultLoopbackUsers(), LoginWait: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	api := admin.New(admin.Config{Broker: b, Monitor: monitor.New(b), Logger: slog.New(slog.DiscardHandler)})
	for _, test := range []struct {
		site, header string
		local        bool
	}{
		{"http://127.0.0.1:15672", "", true},
		{"http://[::1]:15672", "", true},
		{"http://LocalHost.:15672", "", true},
		{"http://mq.localhost", "", true},
		{"http://broker", "", true},
		{"https://mq.example", "", true},
		{"http://rebound.example:15672", "", false},
		{"http://localhost.rebound.example", "", false},
		{"http://127.0.0.1.rebound.example", "", false},
		{"http://192.0.2.1", "", false},
		{"http://localhost", "X-Forwarded-For", false},
		{"http://localhost", "X-Real-IP", false},
		{"https://localhost", "Forwarded", false},
	} {
		r, w := httptest.NewRequest("GET", test.site+"/api/whoami", nil), httptest.NewRecorder()
		r.RemoteAddr = "127.0.0.1:1000"
		r.SetBasicAuth("guest", "guest")
		if test.header != "" {
			r.Header.Set(test.header, "127.0.0.1")
		}
		api.ServeHTTP(w, r)
		if (w.Code == http.StatusOK) != test.local {
			t.Errorf("%s with header %q: status %d", test.site, test.header, w.Code)
		}
	}
}
