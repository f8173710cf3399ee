package load

import (
	"context"
	"fmt"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// pipelined is how many declarations are under way at the same time while a workload is made ready.
const pipelined = 64

// declare makes a workload's exchange, queues and bindings anew.
func declare(ctx context.Context, a client.Address, w *Workload) error {
	if w.keepsQueues() {
		return w.Kept.declare(ctx, a, *w)
	}
	if w.Recording != nil {
		return declareRecording(ctx, a, w)
	}
	c, err := dial(ctx, a, 1)
	if err != nil {
		return err
	}
	defer c.HangUp()
	if err := remove(c, w); err != nil {
		return err
	}
	queues := w.Queues + w.IdleQueues
	err = callEach(c, queues, amqp.QueueDeclareOkID, func(i int) amqp.Method { return declaration(w, w.nameOf(i)) })
	if err != nil || w.Exchange == ExchangeDefault {
		return closeAfter(c, err)
	}
	exchange := &amqp.ExchangeDeclare{Exchange: w.exchangeName(), Type: string(w.Exchange), Durable: true, AutoDelete: w.isolated || w.Instances > 0}
	if _, err := call(c, exchange, amqp.ExchangeDeclareOkID); err != nil {
		return err
	}
	bindings := append(w.bindings(), w.idleBindings()...)
	err = callEach(c, len(bindings), amqp.QueueBindOkID, func(i int) amqp.Method {
		b := bindings[i]
		return &amqp.QueueBind{Queue: w.queueName(b.queue), Exchange: w.exchangeName(), RoutingKey: b.key, Arguments: b.arguments}
	})
	return closeAfter(c, err)
}

func closeAfter(c *client.Conn, err error) error {
	if err != nil {
		return err
	}
	return c.Close()
}

func declaration(w *Workload, name string) amqp.Method {
	arguments := w.Arguments
	if w.app.ttl > 0 && name == w.queueName(1) {
		arguments = amqp.Table{"x-message-ttl": int32(w.app.ttl.Milliseconds()), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": w.queueName(0)}
	}
	return &amqp.QueueDeclare{Queue: name, Durable: true, Arguments: w.withExpiry(name, arguments)}
}

// ready is how many messages are in each queue.
func ready(c *client.Conn, w *Workload) (counts []uint64, err error) {
	for i := range w.Queues {
		answer, err := call(c, &amqp.QueueDeclare{Queue: w.queueName(i), Passive: true}, amqp.QueueDeclareOkID)
		if err != nil {
			return nil, fmt.Errorf("queue %s: %w", w.queueName(i), err)
		}
		counts = append(counts, uint64(answer.(*amqp.QueueDeclareOk).MessageCount))
	}
	return counts, nil
}

func sum(counts []uint64) (all uint64) {
	for _, n := range counts {
		all += n
	}
	return all
}

// countReady tells how many messages are in each queue, all of which must be there.
func countReady(ctx context.Context, a client.Address, w *Workload) ([]uint64, error) {
	c, err := dial(ctx, a, 1)
	if err != nil {
		return nil, err
	}
	defer c.HangUp()
	counts, err := ready(c, w)
	return counts, closeAfter(c, err)
}

// undeclare removes what declare made. left is how many messages were still in the queues.
func undeclare(ctx context.Context, a client.Address, w *Workload) (left uint64, err error) {
	c, err := dial(ctx, a, 1)
	if err != nil {
		return 0, err
	}
	defer c.HangUp()
	counts, err := ready(c, w)
	if err != nil {
		return 0, fmt.Errorf("after the run: %w", err)
	}
	for queue := range counts {
		if w.playsStream(queue) {
			counts[queue] = 0
		}
	}
	if w.keepsQueues() && sum(counts) == 0 {
		w.Kept.workload, w.Kept.address = w, a
		return 0, c.Close()
	}
	return sum(counts), closeAfter(c, remove(c, w))
}

// remove deletes queues and exchange; deleting what is not there is no error (RabbitMQ's extension).
func remove(c *client.Conn, w *Workload) error {
	err := callEach(c, w.Queues+w.IdleQueues, amqp.QueueDeleteOkID, func(i int) amqp.Method {
		return &amqp.QueueDelete{Queue: w.nameOf(i)}
	})
	if err == nil && w.Recording != nil {
		return removeRecordedExchanges(c, w.Recording)
	}
	if err != nil || w.Exchange == ExchangeDefault {
		return err
	}
	_, err = call(c, &amqp.ExchangeDelete{Exchange: w.exchangeName()}, amqp.ExchangeDeleteOkID)
	return err
}
