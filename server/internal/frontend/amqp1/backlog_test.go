package amqp1_test

import (
	"testing"

	wire "github.com/millrace-mq/millrace/internal/amqp1"
	peer "github.com/millrace-mq/millrace/internal/amqp1test"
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
