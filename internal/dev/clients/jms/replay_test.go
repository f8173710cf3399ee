package jms

import (
	"log/slog"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/wal"
)

const timeout = time.Minute

func TestQpidJMS(t *testing.T) {
	source, err := os.ReadFile("Scenarios.java")
	check(t, err)
	var scenarios []string
	for _, found := range regexp.MustCompile(`(?m)^    public void (\w+)\(\)`).FindAllSubmatch(source, -1) {
		scenarios = append(scenarios, string(found[1]))
	}
	if len(scenarios) == 0 {
		t.Fatal("Scenarios.java has no scenarios")
	}
	if *classpath != "" {
		record(t, scenarios)
	}
	for _, scenario := range scenarios {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			replay(t, transcriptOf(scenario))
		})
	}
}

func transcriptOf(scenario string) string { return "testdata/" + scenario + ".txt" }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startBroker runs an empty broker until the test ends, and returns its address.
func startBroker(t *testing.T) string {
	s, err := server.Open(server.Config{
		Data: t.TempDir(), Listen: "127.0.0.1:0", Sync: wal.SyncOS, SegmentSize: 1 << 20, LoginWait: -1,
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
	})
	check(t, err)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	t.Cleanup(func() {
		check(t, s.Shutdown())
		check(t, <-served)
	})
	return s.Addr().String()
}

// A player acts as the client of a transcript.
type player struct {
	translator
	conns   map[int]*net.TCPConn
	arrived map[string][]line // by lane; not yet compared
}

func replay(t *testing.T, file string) {
	transcript, err := os.ReadFile(file)
	check(t, err)
	address := startBroker(t)
	p := player{translator{start: time.Now().UnixMilli()}, map[int]*net.TCPConn{}, map[string][]line{}}
	for i, text := range strings.Split(strings.TrimSpace(string(transcript)), "\n") {
		if strings.HasPrefix(text, "#") {
			continue
		}
		l, err := parseLine(text)
		check(t, err)
		if p.conns[l.conn] == nil {
			conn, err := net.Dial("tcp", address)
			check(t, err)
			defer conn.Close()
			p.conns[l.conn] = conn.(*net.TCPConn)
		}
		if l.fromClient {
			frame, err := p.frame(l)
			check(t, err)
			_, _ = p.conns[l.conn].Write(frame) // the broker may have closed a refused connection; otherwise the answer will be missing
		} else if got, err := p.next(l); err != nil {
			t.Fatalf("%s:%d: %v\nwant %s\nother frames: %v", file, i+1, err, l, p.arrived)
		} else if got != l {
			t.Fatalf("%s:%d:\n got %s\nwant %s", file, i+1, got, l)
		}
	}
	for id, conn := range p.conns {
		_ = conn.CloseWrite() // fails if the broker has closed first
		for p.read(id) == nil {
		}
	}
	for _, lines := range p.arrived {
		for _, l := range lines {
			t.Errorf("%s lacks %s", file, l)
		}
	}
}

// next returns the broker's next frame in the lane of l.
func (p *player) next(l line) (line, error) {
	lane := l.lane()
	for len(p.arrived[lane]) == 0 {
		if err := p.read(l.conn); err != nil {
			return line{}, err
		}
	}
	got := p.arrived[lane][0]
	p.arrived[lane] = p.arrived[lane][1:]
	return got, nil
}

func (p *player) read(conn int) error {
	if err := p.conns[conn].SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	frame, err := readFrame(p.conns[conn])
	if err != nil {
		return err
	}
	for _, l := range p.lines(conn, false, frame) {
		p.arrived[l.lane()] = append(p.arrived[l.lane()], l)
	}
	return nil
}
