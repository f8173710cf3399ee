package floods_test

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// httpHead returns the head of one of the flooder's requests. path follows /api.
func httpHead(method, path string, length int) string {
	return fmt.Sprintf("%s /api%s HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Basic %s\r\nContent-Length: %d\r\n\r\n",
		method, path, base64.StdEncoding.EncodeToString([]byte(flooder+":"+flooder)), length)
}

// sendHTTP connects to the API and sends a text. The connection stays open until the test ends, unless the broker closes it.
func (s *site) sendHTTP(text string) net.Conn {
	s.t.Helper()
	conn, err := net.Dial("tcp", s.httpAddress)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(brokertest.Timeout))
	_, _ = io.WriteString(conn, text) // the broker may already have closed the connection
	return conn
}

// holdHTTP repeats a request and reads no more than the head of each answer, until the broker refuses one for lack of memory.
func (s *site) holdHTTP(request string) {
	s.t.Helper()
	for range 500 {
		response, err := http.ReadResponse(bufio.NewReader(s.sendHTTP(request)), nil)
		if err != nil {
			s.t.Fatal(err)
		}
		if response.StatusCode < 300 {
			continue
		}
		text, _ := io.ReadAll(response.Body)
		if response.StatusCode != http.StatusTooManyRequests || !strings.Contains(string(text), "HTTP API memory limit of user 'flooder'") {
			s.t.Fatalf("%s: %s", response.Status, text)
		}
		return
	}
	s.t.Fatal("no request is refused")
}

// checkAPI fails the test unless the API serves another user and the probes.
func (s *site) checkAPI() {
	s.t.Helper()
	s.mustAsk("GET", "/queues/%2F", "")
	s.mustAsk("POST", "/exchanges/%2F/amq.direct/publish", httpMessage("nowhere", strings.Repeat("x", 100<<10)))
	if response, err := http.ReadResponse(bufio.NewReader(s.sendHTTP("GET /health/ready HTTP/1.1\r\nHost: x\r\n\r\n")), nil); err != nil || response.StatusCode != http.StatusOK {
		s.t.Errorf("the probe: %v, %v", response, err)
	}
}

func httpMessage(key, payload string) string {
	return `{"properties":{},"routing_key":"` + key + `","payload_encoding":"base64","payload":"` + payload + `"}`
}

const flooderPublishes = "/exchanges/" + flooder + "/amq.default/publish"

func TestAPIRefusesWhatIsTooLarge(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	objects := func(n int) string { return `[` + strings.Repeat(`{"":0},`, n) + `0]` }
	for _, row := range []struct {
		user, method, path, body string
		status                   int
		want                     string
	}{
		{flooder, "PUT", "/queues/flooder/q", `{"arguments":{"a":` + objects(2_900_000) + `}}`, 413, "1MiB"},
		{flooder, "PUT", "/queues/flooder/q", `{"arguments":{"a":` + objects(100_000) + `}}`, 413, "20000 JSON values"},
		{flooder, "POST", flooderPublishes, `{"a":` + objects(2_900_000) + `}`, 413, "20000 JSON values"},
		{"guest", "POST", "/definitions", `{"queues":` + objects(2_900_000) + `}`, 413, "--memory-limit"},
		{flooder, "PUT", "/global-parameters/p", `{"value":"` + strings.Repeat("<", 500_000) + `"}`, 400, "1MiB in total"},
		{flooder, "GET", "/queues?use_regex=true&name=" + url.QueryEscape(strings.Repeat(`\pL{1000}`, 400)), "", 400, "5000 elements"},
		{flooder, "GET", "/queues?name=" + strings.Repeat("x", 100<<10), "", 431, "Too Large"},
	} {
		if status, answer := s.ask(row.user, row.method, row.path, row.body); status != row.status || !strings.Contains(answer, row.want) {
			t.Errorf("%s %.40s: %d %.200s; want %d and %q", row.method, row.path, status, answer, row.status, row.want)
		}
	}
}

func TestAPIUnfinishedBodies(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, size := range []int{20_000_000, 1_000_000, 1000} {
		// The broker asks for the body once it has reserved the memory.
		s.holdHTTP(strings.Replace(httpHead("POST", flooderPublishes, size), "\r\n", "\r\nExpect: 100-continue\r\n", 1))
	}
	s.checkAPI()
}

// The payload is valid UTF-8, and six times as large in JSON.
func TestAPILargestMessageAndSlowReaders(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.asFlooder().Connect(t).Declare("q", brokertest.QueueSpec{Durable: true})
	if status, answer := s.ask(flooder, "POST", flooderPublishes, httpMessage("q", strings.Repeat("A", 20<<20-100))); status != http.StatusOK {
		t.Fatalf("the largest body: %d %s", status, answer)
	}
	const get = `{"count":10000,"encoding":"auto","ackmode":"browse","truncate":3000000}`
	s.holdHTTP(httpHead("POST", "/queues/flooder/q/get", len(get)) + get)
	s.checkAPI()
}

// A tenant's unread metrics count against its own memory, and leave the operator's scrapes their turns.
func TestAPIUnreadMetrics(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	queues := make([]string, 4000)
	for i := range queues {
		queues[i] = fmt.Sprintf(`{"name":"%0250d","durable":true,"auto_delete":false,"arguments":{}}`, i)
	}
	s.mustAsk("POST", "/definitions/"+flooder, `{"queues":[`+strings.Join(queues, ",")+`]}`)
	s.holdHTTP(strings.Replace(httpHead("GET", "/metrics/per-object", 0), "/api", "", 1))
	s.checkAPI()
	const scrape = "GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n\r\n" // as guest
	if response, err := http.ReadResponse(bufio.NewReader(s.sendHTTP(scrape)), nil); err != nil || response.StatusCode != http.StatusOK {
		t.Errorf("the operator's scrape: %v, %v", response, err)
	}
}

func TestAPIEventStreams(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.holdHTTP(httpHead("GET", "/live?get=/api/whoami", 0))
	s.checkAPI()
}

func TestAPIAnonymousConnections(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	var header strings.Builder
	header.WriteString("GET /api/overview HTTP/1.1\r\n")
	for i := 0; header.Len() < 60<<10; i++ {
		fmt.Fprintf(&header, "%x:\n", i)
	}
	first := s.sendHTTP("")
	for range 300 {
		s.sendHTTP(header.String())
	}
	for range 300 {
		s.sendHTTP("")
	}
	s.checkAPI()
	if _, err := first.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the oldest idle connection: %v", err)
	}
	brokertest.Eventually(t, "a warning that names the limit", func() bool { return strings.Contains(s.Stderr.String(), "too many HTTP connections") })
}
