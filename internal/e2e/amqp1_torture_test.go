package e2e_test

import (
	"math"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// runAMQP1 runs a torture of AMQP 1.0. Other brokers answer too differently.
func (c *torture) runAMQP1(t *testing.T, b *brokertest.Broker) {
	if b.External() {
		return
	}
	p, err := dialRaw(b)
	if err == nil {
		conn := amqp1test.New(t, p.nc)
		defer conn.Cut()
		err = conn.Try(func() {
			conn.Handshake(amqp1test.Options{})
			s, attach := conn.Begin(), amqp1test.From("")
			attach.Source.Dynamic = true
			receiver := s.Attach(attach)
			c.amqp1(s, s.Sender(receiver.Attached.Source.Address), receiver)
		})
	}
	if err != nil {
		t.Errorf("AMQP 1.0, %s: %v", c.name, err)
	}
}

// amqp1Tortures get a session with links to and from a temporary queue. Most of them leave without a close.
func amqp1Tortures() []torture {
	type (
		session = amqp1test.Session
		link    = amqp1test.Link
	)
	large := amqp1test.Data(strings.Repeat("x", 100<<10))
	return []torture{
		{name: "frame of 4 GiB", amqp1: func(s *session, _, _ *link) {
			s.Conn.Raw([]byte{255, 255, 255, 255, 2, 0, 0, 0})
			s.Conn.ExpectClose(amqp1.FramingError)
		}},
		{name: "nested descriptors", amqp1: func(s *session, _, _ *link) {
			s.Conn.Raw(amqp1test.RawFrame(0, make([]byte, 100<<10)...))
			s.Conn.ExpectClose(amqp1.DecodeError)
		}},
		{name: "half a message in a transaction", amqp1: func(s *session, sender, _ *link) {
			sender.SendIn(s.Coordinator().Declare(), large)
			transfer := sender.First()
			transfer.More = true
			s.Transfer(transfer, large)
			s.Sync()
		}},
		{name: "closed window and huge ranges", amqp1: func(s *session, sender, receiver *link) {
			sender.Publish(large, large)
			s.Window = 1
			receiver.Credit(math.MaxInt32)
			s.Settle(1, math.MaxInt32, amqp1.State{Code: amqp1.CodeReleased})
			receiver.Receive()
		}},
	}
}
