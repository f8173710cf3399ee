package qpid

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/wal"
)

const timeout = 30 * time.Second

func TestQpidClients(t *testing.T) {
	if *toRecord != "" {
		for scenario := range strings.SplitSeq(*toRecord, ",") {
			t.Run("record "+scenario, func(t *testing.T) { record(t, scenario) })
		}
	}
	files, err := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("there are no transcripts:", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			replay(t, file)
		})
	}
}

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
	conns   map[int]*playedConn
	arrived map[string][]line // by lane; not yet compared
}

type playedConn struct {
	*net.TCPConn
	fromClient, fromBroker *stream
}

func replay(t *testing.T, file string) {
	transcript, err := os.ReadFile(file)
	check(t, err)
	address := startBroker(t)
	p := player{translator{}, map[int]*playedConn{}, map[string][]line{}}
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
			p.conns[l.conn] = &playedConn{conn.(*net.TCPConn), newStream(nil), newStream(conn)}
		}
		if l.fromClient {
			check(t, p.send(l))
		} else if got, err := p.next(l); err != nil {
			t.Fatalf("%s:%d: %v\nwant %s\nother lines: %v", file, i+1, err, l, p.arrived)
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

// send sends a client's line, and lets the translator count its command.
func (p *player) send(l line) error {
	conn := p.conns[l.conn]
	conn.fromClient.from = strings.NewReader(l.sent)
	a, raw, err := conn.fromClient.next()
	if err == nil {
		_, _ = conn.Write(raw) // if the broker has closed the connection too early, an answer will be missing
		_, err = p.lines(l.conn, true, a, raw)
	}
	return err
}

// next returns the broker's next line in the lane of l.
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

func (p *player) read(id int) error {
	conn := p.conns[id]
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	a, raw, err := conn.fromBroker.next()
	if err != nil {
		return err
	}
	lines, err := p.lines(id, false, a, raw)
	for _, l := range lines {
		p.arrived[l.lane()] = append(p.arrived[l.lane()], l)
	}
	return err
}
