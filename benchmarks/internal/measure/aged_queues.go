package measure

import (
	"context"
	"fmt"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	idleQueues = 100
	workBatch  = 48 // 19% of the traffic
	idleBatch  = 10 // 1%, since only the first client broadcasts

	// These shares of the live data are in the idle queues, counted once, and in the backlog of the last client's work queue.
	idlePercent    = 2
	backlogPercent = 2
)

// queueLoad is one client's work queue, and its broadcasts to idle queues.
type queueLoad struct {
	address          client.Address
	publisher        *client.Publisher
	worker           *consumer // nil until the backlog has built up
	work, broadcasts series
	idle             []string
	backlog, limit   uint64 // messages in the work queue, and in each idle queue
	acked            uint64
	body             []byte
}

// dialAMQP returns a connection that ends with ctx.
func dialAMQP(ctx context.Context, address client.Address) (*client.Conn, error) {
	c, err := client.Dial(ctx, address, client.Config{Product: "millrace bench"})
	if err == nil {
		context.AfterFunc(ctx, c.HangUp)
	}
	return c, err
}

func (r *agedRun) openQueues(ctx context.Context, number int) (*queueLoad, error) {
	l := &queueLoad{
		address: asGuest(r.broker.amqp), limit: r.messages(idlePercent),
		work:       series{name: fmt.Sprint("work-", number), id: uint64(agedStreamCount + number)},
		broadcasts: series{name: "an idle queue", id: agedStreamCount + agedClients},
	}
	if number == agedClients-1 {
		l.backlog = r.messages(backlogPercent)
	}
	c, err := dialAMQP(ctx, l.address)
	if err == nil {
		_, err = c.Ask(&amqp.QueueDeclare{Queue: l.work.name, Durable: true}, amqp.QueueDeclareOkID)
	}
	for i := 0; number == 0 && i < idleQueues && err == nil; i++ {
		l.idle = append(l.idle, fmt.Sprint("idle-", i))
		_, err = c.Ask(&amqp.QueueDeclare{Queue: l.idle[i], Durable: true, Arguments: amqp.Table{"x-max-length": int64(l.limit)}}, amqp.QueueDeclareOkID)
		if err == nil {
			_, err = c.Ask(&amqp.QueueBind{Queue: l.idle[i], Exchange: "amq.fanout"}, amqp.QueueBindOkID)
		}
	}
	if err == nil {
		l.publisher, err = client.NewPublisher(c, client.PublisherConfig{})
	}
	return l, err
}

func (l *queueLoad) publish(ctx context.Context) (messages int, err error) {
	ctx, cancel := context.WithTimeout(ctx, agedTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, l.publisher.HangUp)() // a blocked broker does not read
	header := amqp.AppendHeader(nil, agedBodySize, &amqp.Properties{DeliveryMode: amqp.Persistent})
	send := func(s *series, keys amqp.Keys, count int) {
		for end := messages + count; messages < end && err == nil; messages++ {
			l.body = s.appendBody(l.body[:0], s.sent)
			s.sent++
			_, err = l.publisher.Publish(ctx, client.Publishing{Keys: keys, Header: header, Body: l.body})
		}
	}
	send(&l.work, amqp.MakeKeys("", l.work.name), workBatch)
	if l.idle != nil {
		send(&l.broadcasts, amqp.MakeKeys("amq.fanout", ""), idleBatch)
	}
	if err != nil {
		return 0, err
	}
	return messages, l.publisher.Wait(ctx)
}

func (l *queueLoad) read(ctx context.Context) (err error) {
	if l.work.sent <= l.backlog {
		return nil
	}
	if l.worker == nil {
		if l.worker, err = consume(ctx, l.address, l.work.name, 2*workBatch, nil); err != nil {
			return err
		}
		context.AfterFunc(ctx, l.worker.HangUp)
	}
	from := l.acked
	l.acked = l.work.sent - l.backlog
	return l.worker.expect(&l.work, from, l.acked)
}

// audit reads the work queue and one idle queue. Of the others, which hold the same records, it checks the length and the oldest message.
func (l *queueLoad) audit(ctx context.Context, t *tally) error {
	dropped := l.broadcasts.sent - min(l.broadcasts.sent, l.limit)
	kept := l.broadcasts.sent - dropped
	t.acked, t.dropped, t.kept = t.acked+l.acked, t.dropped+dropped, t.kept+kept+l.work.sent-l.acked
	l.backlog = 0
	if err := l.read(ctx); err != nil {
		return err
	}
	c, err := dialAMQP(ctx, l.address)
	if err != nil {
		return err
	}
	end := l.broadcasts.sent
	for _, queue := range l.idle {
		if err := expectLength(c, queue, kept); err != nil {
			return err
		}
		reader, err := consume(ctx, l.address, queue, workBatch, nil)
		if err != nil {
			return err
		}
		err = reader.expect(&l.broadcasts, dropped, end)
		reader.HangUp()
		if err != nil {
			return err
		}
		end = dropped + 1
	}
	return nil
}

// expect receives, checks and acks a range of messages. Each body fits in one frame.
func (c *consumer) expect(s *series, next, end uint64) error {
	for next < end {
		c.SetTimeout(agedTimeout)
		f, ok, err := c.Next()
		switch {
		case err != nil:
		case !ok:
			err = c.Fill()
		case f.Type == amqp.FrameBody:
			c.tag++
			if err = s.check(f.Payload, next); err == nil {
				err = c.ackEvery(workBatch)
			}
			next++
		default:
			err = client.CloseOf(f)
		}
		if err != nil {
			return fmt.Errorf("consume from %s: %w", s.name, err)
		}
	}
	return nil
}
