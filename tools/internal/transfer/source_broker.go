package transfer

import (
	"cmp"
	"context"
	"fmt"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/republish"
)

// brokerSource is the messages of a queue of a running broker, which stay there. A queue of Millrace is browsed. At other brokers the
// messages are fetched without acks and requeued at the end, which marks them as redelivered and may count as a delivery.
type brokerSource struct {
	address client.Address
	queue   string
	conn    *client.Conn
	in      incoming
	ready   int // messages in the queue at the start; later ones may be the copies
}

// fetchBatch is how many messages are requested at once.
const fetchBatch = 64

// String names the broker and the queue.
func (s *brokerSource) String() string { return s.address.String() + ", queue " + s.queue }

// open connects. Unless forced, it refuses a queue that the copy may harm. AMQP does not tell whether a queue has a delivery limit.
func (s *brokerSource) open(ctx context.Context, force bool) (err error) {
	if s.conn, err = client.Dial(ctx, s.address, client.Config{Product: product, Name: product}); err != nil {
		return err
	}
	s.conn.AcceptFrames(client.MaxReceivedHeader)
	s.in = incoming{conn: s.conn}
	if err = s.count(); err == nil && s.ready > 0 && !s.conn.Transfers() && !force {
		err = fmt.Errorf("%s: this broker cannot show its %s without delivering them, and a quorum queue drops messages at its delivery limit; "+
			"use --force if the queue has no delivery limit, or its messages are well below it", s, units.Count(s.ready, "message"))
	}
	if err != nil {
		s.conn.HangUp()
	}
	return err
}

func (s *brokerSource) count() error {
	s.conn.SetTimeout(client.CallTimeout)
	m, err := s.conn.Call(client.FirstChannel, &amqp.QueueDeclare{Queue: s.queue, Passive: true}, amqp.QueueDeclareOkID)
	if err != nil {
		return fmt.Errorf("queue %s: %w", s.queue, err)
	}
	s.ready = int(m.(*amqp.QueueDeclareOk).MessageCount)
	return nil
}

// each can be called only once, after open.
func (s *brokerSource) each(ctx context.Context, fn func(*archive.Message) error) (err error) {
	pass := func(got *forward.Message) error {
		m := archived(got, s.address.VHost, s.queue)
		if got.Redelivered && s.conn.Bridges() { // it is not scheduled, whatever its headers say
			m.Released = m.Queues
		}
		if m.Exchange == "" {
			m.Flags = segment.FlagMoved // it may have been, and then its key does not name the queue
		}
		if header, err := amqp.ParseHeader(m.Header); err == nil {
			if table, _ := header.Headers(); sections.In(table).Marked {
				m.Flags |= segment.FlagAMQP1
			}
		}
		return fn(m)
	}
	if s.conn.Transfers() {
		err = s.browse(pass)
	} else {
		err = s.fetchAll(pass)
	}
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return s.conn.Close()
}

// browse reads copies of the messages, until the broker ends the consumer.
func (s *brokerSource) browse(fn func(*forward.Message) error) error {
	out := amqp.AppendMethod(nil, client.FirstChannel, &amqp.BasicQos{PrefetchCount: 2 * fetchBatch})
	out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicConsume{
		Queue: s.queue, ConsumerTag: s.queue, NoWait: true, Arguments: amqp.Table{"x-browse": true, amqp.TransferArgument: true},
	})
	s.conn.SetTimeout(client.CallTimeout)
	if err := s.conn.Write(out); err != nil {
		return err
	}
	for s.in.ended == 0 {
		s.conn.SetTimeout(client.CallTimeout)
		m := new(forward.Message)
		got, err := s.in.next(m)
		if got && m.Tag%fetchBatch == 0 {
			err = s.conn.Send(client.FirstChannel, &amqp.BasicAck{DeliveryTag: m.Tag, Multiple: true}) // only makes room for more
		}
		if err != nil {
			return fmt.Errorf("queue %s: %w", s.queue, err)
		}
		if !got {
			continue
		}
		if err := fn(m); err != nil {
			return err
		}
	}
	return s.count() // fails if the consumer has ended because the queue was deleted
}

// fetchAll takes the messages and requeues them. Where brokers make a difference, a nack is not a failed delivery, but the end of the
// connection is.
func (s *brokerSource) fetchAll(fn func(*forward.Message) error) (err error) {
	for left, empty := s.ready, false; left > 0 && !empty && err == nil; left -= fetchBatch {
		empty, err = s.fetch(min(left, fetchBatch), fn)
	}
	if s.ready == 0 {
		return nil
	}
	s.conn.SetTimeout(client.CallTimeout)
	requeued := s.conn.Send(client.FirstChannel, &amqp.BasicNack{Multiple: true, Requeue: true})
	if err != nil && requeued == nil {
		_ = s.conn.Close() // so that the broker has handled the nack; err is the one to report
	}
	return cmp.Or(err, requeued)
}

// fetch asks for n messages, and takes the answers. empty says that the queue had fewer.
func (s *brokerSource) fetch(n int, fn func(*forward.Message) error) (empty bool, err error) {
	var out []byte
	for range n {
		out = amqp.AppendMethod(out, client.FirstChannel, &amqp.BasicGet{Queue: []byte(s.queue)})
	}
	s.conn.SetTimeout(client.CallTimeout)
	if err := s.conn.Write(out); err != nil {
		return false, err
	}
	for answers := 0; answers < n; answers++ {
		s.conn.SetTimeout(client.CallTimeout)
		m := new(forward.Message)
		got, err := s.in.next(m)
		if err != nil {
			return false, fmt.Errorf("queue %s: %w", s.queue, err)
		}
		if !got {
			empty = true
			continue
		}
		if err := fn(m); err != nil {
			return false, err
		}
	}
	return empty, nil
}

func (s *brokerSource) declaration(string) (archive.Declaration, bool) {
	return archive.Declaration{}, false
}

func (s *brokerSource) unbound() []republish.Unbound { return nil }

func (s *brokerSource) finish() error { return nil }
