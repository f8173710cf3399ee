package mqtt

import (
	"slices"
	"unsafe"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The buffers of a connection count towards its virtual host's client memory. They are counted after they have grown, and the broker
// closes a connection that grows far above the limit. Only a large packet is checked first.

const (
	// countStep is the step in which buffers are counted. Smaller ones are part of the connection's own estimate.
	countStep = 4 << 10

	// Estimates in bytes.
	aliasBytes    = maxTopic + 24
	inFlightBytes = 100
	deliveryBytes = int(unsafe.Sizeof(queue.Delivery{}))
	answerBytes   = int(unsafe.Sizeof(answer{}))
)

// recount updates the count of a buffer.
func (c *conn) recount(counted *int32, bytes int) {
	if was := int(*counted); bytes&^(countStep-1) != was && c.Client != nil {
		c.Client.Memory.Recount(&was, bytes&^(countStep-1))
		*counted = int32(was)
	}
}

// countInput counts the reader's buffers after it has flushed its input. handled says whether that had a complete packet.
func (c *conn) countInput(handled bool) error {
	in := &c.in
	if handled && in.reserved > 0 {
		c.Client.Memory.Release(int(in.reserved))
		in.reserved = 0
	}
	if size, _ := mqtt.PacketSize(in.kept); size > frontend.LargeMessage && in.reserved == 0 {
		if err := c.reservePacket(size); err != nil {
			return err
		}
	}
	if c.inputBytes()&^(countStep-1) > int(in.counted) && !c.Client.Memory.HasSpare() {
		c.Client.FreeBatch()
	}
	c.recount(&in.counted, c.inputBytes())
	return nil
}

func (c *conn) inputBytes() int {
	return max(cap(c.in.kept)-int(c.in.reserved), 0) + cap(c.deferred) + c.Client.BatchMemory() +
		len(c.aliases)*aliasBytes + 2*cap(c.session.received)
}

// reservePacket reserves memory for a large packet.
func (c *conn) reservePacket(size int) error {
	bytes, err := c.ReserveMessage(size, func() error {
		c.in.kept = slices.Clone(c.in.kept) // it may be in the buffer of an earlier packet
		return nil
	})
	c.lastInput = c.server.broker.Now() // a wait does not count against the keep alive
	if refused := quotaError(err); refused != nil {
		return refused
	}
	if err == nil {
		c.in.reserved = int32(bytes)
	}
	return err
}

// recountLocked counts the outbox. The count falls only when the outbox has halved, so that a steady flow does not change it.
func (o *outbox) recountLocked(c *conn) {
	each := inFlightBytes
	if c.stored { // a packet identifier may become a key of client state
		each += int(state.KeyBytes(len(c.Facts().ClientID)))
	}
	bytes := cap(o.mu.frames) + cap(o.mu.deliveries)*deliveryBytes + cap(o.mu.answers)*answerBytes + o.mu.unfinished*each
	if c.named != nil {
		bytes += int(c.named.assigned.Load()) * aliasBytes
	}
	if counted := int(o.mu.counted); bytes >= counted+countStep || bytes < counted/2 {
		c.recount(&o.mu.counted, bytes)
	}
}

// recount counts what the writer holds besides [frontend.Output], before a write that may block for as long as the client likes.
func (w *writer) recount() {
	w.conn.recount(&w.counted, cap(w.frames)+cap(w.deliveries)*deliveryBytes+cap(w.properties)+8*cap(w.matched)+4*cap(w.ids))
}
