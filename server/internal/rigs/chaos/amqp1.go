//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// An AMQP 1.0 client asks for heartbeats, and gives its connection up after as much silence as one of AMQP 0-9-1.
const (
	idleTimeout = 2 * time.Second
	maxSilence  = 3 * idleTimeout
)

// impatientConn fails a read if the broker is silent for too long.
type impatientConn struct {
	net.Conn
	silence time.Duration
}

func (c *impatientConn) Read(p []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(c.silence))
	n, err := c.Conn.Read(p)
	c.silence = maxSilence // the login has begun
	return n, err
}

// unreachable stands for a test. The client never calls it, because all its work runs inside Try.
type unreachable struct{}

func (unreachable) Helper()                           {}
func (unreachable) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// client1 is an AMQP 1.0 connection with one session.
type client1 struct {
	*amqp1test.Session
	ctx context.Context
}

// overAMQP1 returns a session that logs in and runs work. A failed wait ends work as it would end a test.
func (l *load) overAMQP1(work func(c client1, via *node, count uint32)) session {
	return func(ctx context.Context, conn net.Conn, via *node, count uint32) error {
		c := amqp1test.New(unreachable{}, &impatientConn{conn, loginTimeout})
		defer c.Cut()
		c.Timeout = time.Hour // a broker that sends heartbeats may take its time
		err := c.Try(func() {
			open := amqp1.Open{IdleTimeOut: uint32(idleTimeout.Milliseconds())}
			c.Handshake(amqp1test.Options{User: user, Password: password, VHost: l.vhost, KeepAlive: true, Open: open})
			work(client1{c.Begin(), ctx}, via, count)
		})
		if refusal, ok := errors.AsType[*amqp1.Error](err); ok && refusal.Condition == amqp1.NotFound {
			l.reportGone(fmt.Sprintf("a queue (%v)", err))
		}
		if err == nil && c.Closed != nil && c.Closed.Error != nil {
			return c.Closed.Error
		}
		return err
	}
}

// tick waits for a tick, handles what has arrived, and reports whether the links are still usable.
func (c client1) tick(links ...*amqp1test.Link) bool {
	usable := sleep(c.ctx, tick) && c.Conn.Poll() && c.Conn.Closed == nil && c.Ended == nil
	for _, link := range links {
		usable, link.Flows = usable && link.Detached == nil, nil
	}
	return usable
}

func encode1(s sending, to string) []byte {
	m := amqp1test.Message{Header: &amqp1.Header{Durable: true}, Properties: map[int]any{amqp1.To: to}, Data: string(s.body())}
	if s.number%2 == 0 {
		m.Header.TTL = amqp1.Some(uint32(longTTL.Milliseconds()))
	}
	return m.Encode()
}

// publisher1 sends a flow to a queue, unsettled.
func (l *load) publisher1(f *flow, queue string) session {
	return l.overAMQP1(func(c client1, via *node, count uint32) {
		address := amqp1test.Queue(queue)
		link, pending := c.Sender(address), map[uint32]sending{}
		collect := func() {
			for id, s := range pending {
				if d := c.Answered(id); d != nil {
					delete(pending, id)
					if d.State.Code == amqp1.CodeAccepted {
						l.confirm(s)
					}
				}
			}
		}
		defer collect() // the last outcomes before a failure are the most likely to be wrong
		for c.tick(link) {
			collect()
			for n := l.burst(); n > 0 && len(pending) < window && !f.full(); n-- {
				s := f.send(via, count)
				pending[link.Send(encode1(s, address))] = s
			}
		}
	})
}

// transactor1 is like transactor, on an anonymous link.
func (l *load) transactor1(left, right *flow) session {
	return l.overAMQP1(func(c client1, via *node, count uint32) {
		link, coordinator := c.Sender(""), c.Coordinator()
		for c.tick(link, coordinator) {
			if left.full() || right.full() {
				continue
			}
			txn, commit := coordinator.Declare(), rand.N(10) > 0
			var messages []sending
			for range l.burst() {
				messages = append(messages, left.send(via, count), right.send(via, count))
			}
			for _, s := range messages {
				if !commit {
					s.ledger.rollBack(s)
				}
				// A commit would store the transaction's other messages, so a refusal ends the connection instead.
				if link.Outcome(link.SendIn(txn, encode1(s, amqp1test.Queue(s.flow)))).Code != amqp1.CodeAccepted {
					return
				}
			}
			if coordinator.Discharge(txn, !commit).Code != amqp1.CodeAccepted {
				return
			}
			if commit {
				l.confirm(messages...)
			}
		}
	})
}

// consumer1 reads a queue, and accepts its deliveries once a tick. If transacted, it does so in transactions, and rolls some back.
func (l *load) consumer1(queue string, transacted bool) session {
	return l.overAMQP1(func(c client1, _ *node, _ uint32) {
		link := c.Receiver(amqp1test.Queue(queue))
		defer l.record1(link) // no delivery escapes the checks
		var coordinator *amqp1test.Link
		if transacted {
			coordinator = c.Coordinator()
		}
		for link.Credit(500); c.tick(link); link.Credit(500) {
			if len(link.Deliveries) == 0 {
				continue
			}
			first, last := link.Deliveries[0].ID, link.Deliveries[len(link.Deliveries)-1].ID
			messages, outcome := l.record1(link), amqp1.State{Code: amqp1.CodeAccepted}
			if transacted {
				outcome.TxnID = coordinator.Declare()
			}
			c.Settle(first, last, outcome)
			if commit := rand.N(10) > 0; transacted && coordinator.Discharge(outcome.TxnID, !commit).Code == amqp1.CodeAccepted && commit {
				l.consume(messages)
			}
		}
	})
}

// record1 moves a link's deliveries to the ledgers.
func (l *load) record1(link *amqp1test.Link) (messages []message) {
	for _, d := range link.Deliveries {
		m, err := parseMessage([]byte(d.Body()))
		l.check(err)
		if err == nil {
			l.deliver(m, !d.Header.FirstAcquirer)
			messages = append(messages, m)
		}
	}
	link.Deliveries = nil
	return messages
}
