package protocoltest_test

import (
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func TestDefaultOutcomeSparesMessagesThatWereNeverSent(t *testing.T) { // A1-OUT-19
	f := setUp(t)
	f.publish(q, "1", "2", "3")
	c := f.connect()
	attach := peer.From(q)
	attach.Source.DefaultOutcome = wire.State{Code: wire.CodeAccepted}
	l := c.BeginWith(wire.Begin{IncomingWindow: 1, OutgoingWindow: 100}).Attach(attach)
	l.Credit(3)
	f.expect(l, "1")
	c.Cut()
	f.wantReady(q, 2)
	f.wantContents(q, "2", "3")
}

func TestSettledMessagesStayInTheirQueueWhileTheWindowIsClosed(t *testing.T) { // A1-LINK-07, A1-SESS-06
	f := setUp(t)
	f.publish(q, numbers(9)...)
	attach := peer.From(q)
	attach.SenderSettleMode = wire.Settled
	s := f.connect().BeginWith(wire.Begin{IncomingWindow: 2, OutgoingWindow: 100})
	l := s.Attach(attach)
	l.Credit(100)
	f.expect(l, "1", "2")
	s.Window = 3
	s.Flow(wire.Flow{})
	f.expect(l, "3", "4", "5")
	l.Detach(true)
	f.wantContents(q, "6", "7", "8", "9")
}
