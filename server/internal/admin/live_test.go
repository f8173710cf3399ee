package admin_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
)

// event is one of GET /api/live.
type event struct {
	Get, Status int
	Body        map[string]any
}

func TestEventsTellOnlyWhatChanges(t *testing.T) {
	f := newFixture(t)
	f.want(http.StatusCreated, "PUT", "/api/queues/%2F/orders", "")
	server := httptest.NewServer(f.api)
	defer server.Close()
	response, err := apitest.Guest.Open(t.Context(), "GET", server.URL+"/api/live?get=/api/whoami&get=/api/vhosts/%252F?x&get=/api/queues/%252F/nowhere", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	next := func() (e event) {
		for lines.Scan() {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				if err := json.Unmarshal([]byte(data), &e); err != nil {
					t.Fatal(err)
				}
				return e
			}
		}
		t.Fatalf("the stream has ended: %v", lines.Err())
		return e
	}
	if e := next(); e.Get != 0 || e.Body["name"] != "guest" {
		t.Errorf("first event: %v", e)
	}
	if e := next(); e.Get != 1 || e.Body["messages"] != 0.0 {
		t.Errorf("second event: %v", e)
	}
	if e := next(); e.Get != 2 || e.Status != http.StatusNotFound {
		t.Errorf("third event: %v", e)
	}
	f.want(http.StatusOK, "POST", "/api/exchanges/%2F/amq.default/publish", `{"properties":{},"routing_key":"orders","payload":"","payload_encoding":"string"}`)
	if e := next(); e.Get != 1 || e.Body["messages"] != 1.0 {
		t.Errorf("after a publish: %v", e)
	}
	f.api.EndStreams()
	for lines.Scan() {
		if lines.Text() != "" { // an empty line ends the last event
			t.Errorf("the stream goes on: %s", lines.Text())
		}
	}
}

func TestStreamsAreOfAnswersThatEnd(t *testing.T) {
	f := newFixture(t)
	for _, query := range []string{"", "?get=", "?get=/api/live%3Fget=/api/whoami", "?get=/api/log/cat", "?get=http://elsewhere/api/whoami", "?" + strings.Repeat("get=/api/whoami&", 17)} {
		f.want(http.StatusBadRequest, "GET", "/api/live"+query, "")
	}
}
