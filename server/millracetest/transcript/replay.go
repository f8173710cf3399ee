package transcript

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"
)

// readTimeout limits the wait for a frame from the broker.
const readTimeout = time.Minute

// A player acts as the client of a transcript.
type player struct {
	protocol Protocol
	conns    map[int]*net.TCPConn
	arrived  map[string][]Line // by lane; not yet compared
}

// Replay plays the transcript in file against an empty broker. It needs a new Protocol.
func Replay(t *testing.T, file string, protocol Protocol) {
	transcript, err := os.ReadFile(file)
	check(t, err)
	address := startBroker(t)
	p := player{protocol, map[int]*net.TCPConn{}, map[string][]Line{}}
	for i, text := range strings.Split(strings.TrimSpace(string(transcript)), "\n") {
		if strings.HasPrefix(text, "#") {
			continue
		}
		l, err := parseLine(text)
		check(t, err)
		if p.conns[l.Conn] == nil {
			conn, err := net.Dial("tcp", address)
			check(t, err)
			defer conn.Close()
			p.conns[l.Conn] = conn.(*net.TCPConn)
		}
		if l.FromClient {
			frame, err := protocol.Encode(l)
			check(t, err)
			_, _ = p.conns[l.Conn].Write(frame) // the broker may have closed a refused connection; otherwise the answer will be missing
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

// next returns the broker's next line in the lane of l.
func (p *player) next(l Line) (Line, error) {
	lane := p.lane(l)
	for len(p.arrived[lane]) == 0 {
		if err := p.read(l.Conn); err != nil {
			return Line{}, err
		}
	}
	got := p.arrived[lane][0]
	p.arrived[lane] = p.arrived[lane][1:]
	return got, nil
}

func (p *player) read(conn int) error {
	if err := p.conns[conn].SetReadDeadline(time.Now().Add(readTimeout)); err != nil {
		return err
	}
	frame, err := p.protocol.ReadFrame(p.conns[conn])
	if err != nil {
		return err
	}
	lines, err := p.protocol.Decode(conn, false, frame)
	for _, l := range lines {
		p.arrived[p.lane(l)] = append(p.arrived[p.lane(l)], l)
	}
	return err
}

func (p *player) lane(l Line) string {
	return fmt.Sprint(l.Conn, ".", l.Channel, p.protocol.Lane(l.Text))
}
