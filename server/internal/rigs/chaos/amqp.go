//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Queues that clients treat specially.
const (
	streamQueue  = "stream"
	backlogQueue = "backlog" // drained only now and then
	failingQueue = "failing" // its consumer rejects some messages until they are parked
	scratchQueue = "scratch" // not durable, so its clients declare it on each connection
)

// longTTL outlasts any wait in a queue, and is shorter than a clock jump.
const longTTL = 6 * time.Hour

// durableQueues are declared only once, so a lost declaration is noticed. With a single active consumer, a client that reconnects gets
// nothing until its former connection has returned its messages. That makes the order of first deliveries exact.
var durableQueues = map[string]amqp.Table{
	"classic":      {"x-single-active-consumer": true},
	"quorum":       {"x-single-active-consumer": true, "x-queue-type": "quorum", "x-delivery-limit": 1_000_000},
	"tx-left":      {"x-single-active-consumer": true},
	"tx-right":     {"x-single-active-consumer": true, "x-queue-type": "quorum", "x-delivery-limit": 1_000_000},
	"held-left":    {"x-single-active-consumer": true},
	"held-right":   {"x-single-active-consumer": true, "x-queue-type": "quorum", "x-delivery-limit": 1_000_000},
	"amqp1":        {"x-single-active-consumer": true, "x-queue-type": "quorum", "x-delivery-limit": 1_000_000},
	"tx1-left":     {"x-single-active-consumer": true},
	"tx1-right":    {"x-single-active-consumer": true},
	"expiring":     {"x-message-ttl": 200, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead-letters"},
	"dead-letters": {"x-single-active-consumer": true},
	failingQueue:   {"x-single-active-consumer": true, "x-retry-delays": "100ms,1s"},
	backlogQueue:   {"x-single-active-consumer": true, "x-message-ttl": longTTL.Milliseconds()},
	streamQueue:    {"x-queue-type": "stream", "x-max-length-bytes": 8 << 20, "x-stream-max-segment-size-bytes": 128 << 10},

	localShovel:              nil,
	remoteShovel:             {"x-queue-type": "quorum"},
	localShovel + shovelled:  {"x-single-active-consumer": true},
	remoteShovel + shovelled: {"x-single-active-consumer": true},
}

// openChannel logs in and opens a channel. Closing conn ends the library's goroutines.
func (l *load) openChannel(conn net.Conn, queue string) (*amqp.Channel, error) {
	timeout := time.AfterFunc(loginTimeout, func() { conn.Close() })
	defer timeout.Stop()
	c, err := amqp.Open(conn, amqp.Config{
		SASL:  []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: password}},
		Vhost: l.vhost, Locale: "en_US", Heartbeat: 2 * time.Second,
	})
	if err != nil {
		return nil, err
	}
	ch, err := c.Channel()
	if err == nil && queue == scratchQueue {
		_, err = ch.QueueDeclare(queue, false, false, false, false, amqp.Table{"x-single-active-consumer": true, "x-max-length": maxAhead})
	}
	return ch, err
}

// declareQueues declares the durable queues through a node.
func (l *load) declareQueues(via *node) error {
	conn, err := net.DialTimeout("tcp", via.AMQP, loginTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := l.openChannel(conn, "")
	if err != nil {
		return err
	}
	for name, arguments := range durableQueues {
		if _, err := ch.QueueDeclare(name, true, false, false, false, arguments); err != nil {
			return fmt.Errorf("declare queue %s: %w", name, err)
		}
	}
	_, err = ch.QueueDeclare(canaryQueue, true, false, false, false, amqp.Table{"x-max-length": 1})
	return err
}

func publishing(s sending) amqp.Publishing {
	p := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: s.body()}
	if s.ledger.lossy || s.ledger.name == transientFlow {
		p.DeliveryMode = amqp.Transient
	}
	if s.number%2 == 0 {
		p.Expiration = fmt.Sprint(longTTL.Milliseconds())
	}
	return p
}

