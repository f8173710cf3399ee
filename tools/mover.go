package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/republish"
)

// mover moves the messages of queues to queues of the same names at another broker. It consumes, publishes with confirms, and
// acks only what is confirmed: whenever it is stopped, each message is at one broker or the other, a few perhaps at both.
//
// One goroutine does it all. It publishes what has come, waits for the confirms of that, and acks it with one method; meanwhile
// the broker sends the next, as prefetch is twice a batch.
//
// Millrace takes back unacked messages as they were. A broker without its transfer extension counts a delivery, so a mover takes
// nothing from it that is not likely to move: see check.
type mover struct {
	vhostMove
	follow bool // goes on when all queues are empty
	force  bool // does not check the destination

	sender *republish.Sender
	conn   *client.Conn // on which messages come
	asks   *client.Conn // of the same broker, on which it is asked what is left
	in     incoming
	// consumed are the queues with a consumer, unless they have been deleted since.
	consumed []*amqp.QueueDeclareOk
	cancels  int // basic.cancel methods sent
	batch    []unacked
	moved    int64

	largest      int  // body sent so far, in bytes
	impersonates bool // a message with another user's id has been sent
}

// unacked is a message that was sent to the new broker and is not acked at the old one.
type unacked struct{ delivery, publish uint64 }

const (
	batchSize = 500      // messages
	smallBody = 64 << 10 // bytes; brokers are expected to take a body of this size
	// idleAfter is how long nothing must come before a mover asks whether anything is left.
	idleAfter = 200 * time.Millisecond
)

// open connects to both brokers and checks them. It takes no message. close must follow, after an error too.
func (m *mover) open(ctx context.Context, to republish.Config) (err error) {
	if m.sender, err = republish.Open(ctx, to); err != nil {
		return err
	}
	config := client.Config{Product: product, Name: product + " move"}
	if m.asks, err = client.Dial(ctx, m.from, config); err != nil {
		return err
	}
	if m.conn, err = client.Dial(ctx, m.from, config); err != nil {
		return err
	}
	m.in = incoming{conn: m.conn, vhost: m.from.VHost}
	return m.check(ctx, config)
}

// close ends all connections, and returns the move's error if it has one.
func (m *mover) close(ctx context.Context, err error) error {
	for _, conn := range []*client.Conn{m.conn, m.asks} {
		if conn != nil {
			err = cmp.Or(err, conn.Close()) // the broker has then handled all acks; what has come since goes back to its queue
		}
	}
	if m.sender != nil {
		_, finished := m.sender.Finish(ctx)
		err = cmp.Or(err, finished)
	}
	return err
}

// run returns when all queues are empty or, if it follows them, when ctx ends. A batch in progress continues until work ends.
func (m *mover) run(ctx, work context.Context) error {
	err := m.moveAll(ctx, work)
	if err == nil {
		return nil
	}
	m.ackStored(work)
	if m.conn.Transfers() || errors.Is(err, context.Cause(ctx)) {
		return fmt.Errorf("%s: %w", m.from, err)
	}
	if !m.in.closed {
		m.requeue()
	}
	return fmt.Errorf("%s: %w; fix the cause before you retry: each attempt may count towards the delivery limit of quorum queues", m.from, err)
}

// ackStored acks the messages of a failed batch that the new broker has. Otherwise each attempt would send them again.
func (m *mover) ackStored(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastBatch)
	defer cancel()
	stored := m.sender.Stored(ctx)
	var out []byte
	n := int64(0)
	for _, u := range m.batch {
		if stored(u.publish) {
			out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicAck{DeliveryTag: u.delivery})
			n++
		}
	}
	m.conn.SetTimeout(client.CallTimeout)
	if m.conn.Write(out) == nil {
		m.moved += n
	}
}

// requeue gives back all unacked messages, as far as the connection still works. Where brokers make a difference, a nack is not a failed
// delivery, but the end of the connection is.
func (m *mover) requeue() {
	if m.cancel(func(*archive.Message, uint64) error { return nil }) == nil {
		_ = m.conn.Send(client.FirstChannel, &amqp.BasicNack{Multiple: true, Requeue: true})
	}
}

func (m *mover) moveAll(ctx, work context.Context) error {
	there, _, err := m.left(false)
	if err != nil {
		return err
	}
	if err := m.consume(there); err != nil {
		return err
	}
	for ctx.Err() == nil {
		m.conn.SetTimeout(idleAfter)
		message, tag, err := m.in.next(true)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded) && m.follow:
			continue
		case errors.Is(err, os.ErrDeadlineExceeded):
			var empty bool
			if empty, err = m.allEmpty(work); empty {
				return err
			}
		case message != nil:
			err = m.moveBatch(work, message, tag)
		}
		if err != nil {
			return err
		}
	}
	if !m.conn.Transfers() { // leave nothing for the broker to take back
		if err := m.drain(work); err != nil {
			return err
		}
	}
	if m.follow {
		return nil
	}
	return context.Cause(ctx)
}

