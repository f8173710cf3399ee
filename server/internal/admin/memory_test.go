package admin_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// newSmallFixture has the smallest pool, 16 MiB, and the tenants ann and bob. Its memory alarm is never raised.
func newSmallFixture(t *testing.T) *fixture {
	f := newFixtureWith(t, broker.Config{Alarms: alarm.Config{
		Memory: alarm.Limit{Bytes: 32 << 20}, Sources: alarm.Sources{Held: func() uint64 { return 0 }, Collect: func() {}},
	}})
	f.addUser("ann", []string{"policymaker"}, "/")
	f.addUser("bob", []string{"management"}, "/")
	return f
}

const publishPath = "/api/exchanges/%2F/amq.default/publish"

func (f *fixture) publishTo(queue, payload string) {
	f.Helper()
	f.want(200, "POST", publishPath, fmt.Sprintf(`{"properties":{},"routing_key":%q,"payload":%q,"payload_encoding":"base64"}`,
		queue, base64.StdEncoding.EncodeToString([]byte(payload))))
}

// stall begins a request whose body does not come. It returns the refusal, or nil and a function that ends the request.
func (f *fixture) stall(user, method, path string, length int) (refusal *httptest.ResponseRecorder, end func()) {
	w, ended := httptest.NewRecorder(), make(chan struct{})
	reading, release := make(chan struct{}), make(chan struct{})
	body := &hookedBody{strings.NewReader(""), func() {
		if w.Body.Len() == 0 { // a refused body is only discarded
			close(reading)
			<-release
		}
	}}
	go func() {
		defer close(ended)
		f.send(w, user, method, path, body, length)
	}()
	select {
	case <-ended:
		return w, nil
	case <-reading:
		return nil, func() { close(release); <-ended }
	}
}

func TestPermissionIsCheckedBeforeTheBodyIsRead(t *testing.T) {
	f := newSmallFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	f.want(204, "PUT", "/api/permissions/%2F/bob", `{"configure":"^$","write":"^$","read":"^$"}`)
	for _, request := range []string{
		"PUT /api/queues/%2F/new", "PUT /api/exchanges/%2F/new", "POST /api/bindings/%2F/e/amq.direct/q/q", "POST " + publishPath, "POST /api/queues/%2F/q/get",
	} {
		method, path, _ := strings.Cut(request, " ")
		if w, end := f.stall("bob", method, path, 100); w == nil {
			t.Errorf("%s: the body is read", request)
			end()
		} else if w.Code != http.StatusUnauthorized {
			t.Errorf("%s: status %d", request, w.Code)
		}
	}
}

func TestBodyLimits(t *testing.T) {
	f := newSmallFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	for _, row := range []struct {
		method, path, body string
		status             int
		want               string
	}{
		{"PUT", "/api/queues/%2F/a", strings.Repeat(" ", 1<<20), 201, ""},
		{"PUT", "/api/queues/%2F/b", strings.Repeat(" ", 1<<20+1), 413, "larger than 1MiB"},
		{"POST", "/api/queues/%2F/q/get", strings.Repeat(" ", 64<<10+1), 413, "larger than 64KiB"},
		{"PUT", "/api/queues/%2F/b", `{"arguments":{"a":[` + strings.Repeat("0,", 20_000) + `0]}}`, 413, "20000 JSON values"},
		{"PUT", "/api/exchanges/%2F/x", `{"ignored":"\"` + strings.Repeat(",[", 20_000) + `"}`, 201, ""},
		{"PUT", "/api/global-parameters/p", `{"value":` + strings.Repeat("[", 200) + strings.Repeat("]", 200) + `}`, 400, "nested"},
		{"POST", "/api/definitions", `{"queues":[` + strings.Repeat("0,", 100_000) + `0]}`, 413, "--memory-limit"},
		{"POST", "/api/users/bulk-delete", `{"users":[` + strings.Repeat(`"",`, 100_000) + `""]}`, 413, "--memory-limit"},
		{"POST", publishPath, `{"properties":{"headers":{"a":"` + strings.Repeat("x", 1<<20) + `"}}}`, 413, "only string fields"},
		{"POST", publishPath, `{"properties":{"headers":{"a":"` + strings.Repeat("x", 128<<10) + `"}},"routing_key":"q","payload":"","payload_encoding":"string"}`, 413, "properties"},
		{"GET", "/api/queues?use_regex=true&name=" + url.QueryEscape(strings.Repeat(`a{1000}`, 6)), "", 400, "limit of 5000 elements"},
		{"GET", "/api/queues?use_regex=true&name=" + strings.Repeat("a", 5000), "", 400, "limit of 4096 bytes"},
		{"GET", "/api/queues?columns=" + strings.Repeat("name,", 501), "", 400, "more than 500"},
		{"GET", "/api/live?get=" + url.QueryEscape("/api/live/?get=/api/whoami"), "", 400, "/api/live"},
	} {
		for _, length := range []int{len(row.body), -1} {
			w := httptest.NewRecorder()
			f.send(w, "guest", row.method, row.path, strings.NewReader(row.body), length)
			if w.Code != row.status && (row.status != 201 || w.Code != 204) || !strings.Contains(w.Body.String(), row.want) {
				t.Errorf("%s %.60s, length %d: %d %.200s; want %d and %q", row.method, row.path, length, w.Code, w.Body, row.status, row.want)
			}
		}
	}
}