// publisher sends a flow to a queue, with confirms.
func (l *load) publisher(f *flow, queue string) session {
	type unconfirmed struct {
		sending
		*amqp.DeferredConfirmation
	}
	return func(ctx context.Context, conn net.Conn, via *node, count uint32) error {
		ch, err := l.openChannel(conn, queue)
		if err != nil {
			return err
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		var pending []unconfirmed
		defer func() { // the last confirms before a failure are the most likely to be wrong
			for _, u := range pending {
				if u.Acked() {
					l.confirm(u.sending)
				}
			}
		}()
		for ticks := time.Tick(tick); ; {
			var answered <-chan struct{}
			if len(pending) > 0 {
				answered = pending[0].Done()
			}
			select {
			case err := <-closed:
				return fmt.Errorf("closed: %v", err)
			case <-answered:
				if pending[0].Acked() {
					l.confirm(pending[0].sending)
				}
				pending = pending[1:]
			case <-ticks:
				for n := l.burst(); n > 0 && len(pending) < window && !f.full(); n-- {
					s := f.send(via, count)
					confirmation, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", queue, false, false, publishing(s))
					if err != nil {
						return err
					}
					pending = append(pending, unconfirmed{s, confirmation})
				}
			}
		}
	}
}

// transactor sends two flows to the queues of their names, in transactions. It rolls some back.
func (l *load) transactor(left, right *flow) session {
	return func(ctx context.Context, conn net.Conn, via *node, count uint32) error {
		ch, err := l.openChannel(conn, "")
		if err != nil {
			return err
		}
		if err := ch.Tx(); err != nil {
			return err
		}
		for sleep(ctx, tick) {
			if left.full() || right.full() {
				continue
			}
			// Both flows take their numbers before anything can fail, so the numbers stay equal.
			var messages []sending
			for range l.burst() {
				messages = append(messages, left.send(via, count), right.send(via, count))
			}
			commit, end := rand.N(10) > 0, ch.TxCommit
			if !commit {
				end = ch.TxRollback
			}
			for _, s := range messages {
				if !commit {
					s.ledger.rollBack(s)
				}
				if err := ch.PublishWithContext(ctx, "", s.flow, false, false, publishing(s)); err != nil {
					return err
				}
			}
			if err := end(); err != nil {
				return err
			}
			if commit {
				l.confirm(messages...)
			}
		}
		return ctx.Err()
	}
}

// consumer reads a queue. It acknowledges once a tick, so most faults meet unacknowledged messages.
func (l *load) consumer(queue string) session {
	var stream streamLedger
	return func(ctx context.Context, conn net.Conn, _ *node, _ uint32) error {
		ch, err := l.openChannel(conn, queue)
		if err != nil {
			return err
		}
		wanted := func() bool { return queue != backlogQueue || l.drain.Load() }
		for !wanted() {
			if !sleep(ctx, tick) || ch.IsClosed() {
				return amqp.ErrClosed
			}
		}
		var arguments amqp.Table
		if queue == streamQueue {
			arguments = amqp.Table{"x-stream-offset": stream.resumeAt()}
		}
		if err := ch.Qos(500, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(queue, "", false, false, false, false, arguments)
		if refusal := new(amqp.Error); errors.As(err, &refusal) && refusal.Code == amqp.NotFound && queue != scratchQueue {
			l.reportGone(fmt.Sprintf("queue %s (%v)", queue, err))
		}
		if err != nil {
			return err
		}
		// The loop ends only when the library has passed on all that it has read, so no delivery escapes the checks.
		var unacked uint64
		for ticks := time.Tick(tick); ; {
			select {
			case d, ok := <-deliveries:
				if !ok {
					return amqp.ErrClosed
				}
				l.check(l.record(d, queue, &stream))
				if m, _ := parseMessage(d.Body); !m.isPoison() { // record has reported a bad body
					unacked = d.DeliveryTag
				} else if d.Reject(false) != nil {
					conn.Close()
				}
			case <-ticks:
				if unacked != 0 && ch.Ack(unacked, true) != nil || !wanted() {
					conn.Close()
				}
				unacked = 0
			}
		}
	}
}

// record enters an AMQP delivery in the ledgers.
func (l *load) record(d amqp.Delivery, queue string, stream *streamLedger) error {
	m, err := parseMessage(d.Body)
	if err != nil {
		return err
	}
	if queue != streamQueue {
		l.deliver(m, d.Redelivered)
		return nil
	}
	offset, ok := d.Headers["x-stream-offset"].(int64)
	if !ok {
		return fmt.Errorf("%v has no stream offset", m)
	}
	isNew, err := stream.deliver(offset, m)
	if isNew {
		l.deliver(m, false)
	}
	return err
}

// heldTransaction is a transaction of transactional messages whose decision has not been confirmed yet.
type heldTransaction struct {
	id       string
	messages []sending // of the two flows in turn
	commit   bool      // set only after all messages are confirmed
	repeated bool      // the decision may have arrived before
}

// holder sends two flows to the queues of their names as transactional messages. It decides a tick after their confirms, so most faults
// meet an open transaction, which it decides on its next connection. It rolls some back.
func (l *load) holder(left, right *flow) session {
	var open *heldTransaction
	return func(ctx context.Context, conn net.Conn, via *node, count uint32) error {
		ch, err := l.openChannel(conn, "")
		if err != nil {
			return err
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		for sleep(ctx, tick) {
			if open != nil {
				err := open.decide(ctx, ch, closed)
				if err != nil && !errors.Is(err, errOutcomeForgotten) {
					return err
				}
				if open.commit {
					l.confirm(open.messages...)
				}
				if open = nil; err != nil {
					return err
				}
			}
			n := l.burst()
			if n == 0 || left.full() || right.full() {
				continue
			}
			open = new(heldTransaction)
			for range n {
				open.messages = append(open.messages, left.send(via, count), right.send(via, count))
			}
			open.id = fmt.Sprint(left.name, "-", open.messages[0].number)
			err := open.hold(ctx, ch)
			if open.commit = err == nil && rand.N(10) > 0; !open.commit {
				for _, s := range open.messages {
					s.ledger.rollBack(s)
				}
			}
			if err != nil {
				return err
			}
		}
		return ctx.Err()
	}
}

// hold publishes the messages and waits for their confirms.
func (t *heldTransaction) hold(ctx context.Context, ch *amqp.Channel) error {
	var confirmations []*amqp.DeferredConfirmation
	for _, s := range t.messages {
		p := publishing(s)
		p.Headers = amqp.Table{"x-transaction-id": t.id}
		c, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", s.flow, false, false, p)
		if err != nil {
			return err
		}
		confirmations = append(confirmations, c)
	}
	for _, c := range confirmations {
		if !c.Wait() {
			return fmt.Errorf("a message of transaction %s was not confirmed", t.id)
		}
	}
	return nil
}

// errOutcomeForgotten is the refusal of a repeated commit. The broker forgets an outcome after a day, which a clock jump can bring. If it
// has lost the transaction instead, the ledgers will miss its messages.
var errOutcomeForgotten = errors.New("the broker no longer knows the transaction")

// decide publishes the decision and waits for its confirm. closed receives the error that closes ch.
func (t *heldTransaction) decide(ctx context.Context, ch *amqp.Channel, closed <-chan *amqp.Error) error {
	key, repeated := "rollback", t.repeated
	if t.repeated = true; t.commit {
		key = "commit"
	}
	c, err := ch.PublishWithDeferredConfirmWithContext(ctx, "amq.transaction", key, false, false, amqp.Publishing{
		Headers: amqp.Table{"x-transaction-id": t.id},
	})
	if err != nil || c.Wait() {
		return err
	}
	select {
	case why := <-closed:
		if why != nil && why.Code == amqp.NotFound && repeated {
			return errOutcomeForgotten
		}
	default:
	}
	return fmt.Errorf("the %s of transaction %s was not confirmed", key, t.id)
}
