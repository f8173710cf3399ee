package server_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// pausingLog holds up the goroutine that logs a text.
type pausingLog struct {
	text    string
	reached chan struct{}
	resumed chan struct{}
	resume  func()
}

func pauseAt(t *testing.T, text string) (*pausingLog, *slog.Logger) {
	p := &pausingLog{text: text, reached: make(chan struct{}), resumed: make(chan struct{})}
	p.resume = sync.OnceFunc(func() { close(p.resumed) })
	t.Cleanup(p.resume)
	return p, slog.New(slog.NewTextHandler(p, nil))
}

func (p *pausingLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(p.text)) {
		close(p.reached)
		<-p.resumed
	}
	return len(line), nil
}

func wantProbes(t *testing.T, address any, ready string) {
	t.Helper()
	for probe, want := range map[string]string{"live": "200 ok", "ready": ready, "leader": ready, "may-stop": "200 ok"} {
		if got := apitest.At(fmt.Sprint("http://", address)).Show("/health/" + probe); got != want {
			t.Errorf("%s: got %q, want %q", probe, got, want)
		}
	}
}

func TestProbesAreAnsweredDuringRecovery(t *testing.T) {
	// Not parallel, so that no other test takes the port.
	address := freeAddress(t)
	recovery, logger := pauseAt(t, "log opened")
	cfg := server.Config{Data: t.TempDir(), SegmentSize: 1 << 20, Listen: "127.0.0.1:0", HTTPListen: address, MetricsListen: "127.0.0.1:0", Logger: logger}
	var s *server.Server
	opened := make(chan error, 1)
	go func() {
		var err error
		s, err = server.Open(cfg)
		opened <- err
	}()
	select {
	case <-recovery.reached:
	case err := <-opened:
		t.Fatalf("no recovery: %v", err)
	}
	early := make(chan string, 1)
	go func() { early <- apitest.Guest.At("http://" + address).Show("/api/whoami") }()
	wantProbes(t, address, "503 starting")
	recovery.resume()
	rig.Must(t, <-opened)
	wantProbes(t, s.MetricsAddr(), "503 starting")

	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	defer func() { rig.Must(t, errors.Join(s.Shutdown(), <-served)) }()
	if got := <-early; !strings.HasPrefix(got, "200 ") {
		t.Errorf("a request during the recovery: %s", got)
	}
	wantProbes(t, address, "200 ok")
	wantProbes(t, s.MetricsAddr(), "200 ok")
}

func TestProbesAreAnsweredWhileTheServerStops(t *testing.T) {
	t.Parallel()
	request, logger := pauseAt(t, "HTTP login refused")
	s := rig.Start(t, rig.Options{Config: server.Config{Logger: logger}})
	defer request.resume()
	address := s.HTTPAddr().String()
	slow := make(chan string, 1)
	go func() { slow <- s.API().As("guest", "wrong").Show("/api/whoami") }()
	<-request.reached // Shutdown cannot end before this request
	go s.Stop()
	select {
	case got := <-slow:
		if strings.HasPrefix(got, "401") {
			t.Errorf("the request was answered: %s", got)
		}
	case <-time.After(rig.Timeout / 2):
		t.Error("a request that does not end keeps its connection")
	}
	wantProbes(t, address, "503 stopping")
	if got := s.API().Show("/api/whoami"); !strings.HasPrefix(got, "503 ") {
		t.Errorf("a new request: %s", got)
	}
}

func TestAServerWithoutOneOfItsPortsIsNotReady(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for flag, cfg := range map[string]server.Config{
		"--mqtt": {MQTT: server.MQTTConfig{Listen: taken.Addr().String(), Optional: true}},
		"--http": {HTTPListen: taken.Addr().String(), HTTPOptional: true},
	} {
		cfg.MetricsListen = rig.AnyPort
		s := rig.Start(t, rig.Options{Config: cfg})
		for _, check := range []string{"is-in-service", "ready-to-serve-clients", "virtual-hosts"} {
			if err := s.Socket().Request("GET", "/api/health/checks/"+check, nil, nil); !strings.Contains(fmt.Sprint(err), flag+" none") {
				t.Errorf("%s, %s: %v", flag, check, err)
			}
		}
		probes := apitest.At(fmt.Sprint("http://", s.Listeners()["http/prometheus"][0]))
		if live, ready := probes.Show("/health/live"), probes.Show("/health/ready"); live != "200 ok" || !strings.HasPrefix(ready, "503") || !strings.Contains(ready, flag+" none") {
			t.Errorf("%s: live is %q, and ready is %q", flag, live, ready)
		}
	}
}