func TestOneUserCannotTakeTheMemoryOfOthers(t *testing.T) {
	f := newSmallFixture(t)
	for round := range 2 { // the second round finds all memory given back
		var ends []func()
		for _, length := range []int{20 << 20, 1 << 20, 10} {
			for i := 0; ; i++ {
				w, end := f.stall("ann", "POST", publishPath, length)
				if w == nil && i < 1000 {
					ends = append(ends, end)
					continue
				}
				if w == nil || i == 0 || w.Code != http.StatusTooManyRequests || !strings.Contains(w.Body.String(), "HTTP API memory limit of user 'ann'") {
					t.Fatalf("round %d, request %d with %d bytes: %v", round, i, length, w)
				}
				break
			}
		}
		f.user = "bob"
		f.publishTo("nowhere", strings.Repeat("x", 100<<10))
		f.want(200, "GET", "/api/queues", "")
		if w, end := f.stall("guest", "POST", "/api/definitions", 20<<20); w != nil {
			t.Errorf("the administrator's import: %d %s", w.Code, w.Body)
		} else {
			end()
		}
		for _, end := range ends {
			end()
		}
	}
}

func TestUnreadListsCountForTheirUser(t *testing.T) {
	f := newSmallFixture(t)
	release := make(chan struct{})
	for i := 0; i < 1000; i++ {
		writing, ended := make(chan struct{}), make(chan struct{})
		w := &hookedRecorder{ResponseRecorder: httptest.NewRecorder()}
		w.hook = func() {
			if w.Code == http.StatusOK {
				close(writing)
				<-release
			}
		}
		go func() {
			defer close(ended)
			f.send(w, "ann", "GET", "/api/exchanges", http.NoBody, 0)
		}()
		t.Cleanup(func() { <-ended })
		select {
		case <-writing:
		case <-ended:
			close(release)
			if w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") == "" || i < 50 || i > 100 {
				t.Errorf("list %d: %d %s", i, w.Code, w.Body)
			}
			return
		}
	}
	close(release)
	t.Error("no list is refused")
}

func TestPayloadsSurviveEncodingInChunks(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	payloads := []string{"", "x" + strings.Repeat("€\"\x00𝄞<", 5000), strings.Repeat("\xff\x00", 10_000)}
	for _, payload := range payloads {
		f.publishTo("q", payload)
	}
	var got []struct {
		Payload  string
		Encoding string `json:"payload_encoding"`
	}
	text := f.want(200, "POST", "/api/queues/%2F/q/get", `{"count":5,"encoding":"auto"}`)
	if err := json.Unmarshal([]byte(text), &got); err != nil || len(got) != len(payloads) {
		t.Fatalf("%d messages: %v", len(got), err)
	}
	for i, m := range got {
		if m.Encoding == "base64" {
			decoded, _ := io.ReadAll(base64.NewDecoder(base64.StdEncoding, strings.NewReader(m.Payload)))
			m.Payload = string(decoded)
		}
		if m.Payload != payloads[i] || (m.Encoding == "base64") != (i == 2) {
			t.Errorf("message %d comes as %s: %.100q", i, m.Encoding, m.Payload)
		}
	}
}

func TestPolicymakersCannotGrowGlobalParametersWithoutBound(t *testing.T) {
	f := newSmallFixture(t)
	value := `{"value":"` + strings.Repeat("x", 600<<10) + `"}`
	f.user = "ann"
	f.want(201, "PUT", "/api/global-parameters/a", value)
	if text := f.want(400, "PUT", "/api/global-parameters/b", value); !strings.Contains(text, "limited to 1MiB") {
		t.Errorf("the refusal: %s", text)
	}
	f.want(204, "PUT", "/api/global-parameters/a", `{"value":1}`)
	f.want(201, "PUT", "/api/global-parameters/b", value)
}
