package servertest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/server"
)

// Server is a running server.
type Server struct {
	*server.Server
	Endpoints
	// Config has the settings that the server was opened with.
	Config server.Config
	// Stop shuts the server down. Later calls return the first result.
	Stop func() error
}

// Endpoints holds the host and port of a broker's listeners. The user guest must be its administrator.
type Endpoints struct{ AMQP, HTTP string }

// Open starts a server that the caller must stop. The data folder must be set; the ports are chosen, and segments are small by default.
func Open(cfg server.Config) (*Server, error) {
	const anyPort = "127.0.0.1:0"
	cfg.Listen, cfg.HTTPListen, cfg.MQTT.Listen, cfg.Stream.Listen, cfg.STOMP.Listen = anyPort, anyPort, anyPort, anyPort, anyPort
	cfg.SegmentSize = cmp.Or(cfg.SegmentSize, 1<<20)
	s, err := server.Open(cfg)
	if err != nil {
		return nil, err
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	return &Server{
		Server: s, Endpoints: Endpoints{s.Addr().String(), s.HTTPAddr().String()}, Config: cfg,
		Stop: sync.OnceValue(func() error { return cmp.Or(s.Shutdown(), <-served) }),
	}, nil
}

// Start starts a server that stops when the test ends. It gets an empty data folder unless cfg names one.
func Start(t testing.TB, cfg server.Config) *Server {
	t.Helper()
	if cfg.Data == "" {
		cfg.Data = t.TempDir()
	}
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Errorf("shutdown: %v", err)
		}
	})
	return s
}

// Restart stops the server, and starts another on its data folder.
func (s *Server) Restart(t testing.TB) *Server {
	t.Helper()
	_ = s.Stop() // the cleanup reports it
	return Start(t, s.Config)
}

// Dial connects to the AMQP port. The socket is closed when the test ends.
func (e Endpoints) Dial(t testing.TB) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", e.AMQP)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	return nc
}

// Connect opens an AMQP 1.0 connection.
func (e Endpoints) Connect(t testing.TB, o amqp1test.Options) *amqp1test.Conn {
	t.Helper()
	return amqp1test.Connect(t, e.Dial(t), o)
}

var client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}

// API makes a request to the management API that must succeed. The path follows /api/. The body and the result may be nil.
func (e Endpoints) API(t testing.TB, method, path string, body, result any) {
	t.Helper()
	if err := e.request(method, path, body, result); err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
}

func (e Endpoints) request(method, path string, body, result any) (err error) {
	var encoded []byte
	if body != nil {
		if encoded, err = json.Marshal(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequest(method, "http://guest:guest@"+e.HTTP+"/api/"+path, bytes.NewReader(encoded))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err == nil && response.StatusCode >= 300:
		return fmt.Errorf("%s %s", response.Status, text)
	case err == nil && result != nil:
		return json.Unmarshal(text, result)
	}
	return err
}

// AwaitText asks the management API until the answer, as package fmt prints it, contains want.
func (e Endpoints) AwaitText(t testing.TB, path, want string) {
	t.Helper()
	var text string
	for deadline, tick := time.Now().Add(30*time.Second), time.Tick(10*time.Millisecond); time.Now().Before(deadline); <-tick {
		var answer any
		if err := e.request(http.MethodGet, path, nil, &answer); err != nil {
			text = err.Error() // the object may not exist yet
		} else if text = fmt.Sprint(answer); strings.Contains(text, want) {
			return
		}
	}
	t.Fatalf("%s gives %s, want %q in it", path, text, want)
}
