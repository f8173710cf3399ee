package load

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	// requeueTime is how long a broker gets to requeue the messages of a consumer that it has removed.
	requeueTime = 200 * time.Millisecond
	// leaveTime is how long it gets to notice that the run's consumers have disconnected.
	leaveTime = 2 * time.Second
	// endOfQueue is the pause in deliveries that ends the reading of a queue.
	endOfQueue = time.Second
)

// remains is what a queue holds after the run. The zero value means that the queue was not read.
type remains struct {
	queued   *ledger   // nil: nothing
	complete bool      // the queue holds no other message
	readers  []remains // replaces the other fields if each consumer has a queue of its own, as in MQTT
}

// of returns the remains for one of a queue's consumers.
func (r remains) of(reader int) remains {
	if r.readers == nil {
		return r
	}
	return r.readers[reader]
}

// inspection looks for missing messages in the queues, after the run's connections have ended. It removes none from a queue.
type inspection struct {
	*Measurement
	deadline time.Time // for consumers to leave
	err      error     // once it is set, no more queues are read
}

// inspect returns the remains of a queue.
func (in *inspection) inspect(ctx context.Context, queue int) (found remains) {
	if in.Workload.mqtt {
		return in.readSessions(ctx, queue)
	}
	if in.deadline.IsZero() {
		chans.Sleep(ctx, requeueTime)
		in.deadline = time.Now().Add(leaveTime)
	}
	if in.err != nil {
		return found
	}
	err := in.manage(ctx, func(a client.Address) (err error) {
		if in.Workload.Stream {
			found, err = in.readStream(ctx, queue)
			return err
		}
		c, err := dial(ctx, a, 1)
		if err != nil {
			return err
		}
		defer c.HangUp()
		found, err = in.read(ctx, c, queue)
		return err
	})
	if queueIsGone(err) {
		return remains{complete: true}
	}
	in.err = err
	return found
}

func (in *inspection) read(ctx context.Context, conn *client.Conn, number int) (remains, error) {
	w := &in.Workload
	queue, stream := w.queueName(number), w.keepsConsumed() || w.playsStream(number)
	state, err := queueState(conn, queue)
	for held := err == nil && state.ConsumerCount > 0; held && err == nil; {
		held = state.ConsumerCount > 0 && time.Now().Before(in.deadline)
		chans.Sleep(ctx, requeueTime)
		state, err = queueState(conn, queue)
	}
	if err != nil {
		return remains{}, err
	}
	// Messages cannot be seen while another consumer holds them, or while they wait for a retry.
	found := remains{queued: newLedger(w), complete: stream || state.ConsumerCount == 0 && !w.delays()}
	count := uint64(state.MessageCount)
	if count == 0 && !stream {
		return found, nil
	}
	if err := in.browse(conn, queue, stream, count, found.queued); err != nil {
		return remains{}, fmt.Errorf("read queue %s: %w", queue, err)
	}
	found.complete = found.complete && found.queued.messages >= count
	return found, nil
}

// browse enters a queue's messages into a ledger, and closes the connection, which requeues them. A stream is read to its end,
// since its count may lag.
func (in *inspection) browse(conn *client.Conn, queue string, stream bool, count uint64, into *ledger) error {
	l, tally := newLink091(conn), newTally(1, in.clock)
	c := &consumer{queue: queue, ackEvery: math.MaxInt, progress: newProgress(), ledger: into, tally: tally, got: tally.consumer(0)}
	c.mark = in.Workload.mark()
	var w Workload
	if stream || count <= math.MaxUint16 { // RabbitMQ's quorum queues take "no limit" to mean 2,000
		w.Prefetch = math.MaxUint16
	}
	if stream {
		c.arguments, c.ackAfterRead = amqp.Table{"x-stream-offset": "first"}, true
	}
	err := l.adopt([]end{c}, &w)
	for err == nil {
		if _, err = l.handleInput(); err != nil || !stream && into.messages >= count {
			break
		}
		conn.SetReadTimeout(endOfQueue)
		err = conn.Fill()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = nil
	}
	return closeAfter(conn, err)
}

// newReader returns a consumer that only fills a new ledger.
func (in *inspection) newReader(queue int) *consumer {
	w, tally := &in.Workload, newTally(queue+1, in.clock)
	return &consumer{
		queue: w.queueName(queue), number: queue, autoAck: w.AutoAck, ackEvery: 1, mark: w.mark(),
		progress: newProgress(), ledger: newLedger(w), tally: tally, got: tally.consumer(queue),
	}
}

func queueState(c *client.Conn, queue string) (*amqp.QueueDeclareOk, error) {
	answer, err := call(c, &amqp.QueueDeclare{Queue: queue, Passive: true}, amqp.QueueDeclareOkID)
	if err != nil {
		return nil, fmt.Errorf("queue %s: %w", queue, err)
	}
	return answer.(*amqp.QueueDeclareOk), nil
}

// queuesEmpty reports whether the broker has nothing more to deliver. A surplus consumer belongs to a broken connection that
// the broker has not noticed yet, and may hold messages.
func (m *Measurement) queuesEmpty(ctx context.Context) bool {
	w := &m.Workload
	if w.keepsConsumed() || w.mqtt { // no count shows what their consumers still lack
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	if m.findNode(ctx, attemptTime) != nil {
		return false
	}
	c, err := dial(ctx, m.nodes[m.node], 1)
	if err != nil {
		return false
	}
	defer c.HangUp()
	empty := true
	for queue := 0; empty && queue < w.Queues; queue++ {
		if w.playsStream(queue) {
			continue
		}
		state, err := queueState(c, w.queueName(queue))
		empty = err == nil && state.MessageCount == 0 && (w.Mode == ModeConsume || int(state.ConsumerCount) <= m.consumersOf(queue))
	}
	return c.Close() == nil && empty
}

// consumersOf returns the number of a queue's consumers, in all instances.
func (m *Measurement) consumersOf(queue int) int {
	if w := &m.Workload; w.Instances > 0 {
		return w.consumersOn(queue)
	}
	return len(m.byQueue[queue])
}

// keepsConsumed reports whether the queues are streams.
func (w *Workload) keepsConsumed() bool { return w.Arguments["x-queue-type"] == "stream" }
