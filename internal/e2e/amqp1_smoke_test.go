package e2e_test

import (
	"bytes"
	"net"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// A committed message survives kill -9 byte for byte, and an accepted one is gone after a restart.
func TestSmokeAMQP1(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	begin := func(b *brokertest.Broker) *amqp1test.Session {
		socket, err := net.Dial("tcp", b.Address(t))
		check(t, err)
		return amqp1test.Connect(t, socket, amqp1test.Options{}).Begin()
	}
	bare := amqp1test.Message{Properties: map[int]any{amqp1.Subject: "greeting"}, Value: "hello"}.Encode()

	b := brokertest.Start(t, t.TempDir())
	s := begin(b)
	address := s.Conn.DeclareQueue("q", nil)
	coordinator := s.Coordinator()
	txn := coordinator.Declare()
	s.Sender(address).SendIn(txn, append((&amqp1.Header{Durable: true}).Append(nil), bare...))
	if outcome := coordinator.Discharge(txn, false); outcome.Code != amqp1.CodeAccepted {
		t.Fatalf("the commit is %v: %v", outcome.Code, outcome.Error)
	}
	b.Kill()

	b = brokertest.Start(t, b.Dir)
	s = begin(b)
	d := s.Receiver(address).Take()
	if !bytes.Equal(d.Bare(), bare) {
		t.Errorf("received %x, want %x", d.Bare(), bare)
	}
	d.Accept()
	s.Conn.Close()
	b.Restart(t).Connect(t).WantReady("q", 0)
}
