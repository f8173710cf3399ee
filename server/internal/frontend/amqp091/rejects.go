package amqp091

import (
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// When a pika consumer stops, the library rejects its prefetch and only then sends basic.cancel. Taken in that order, each message would
// count as failed, and a few restarts of a worker would use up its delivery limit. So pika's rejects wait for its next frame, and a cancel
// goes first: see [queue.Consumer.CancelByClient].
const (
	pikaProduct = "Pika Python Client Library"
	// cancelWait is how long a reject waits for the next frame. pika sends these frames one by one, without a pause.
	cancelWait = 10 * time.Millisecond
	// maxWaitingRejects is the largest prefetch count.
	maxWaitingRejects = 1 << 16
)

// waitingRejects holds the latest frames of a connection, if they are rejects that requeue.
type waitingRejects struct {
	channel *channel // nil if none wait
	tags    []queue.Tag
	timer   *time.Timer
}

// reject handles basic.reject.
func (ch *channel) reject(m *amqp.BasicReject) {
	c, w := ch.conn, &ch.conn.rejects
	if !m.Requeue || !c.features.rejectsFirst || len(ch.consumers) == 0 || ch.Prefetch.Load() == 1 || len(w.tags) == maxWaitingRejects {
		w.stage()
		ch.Settle(uint32(m.ID()), queue.Tag(m.DeliveryTag), false, outcome(m.Requeue, queue.Failed))
		return
	}
	w.channel, w.tags = ch, append(w.tags, queue.Tag(m.DeliveryTag))
	if w.timer == nil {
		w.timer = time.AfterFunc(cancelWait, func() { c.Request(c.flush) })
	}
	w.timer.Reset(cancelWait)
}

// before is called for each frame while rejects wait.
func (w *waitingRejects) before(f amqp.Frame) error {
	if ch := w.channel; f.Type == amqp.FrameMethod && f.Channel == ch.Number {
		switch m, _ := amqp.DecodeMethod(f.Payload); m := m.(type) {
		case *amqp.BasicReject:
			return nil
		case *amqp.BasicCancel:
			if err := ch.conn.flushStaged(); err != nil {
				return err
			}
			ch.cancelConsumer(m.ConsumerTag)
		}
	}
	w.stage()
	return nil
}

// stage passes the waiting rejects to the next flush.
func (w *waitingRejects) stage() {
	if w.channel == nil {
		return
	}
	w.timer.Stop()
	for _, tag := range w.tags {
		w.channel.Settle(uint32(amqp.BasicRejectID), tag, false, queue.Failed)
	}
	w.channel, w.tags = nil, nil
}
