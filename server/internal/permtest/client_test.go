package permtest

import (
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// socket is the part of a client that all protocols share. It runs no goroutine, and it records all traffic in a transcript. Once the
// broker has refused or disconnected the client, its methods do nothing, so a row needs no error handling.
type socket struct {
	*transcript
	tenant *tenant
	conn   net.Conn
	unread []byte
	ended  bool
}

func (s *socket) write(data []byte) {
	if s.ended {
		return
	}
	s.sent = append(s.sent, data...)
	_, _ = s.conn.Write(data) // the next read reports a closed connection
}

// next returns the next frame or packet, or nil after the end. size returns the length of the first whole one in a buffer, or 0.
func (s *socket) next(size func([]byte) (int, error)) []byte {
	t := s.tenant.t
	for !s.ended {
		n, err := size(s.unread)
		check(t, err)
		if n > 0 {
			whole := s.unread[:n]
			s.unread, s.received = s.unread[n:], append(s.received, whole...)
			return whole
		}
		_ = s.conn.SetReadDeadline(time.Now().Add(brokertest.Timeout))
		s.unread = slices.Grow(s.unread, 512)
		n, err = s.conn.Read(s.unread[len(s.unread):cap(s.unread)])
		s.unread = s.unread[:len(s.unread)+n]
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("the broker has neither answered nor disconnected; last received: %q", s.received[max(0, len(s.received)-200):])
		}
		if n == 0 && err != nil {
			s.end("disconnected")
		}
	}
	return nil
}

// end closes the connection after a refusal.
func (s *socket) end(why string) {
	s.refuse(why)
	s.hangUp()
}

func (s *socket) hangUp() {
	s.ended = true
	s.conn.Close()
}

// mustWork fails the test if the client, which is part of the fixture, was refused.
func (s *socket) mustWork() {
	s.tenant.t.Helper()
	if s.refusal != "" {
		s.tenant.t.Fatalf("a client of the fixture was refused: %s", s.refusal)
	}
}
