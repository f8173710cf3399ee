package amqp091

import (
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func (ch *channel) basicQos(m *amqp.BasicQos) error {
	if m.PrefetchSize != 0 { // QOS-01
		return amqp.Errorf(amqp.NotImplemented, m.ID(), "prefetch_size!=0 (%d)", m.PrefetchSize)
	}
	ch.reply(&amqp.BasicQosOk{}) // before any deliveries that the new limit allows
	if m.Global {                // QOS-03
		ch.SetLimit(int(m.PrefetchCount))
	} else { // QOS-02: also clears a shared limit
		ch.Prefetch.Store(int32(m.PrefetchCount))
		ch.SetLimit(0)
	}
	return nil
}

func (ch *channel) basicConsume(m *amqp.BasicConsume) error {
	name, err := ch.queueName(m.ID(), m.Queue)
	if err != nil {
		return err
	}
	tag := m.ConsumerTag
	if tag == "" {
		tag = "amq.ctag-" + topology.RandomName() // CONS-01
	}
	if old := ch.consumers[tag]; old != nil && !ch.conn.Client.Ended(old) || ch.Replies.HasConsumer(tag) {
		return amqp.Errorf(amqp.NotAllowed, m.ID(), "attempt to reuse consumer tag '%s'", tag)
	}
	if name != broker.ReplyTo {
		if err := ch.conn.Client.Rights.MayConsume(name, ch.countConsumers); err != nil {
			return err
		}
	}
	if ch.consumers[tag] != nil {
		ch.conn.Out.SendCancels() // send the old consumer's cancel before its tag is reused
	}
	consumer := &queue.Consumer{
		Tag: tag, Session: ch.Session.Session, NoAck: m.NoAck, Exclusive: m.Exclusive,
		Limit: int(ch.Prefetch.Load()), Arguments: m.Arguments,
	}
	started := func() {
		ch.replyUnless(m.NoWait, &amqp.BasicConsumeOk{ConsumerTag: tag}) // before the first delivery (CONS-02)
	}
	if name == broker.ReplyTo {
		return ch.Replies.Consume(consumer, started)
	}
	ch.forgetConsumer(tag)
	if err := ch.conn.Reserve(&ch.reserved, consumerMemory(consumer)); err != nil {
		return err
	}
	if err := ch.conn.Client.Consume(name, consumer, started); err != nil {
		return err // closing the channel releases its memory
	}
	ch.consumers[tag] = consumer
	ch.pruneConsumers()
	return nil
}

// pruneConsumers prunes the consumers of deleted queues each time the number of consumers has doubled.
func (ch *channel) pruneConsumers() {
	const few = 16
	if len(ch.consumers) < max(ch.sweep, few) {
		return
	}
	for tag, consumer := range ch.consumers {
		if ch.conn.Client.Ended(consumer) {
			ch.forgetConsumer(tag)
		}
	}
	ch.sweep = 2 * len(ch.consumers)
}

// forgetConsumer removes the consumer with the given tag from the channel, if there is one.
func (ch *channel) forgetConsumer(tag string) {
	if consumer := ch.consumers[tag]; consumer != nil {
		delete(ch.consumers, tag)
		ch.conn.Unreserve(&ch.reserved, consumerMemory(consumer))
	}
}

// countConsumers counts the channel's consumers that have not ended.
func (ch *channel) countConsumers() int {
	n := 0
	for _, consumer := range ch.consumers {
		if !ch.conn.Client.Ended(consumer) {
			n++
		}
	}
	return n
}

func (ch *channel) cancelConsumer(tag string) {
	if consumer := ch.consumers[tag]; consumer != nil {
		ch.forgetConsumer(tag)
		ch.conn.Client.CancelConsumer(consumer)
	}
}

func (ch *channel) basicCancel(m *amqp.BasicCancel) error {
	if consumer := ch.consumers[m.ConsumerTag]; consumer != nil {
		ch.AwaitEarned(consumer)
	}
	ch.cancelConsumer(m.ConsumerTag)
	ch.Replies.Cancel(m.ConsumerTag)
	ch.replyUnless(m.NoWait, &amqp.BasicCancelOk{ConsumerTag: m.ConsumerTag}) // also for an unknown tag (CONS-06)
	return nil
}

func (ch *channel) basicGet(m *amqp.BasicGet) error {
	name, err := ch.queueName(m.ID(), string(m.Queue))
	if err != nil {
		return err
	}
	found, err := ch.conn.Client.Take(name, ch.Session, m.NoAck)
	if err != nil {
		return err
	}
	if !found {
		ch.reply(&amqp.BasicGetEmpty{})
	}
	return nil
}

func (ch *channel) basicRecover(id amqp.MethodID, requeue, answer bool) error {
	if !requeue { // ACK-06
		return amqp.Errorf(amqp.NotImplemented, id, "requeue=false")
	}
	ch.Recover(func() { ch.replyUnless(!answer, &amqp.BasicRecoverOk{}) })
	return nil
}
