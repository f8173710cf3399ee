package e2e_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// runAMQP010 runs a torture of AMQP 0-10, which other brokers do not speak.
func (c *torture) runAMQP010(t *testing.T, b *brokertest.Broker) {
	if b.External() {
		return
	}
	if err := c.playAMQP010(b); err != nil {
		t.Errorf("AMQP 0-10, %s: %v", c.name, err)
	}
}

func (c *torture) playAMQP010(b *brokertest.Broker) error {
	p, err := dialRaw(b)
	if err != nil {
		return err
	}
	conn, err := amqp010test.Connect(p.nc, amqp010test.Options{})
	if err != nil {
		return err
	}
	defer conn.Abort()
	s, err := conn.Attach("torture")
	if err != nil {
		return err
	}
	queue := rand.Text()
	if err := s.Run(&amqp010.QueueDeclare{Queue: queue, Exclusive: true, AutoDelete: true}); err != nil {
		return err
	}
	return c.amqp010(s, queue)
}

// breaksFraming010 returns a case that sends bytes and expects the connection to be closed for them.
func breaksFraming010(name string, input []byte) torture {
	return torture{name: name, amqp010: func(s *amqp010test.Session, _ string) error {
		if err := s.Conn.Write(input); err != nil {
			return err
		}
		closed, err := s.Conn.AwaitClose()
		if err == nil && closed.ReplyCode != amqp010.CloseFramingError {
			return closed
		}
		return err
	}}
}

func wantException010(err error, want amqp010.ErrorCode) error {
	if amqp010test.ErrorCode(err) != want {
		return fmt.Errorf("got %w, want the code %d", err, want)
	}
	return nil
}

// amqp010Tortures get a session on channel 0 with a temporary queue. All leave without a close.
func amqp010Tortures() []torture {
	type session = amqp010test.Session
	var f amqp010.Framer
	large := func(queue string) *amqp010test.Message {
		return amqp010test.Transient("", queue, strings.Repeat("x", 100<<10))
	}
	nested := amqp010.MapOf(nil)
	for range 1000 {
		nested = amqp010.MapOf(map[string]any{"": nested})
	}
	return []torture{
		breaksFraming010("frame shorter than its header", []byte{15, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0}),
		breaksFraming010("body without a transfer", f.AppendSegment(nil, amqp010.SegmentBody, amqp010.LastSegment, []byte("body"))),
		breaksFraming010("nested maps", f.Append(nil, &amqp010.QueueDeclare{Queue: "q", Arguments: nested})),
		breaksFraming010("backward range", f.Append(nil, &amqp010.SessionCompleted{Commands: amqp010.SequenceSet{{First: 2, Last: 1}}})),
		{name: "unknown command", amqp010: func(s *session, _ string) error {
			return wantException010(s.Run(&amqp010.Unknown{Unimplemented: 0x0901}), amqp010.NotImplemented)
		}},
		{name: "message too large", amqp010: func(s *session, queue string) error {
			return wantException010(s.Publish(amqp010test.Transient("", queue, strings.Repeat("x", 1<<20+1))), amqp010.ResourceLimitExceeded)
		}},
		{name: "half a message in a transaction", amqp010: func(s *session, queue string) error {
			return errors.Join(s.Run(&amqp010.TxSelect{}), s.Publish(large(queue)), s.Conn.Write(large(queue).Append(nil, f, false)[:80<<10]))
		}},
		{name: "huge ranges", amqp010: func(s *session, queue string) error {
			if err := errors.Join(s.Publish(large(queue), large(queue)), s.Subscribe(queue, "d", 1)); err != nil {
				return err
			}
			all := slices.Repeat(amqp010.SequenceSet{{First: 0, Last: math.MaxInt32}}, amqp010.MaxRanges)
			_, err := s.Receive()
			return errors.Join(err, s.Run(&amqp010.MessageAcquire{Transfers: all}, &amqp010.MessageRelease{Transfers: all},
				&amqp010.MessageAccept{Transfers: all}, &amqp010.MessageReject{Transfers: all}))
		}},
	}
}
