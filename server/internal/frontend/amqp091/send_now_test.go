package amqp091_test

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// lazyConn reads at most once while another goroutine holds its lock.
type lazyConn struct {
	*net.TCPConn
	sync.Mutex
}

func (c *lazyConn) Read(buf []byte) (int, error) {
	n, err := c.TCPConn.Read(buf)
	c.Lock()
	defer c.Unlock()
	return n, err
}

// connectLazily connects over a socket with small buffers.
func (s *server) connectLazily(t testing.TB) (*peer, *lazyConn) {
	t.Helper()
	mine, theirs := socketPair(t)
	lazy := &lazyConn{TCPConn: mine.(*net.TCPConn)}
	lazy.SetReadBuffer(8 << 10)
	theirs.(*net.TCPConn).SetWriteBuffer(8 << 10)
	p := s.speak(t, lazy, theirs)
	p.handshake()
	p.openChannel(1)
	return p, lazy
}

func TestDeliveriesStayInOrderWhoeverSendsThem(t *testing.T) {
	if testing.Short() {
		t.Skip("sends megabytes; skipped with -short")
	}
	t.Parallel()
	const messages = 600
	s := newOwnServer(t)
	consumer, lazy := s.connectLazily(t)
	consumer.declare(1, "q")
	consumer.call(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c", NoAck: true}, &amqp.BasicConsumeOk{ConsumerTag: "c"})
	publisher, _ := s.connectLazily(t)
	publisher.call(1, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
	body := func(i int) string { return fmt.Sprint(i, strings.Repeat(" x", i%700)) }
	tag := 0
	for _, stands := range []bool{false, true} { // the socket accepts whole writes at first, then partial ones; the rest is sent later
		if stands {
			lazy.Lock()
		}
		for i := range messages {
			publisher.publish(1, "", "q", body(i))
			publisher.method("basic.ack", 1)
		}
		if stands {
			lazy.Unlock()
		}
		for i := range messages {
			tag++
			if got, want := consumer.delivery(1), fmt.Sprintf("c:%d:%s", tag, body(i)); got != want {
				t.Fatalf("message %d of %d is %.20q, want %.20q", i, messages, got, want)
			}
		}
	}
}
