package e2e_test

import (
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// A completed transfer survives kill -9 with the types of its headers, and an accepted one is gone after a restart.
func TestSmokeAMQP010(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	attach := func(b *brokertest.Broker) *amqp010test.Session {
		c, err := amqp010test.Dial(b.Address(t), amqp010test.Options{})
		check(t, err)
		t.Cleanup(c.Abort)
		s, err := c.Attach("smoke")
		check(t, err)
		return s
	}
	id := amqp010.UUID{1, 2, 3}

	b := brokertest.Start(t, t.TempDir())
	s := attach(b)
	m := amqp010test.Persistent("", "q", "hello").WithHeaders(map[string]any{"id": id})
	check(t, errors.Join(s.Run(&amqp010.QueueDeclare{Queue: "q", Durable: true}), s.Publish(m)))
	b.Kill()

	b = brokertest.Start(t, b.Dir)
	s = attach(b)
	got, err := s.Fetch("q", 10)
	if err != nil || len(got) != 1 {
		t.Fatalf("%d messages, %v; want 1", len(got), err)
	}
	if headers := got[0].Header.Message.ApplicationHeaders.Decode(); string(got[0].Body) != "hello" || headers["id"] != id {
		t.Errorf("received %q with the headers %v", got[0].Body, headers)
	}
	check(t, errors.Join(s.Accept(got[0].ID), s.Conn.Close()))
	b.Restart(t).Connect(t).WantReady("q", 0)
}
