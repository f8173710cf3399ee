package broker

import (
	"context"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// PartingTimeout is how long a [Parter] stores publishes after its close. An idle client that does not answer delays a handover by as much.
const PartingTimeout = 250 * time.Millisecond

// Parter is a [Sink] whose client may publish without confirms, and so never repeats what it sent before it noticed a close. A handover
// closes such a client while its messages can still be stored. The methods must not block.
type Parter interface {
	// Part asks the connection to send its close, and to store publishes until the client answers, or for PartingTimeout.
	Part()
	// MustPart reports whether the client is of that kind, and may still publish.
	MustPart() bool
}

// MayPart reports whether a handover or a relay's stop is about to close the connection, while its publishes are still stored.
func (c *Connection) MayPart() bool {
	b := c.vhost.broker
	return c.windsDown() && !b.handover.closed.Load() && !b.term.Ended()
}

// partWithPublishers closes the clients that publish without confirms, and waits for their last messages.
func (b *Broker) partWithPublishers(ctx context.Context) {
	var parting []Parter
	for vh := range b.hosts {
		for _, c := range vh.openConnections() {
			if p, ok := c.sink.(Parter); ok && p.MustPart() {
				p.Part()
				parting = append(parting, p)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*PartingTimeout) // a busy reader begins late
	defer cancel()
	for !b.term.Ended() && slices.ContainsFunc(parting, Parter.MustPart) {
		if !chans.Sleep(ctx, ackInterval) {
			return
		}
	}
}