// consume subscribes to queues. A refusal closes the channel and returns all its messages, so queues that may have an exclusive
// consumer come first.
func (m *mover) consume(queues []*amqp.QueueDeclareOk) error {
	slices.SortStableFunc(queues, func(a, b *amqp.QueueDeclareOk) int {
		return cmp.Compare(min(b.ConsumerCount, 1), min(a.ConsumerCount, 1))
	})
	var arguments amqp.Table
	if m.conn.Transfers() {
		arguments = amqp.Table{amqp.TransferArgument: true}
	}
	out := amqp.AppendMethod(nil, client.FirstChannel, &amqp.BasicQos{PrefetchCount: 2 * batchSize})
	for _, q := range queues {
		out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicConsume{Queue: q.Queue, ConsumerTag: q.Queue, NoWait: true, Arguments: arguments})
	}
	m.consumed = queues
	m.conn.SetTimeout(client.CallTimeout)
	return m.conn.Write(out)
}

// moveBatch moves a message, and those behind it that have come already.
func (m *mover) moveBatch(ctx context.Context, message *archive.Message, tag uint64) error {
	for message != nil {
		if m.untried(message) {
			if err := m.ackBatch(ctx); err != nil {
				return err
			}
		}
		if err := m.sender.Send(ctx, message); err != nil {
			return err
		}
		if m.batch = append(m.batch, unacked{tag, m.sender.Published()}); len(m.batch) == batchSize {
			break
		}
		var err error
		if message, tag, err = m.in.next(false); err != nil {
			return err
		}
	}
	return m.ackBatch(ctx)
}

// untried reports whether a message is the first with another user's id, or the largest so far. The new broker may close the channel
// for it, and then stores the messages before it without confirming them. Each attempt would send those again.
func (m *mover) untried(message *archive.Message) bool {
	untried := len(message.Body) > max(m.largest, smallBody)
	m.largest = max(m.largest, len(message.Body))
	if m.impersonates {
		return untried
	}
	header, err := amqp.ParseHeader(message.Header)
	m.impersonates = err == nil && header.Has(amqp.PropertyUserID) && string(header.UserID()) != m.to.User
	return untried || m.impersonates
}

// ackBatch waits for the confirms of the batch, and acks it.
func (m *mover) ackBatch(ctx context.Context) error {
	if len(m.batch) == 0 {
		return nil
	}
	if err := m.sender.Confirm(ctx); err != nil {
		return err
	}
	// The other broker has confirmed all up to here, so this one may forget them.
	last, n := m.batch[len(m.batch)-1].delivery, int64(len(m.batch))
	m.batch = m.batch[:0]
	m.conn.SetTimeout(client.CallTimeout)
	if err := m.conn.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: last, Multiple: true}); err != nil {
		return err
	}
	m.moved += n
	return nil
}

// allEmpty reports whether nothing is left. While there are consumers, a message may be on its way and in no queue's count: so
// they are cancelled before the count that decides.
func (m *mover) allEmpty(ctx context.Context) (bool, error) {
	if _, left, err := m.left(true); left > 0 || err != nil {
		return false, err
	}
	if err := m.drain(ctx); err != nil {
		return false, err
	}
	there, left, err := m.left(true)
	if left == 0 || err != nil {
		return true, err
	}
	return false, m.consume(there)
}

// drain cancels the consumers, and moves the messages that are on their way.
func (m *mover) drain(ctx context.Context) error {
	return m.cancel(func(message *archive.Message, tag uint64) error { return m.moveBatch(ctx, message, tag) })
}

// cancel ends the consumers, and passes on the messages that come until then.
func (m *mover) cancel(late func(*archive.Message, uint64) error) error {
	var out []byte
	for _, q := range m.consumed {
		out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicCancel{ConsumerTag: q.Queue})
	}
	m.cancels += len(m.consumed)
	m.consumed = nil
	m.conn.SetTimeout(client.CallTimeout)
	if err := m.conn.Write(out); err != nil {
		return err
	}
	for m.in.cancelled < m.cancels {
		message, tag, err := m.in.next(true)
		if err == nil && message != nil {
			err = late(message, tag)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// left returns which of the queues are there, and how many messages they can deliver together. It fails if a paused queue has some,
// and at the end of a move also if only messages that wait are left.
func (m *mover) left(atEnd bool) (there []*amqp.QueueDeclareOk, messages uint64, err error) {
	var arguments amqp.Table
	if m.asks.Transfers() {
		arguments = amqp.Table{amqp.TransferSourceArgument: true, amqp.TransferEndArgument: atEnd}
	}
	for _, queue := range m.queues {
		m.asks.SetTimeout(client.CallTimeout)
		answer, err := m.asks.Ask(&amqp.QueueDeclare{Queue: queue, Passive: true, Arguments: arguments}, amqp.QueueDeclareOkID)
		switch {
		case client.ClosedWith(err, amqp.NotFound): // deleted since the list was made
		case err != nil:
			return nil, 0, fmt.Errorf("queue %q: %w", queue, err)
		default:
			q := answer.(*amqp.QueueDeclareOk)
			there = append(there, q)
			messages += uint64(q.MessageCount)
		}
	}
	return there, messages, nil
}
