package forward

import (
	"context"
	"errors"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// A broker requeues the messages of a lost connection only when it notices the loss, which may take two heartbeat intervals. A link that
// consumes again before that gets the later messages first.

// rivalry says whether the source queue had other consumers when the link last began to consume.
type rivalry uint8

const (
	rivalsUnknown rivalry = iota // the link has not consumed yet, but may have in an earlier process
	noRivals
	someRivals // so there is no order to keep
)

// consumerTimeouts says how long a link waits for another consumer to leave. After that, the consumer is not its own old one.
var consumerTimeouts = [...]time.Duration{rivalsUnknown: time.Second, noRivals: time.Minute, someRivals: 0}

// AwaitOldConsumer waits until the link's previous consumer has left a queue. Call it before [Consume], on the same connection. It
// returns at once if the broker refuses to count the consumers.
func (m *Meter) AwaitOldConsumer(ctx context.Context, conn *client.Conn, queue string) error {
	conn.SetTimeout(client.CallTimeout)
	defer conn.SetTimeout(0)
	m.mu.Lock()
	deadline := time.Now().Add(consumerTimeouts[m.rivals])
	m.mu.Unlock()
	for pauses := (backoff{first: firstPause / 10, longest: time.Second / 2}); ; {
		answer, err := conn.Ask(&amqp.QueueDeclare{Queue: queue, Passive: true}, amqp.QueueDeclareOkID)
		if closed, ok := errors.AsType[*client.Closed](err); ok && closed.What == "channel" {
			return nil
		} else if err != nil {
			return err
		}
		rivals := noRivals
		if answer.(*amqp.QueueDeclareOk).ConsumerCount > 0 {
			rivals = someRivals
		}
		if rivals == noRivals || !time.Now().Before(deadline) {
			m.update(func(*Status) { m.rivals = rivals })
			return nil
		}
		if !pauses.wait(ctx) {
			return context.Cause(ctx)
		}
	}
}

// AwaitRequeue is for a source that cannot count consumers. It waits until delay has passed since the link last lost its source.
func (m *Meter) AwaitRequeue(ctx context.Context, delay time.Duration) error {
	m.mu.Lock()
	left := time.Until(m.sourceLost.Add(delay))
	m.mu.Unlock()
	if pause := (backoff{first: left, longest: left}); left > 0 && !pause.wait(ctx) {
		return context.Cause(ctx)
	}
	return nil
}
