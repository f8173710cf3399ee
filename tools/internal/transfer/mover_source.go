package transfer

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// idleAfter is how long a mover waits for a message before it checks whether the queues are empty.
const idleAfter = 200 * time.Millisecond

// moveSource is the queues of the old broker, as a [forward.Source]. The tag of each consumer is the name of its queue.
type moveSource struct {
	*mover
	ctx    context.Context // ends when no more messages are to be taken
	closed atomic.Bool
	acked  atomic.Uint64 // the last tag

	// Owned by the caller of Receive.
	in       incoming
	consumed []*amqp.QueueDeclareOk // the queues with a consumer, unless they have been deleted since
	cancels  int                    // basic.cancel methods sent
	received uint64                 // the last tag
	resumed  uint64                 // the last tag before the present consumers
	empty    bool                   // no message is left
}

func (s *moveSource) open(context.Context) (forward.Source, error) {
	s.conn.SetTimeout(0) // acks are written at any time, until the move's context ends the connection
	there, _, err := s.remaining(false)
	if err != nil {
		return nil, err
	}
	return s, s.consume(there)
}

// Receive implements [forward.Source].
func (s *moveSource) Receive(m *forward.Message) error {
	for !s.closed.Load() {
		if got, err := s.step(m); err != nil {
			return err
		} else if got {
			s.received = m.Tag
			return nil
		}
	}
	return forward.ErrDone
}

// step reads a message, or advances the end of the move if none arrives. A message in flight is in no queue's count, so the consumers are
// cancelled before the final count.
func (s *moveSource) step(m *forward.Message) (got bool, err error) {
	stopping := s.ctx.Err() != nil
	mayEnd := !s.follow && s.acked.Load() == s.received // an unacked message may hold back others of its group
	switch {
	case stopping && s.conn.Transfers():
		return false, forward.ErrDone
	case s.in.cancelled < s.cancels:
		s.conn.SetReadTimeout(client.CallTimeout)
		return s.in.next(m)
	case stopping && s.consumed != nil: // leave nothing for the broker to take back
		return false, s.cancel()
	case stopping:
		return false, forward.ErrDone
	case s.consumed == nil && mayEnd:
		return false, s.finishOrResume()
	}
	s.conn.SetReadTimeout(idleAfter)
	if got, err = s.in.next(m); !errors.Is(err, os.ErrDeadlineExceeded) {
		return got, err
	}
	if !mayEnd {
		return false, nil
	}
	if _, left, err := s.remaining(true); left > 0 && len(s.refusals.heldTags()) == 0 || err != nil {
		return false, err
	}
	return false, s.cancel()
}

// finishOrResume makes the final count, and consumes again if messages are left.
func (s *moveSource) finishOrResume() error {
	there, left, err := s.remaining(true)
	if err != nil {
		return err
	}
	stuck := len(s.refusals.heldTags()) > 0 && s.received == s.resumed // a held message keeps back the rest of its group
	if s.empty = left == 0 || stuck; s.empty {
		return forward.ErrDone
	}
	s.resumed = s.received
	return s.consume(there)
}

// consume subscribes to queues. A refusal closes the channel and returns all its messages, so queues that may have an exclusive
// consumer come first.
func (s *moveSource) consume(queues []*amqp.QueueDeclareOk) error {
	slices.SortStableFunc(queues, func(a, b *amqp.QueueDeclareOk) int {
		return cmp.Compare(min(b.ConsumerCount, 1), min(a.ConsumerCount, 1))
	})
	var arguments amqp.Table
	if s.conn.Transfers() {
		arguments = amqp.Table{amqp.TransferArgument: true, amqp.TransferToArgument: s.to.String()}
	}
	out := amqp.AppendMethod(nil, client.FirstChannel, &amqp.BasicQos{PrefetchCount: 2 * batchSize})
	for _, q := range queues {
		out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicConsume{Queue: q.Queue, ConsumerTag: q.Queue, NoWait: true, Arguments: arguments})
	}
	s.consumed = queues
	return s.conn.Write(out)
}

// cancel ends the consumers. Messages still come until the broker has answered.
func (s *moveSource) cancel() error {
	var out []byte
	for _, q := range s.consumed {
		out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicCancel{ConsumerTag: q.Queue})
	}
	s.cancels += len(s.consumed)
	s.consumed = nil
	return s.conn.Write(out)
}

// Ack implements [forward.Source].
func (s *moveSource) Ack(tag uint64) error {
	defer s.acked.Store(tag)
	held := s.refusals.heldTags()
	if len(held) == 0 {
		return s.conn.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: tag, Multiple: true})
	}
	var out []byte
	for one := s.acked.Load() + 1; one <= tag; one++ {
		if _, isHeld := slices.BinarySearch(held, one); !isHeld {
			out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicAck{DeliveryTag: one})
		}
	}
	return s.conn.Write(out)
}

// Close implements [forward.Source]. The connection stays open for requeue, and Receive returns when its read does.
func (s *moveSource) Close() { s.closed.Store(true) }

// requeue gives back all unacked messages, as far as the connection still works. Where brokers make a difference, a nack is not a failed
// delivery, but the end of the connection is.
func (s *moveSource) requeue() {
	if s.in.closed {
		return
	}
	s.conn.SetTimeout(client.CallTimeout)
	err := s.cancel()
	for late := new(forward.Message); err == nil && s.in.cancelled < s.cancels; {
		_, err = s.in.next(late)
	}
	if err == nil {
		_ = s.conn.Send(client.FirstChannel, &amqp.BasicNack{Multiple: true, Requeue: true})
	}
}
