//go:build linux && !portable

package amqp091_test

import (
	"net"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestWhoAsksNeedNotWaitForAnAcknowledgement(t *testing.T) {
	s := newOwnServer(t)
	p := s.dialTCP(t)
	p.handshake()
	p.openChannel(1)
	if err := p.Socket.(*net.TCPConn).SetNoDelay(false); err != nil { // like Node.js clients
		t.Fatal(err)
	}
	const questions = 100
	start := time.Now()
	for range questions {
		ask := encode(1, &amqp.AccessRequest{})
		p.raw(ask[:5])
		p.raw(ask[5:]) // Nagle's algorithm delays this until the first part is acknowledged
		p.expect(1, &amqp.AccessRequestOk{Ticket: 1})
	}
	if took := time.Since(start); took > questions*20*time.Millisecond {
		t.Errorf("%d questions took %v", questions, took)
	}
}
