package broker

import (
	"context"
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Relay is the state of the node that relays a client. Its methods take no lock, and stay true once they are.
type Relay interface {
	// Draining reports whether the node has begun to stop. The client winds down, and may ack and publish.
	Draining() bool
	// Interrupted reports whether the node has stopped, is lost or has cut the client off. The client has then not failed.
	Interrupted() bool
}

// lastConfirmsTimeout is how long the close of a drained client waits for its confirms.
const lastConfirmsTimeout = time.Second

func (c *Connection) draining() bool { return c.user.Relay != nil && c.user.Relay.Draining() }

// RelayInterrupted is [Relay.Interrupted], or false for a client of this node.
func (c *Connection) RelayInterrupted() bool {
	return c.user.Relay != nil && c.user.Relay.Interrupted()
}

// AwaitRelayedAcks waits for the jobs of the clients whose relay is draining, until ctx ends. It then stops their deliveries, and waits for
// the acks that are under way.
func (b *Broker) AwaitRelayedAcks(ctx context.Context) {
	w := newWindDown(ctx, b, true)
	w.awaitJobs(ctx)
	w.review(queue.WindDown{Stopped: true})
	b.awaitAcks(context.WithoutCancel(ctx), (*Connection).draining)
}

// AwaitLastConfirms waits until the publishes of a client whose relay has drained are confirmed. The client would otherwise send them
// again. For any other client it does nothing. The caller must hold no lock.
func (c *Connection) AwaitLastConfirms() {
	if !c.draining() || !c.RelayInterrupted() || c.awaitedConfirms {
		return
	}
	c.awaitedConfirms = true
	deadline := time.Now().Add(lastConfirmsTimeout)
	c.pollInTerm(func() bool { return !c.Confirms.outstanding() || time.Now().After(deadline) })
}

// pollInTerm waits until done returns true or the term ends.
func (c *Connection) pollInTerm(done func() bool) {
	const interval = 10 * time.Millisecond
	for !done() && !c.vhost.broker.term.Ended() {
		time.Sleep(interval)
	}
}
