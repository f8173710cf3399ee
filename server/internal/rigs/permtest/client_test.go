package permtest

import (
	"errors"
	"net"

	"github.com/millrace-mq/millrace/internal/dev/amqp091test"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
)

// socket is the part of a client that MQTT and AMQP 0-9-1 share. It runs no goroutine, and it records all traffic in a transcript. Once the
// broker has refused or disconnected the client, its methods do nothing, so a row needs no error handling.
type socket struct {
	*transcript
	tenant *tenant
	conn   net.Conn
	ended  bool
}

func (s *socket) write(data []byte) {
	if s.ended {
		return
	}
	s.sent = append(s.sent, data...)
	_, _ = s.conn.Write(data) // the next read reports a closed connection
}

// record notes the result of a read: the contents of a frame or packet, or the end of the connection.
func (s *socket) record(contents []byte, err error) {
	s.received = append(s.received, contents...)
	if errors.Is(err, mqtttest.ErrClosed) || errors.Is(err, amqp091test.ErrClosed) {
		s.end("disconnected")
	} else if err != nil {
		s.tenant.t.Fatalf("the broker has neither answered nor disconnected: %v; last received: %q", err, s.received[max(0, len(s.received)-200):])
	}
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
