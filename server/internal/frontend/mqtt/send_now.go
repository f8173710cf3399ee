package mqtt

import (
	"math"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Who has a message or an answer for a connection that is sending nothing sends it itself, if that is a little and the socket takes it
// at once: to start the writer for it costs more than the message.

// SendLater implements [broker.Sender].
func (c *conn) SendLater() {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	if c.out.waitsLocked() {
		c.out.writeLocked(c)
	}
}

// SendNow implements [broker.Sender].
func (c *conn) SendNow(syncer bool) {
	o := &c.out
	o.mu.Lock()
	if o.mu.writing || !o.waitsLocked() { // a writer looks again before it ends
		o.mu.Unlock()
		return
	}
	if !c.Direct() || !o.littleLocked(!syncer) {
		o.writeLocked(c)
		o.mu.Unlock()
		return
	}
	o.mu.writing = true
	w := c.borrowWriter()
	w.takeLocked()
	o.mu.Unlock()
	w.encode(math.MaxInt) // properties may be long
	w.sendNow()
	if w.take() {
		go w.goOn()
	} else {
		w.giveBack()
	}
}

// waitsLocked reports whether there is something that can be sent.
func (o *outbox) waitsLocked() bool {
	return len(o.mu.frames) > 0 || !o.mu.stuck && !o.mu.closed && len(o.mu.deliveries)+len(o.mu.retained) > 0
}

// littleLocked reports whether what there is can be sent in passing; messages only if so said.
func (o *outbox) littleLocked(messages bool) bool {
	if len(o.mu.frames) > frontend.SpliceFrom || len(o.mu.deliveries) > frontend.InlineItems || len(o.mu.retained) > 0 || o.mu.closed ||
		len(o.mu.deliveries) > 0 && !messages {
		return false
	}
	for i := range o.mu.deliveries {
		if o.mu.deliveries[i].Size > frontend.SpliceFrom {
			return false
		}
	}
	return true
}

// sendNow writes what the kernel takes of what is gathered. The rest goes first when the writer goes on.
func (w *writer) sendNow() {
	c := w.conn
	if w.needs <= c.server.broker.Synced() {
		c.server.sent.bytes.Add(uint64(w.TryWrite()))
	}
	if len(w.Buf) > 0 {
		c.out.mu.Lock()
		c.out.mu.frames = slices.Concat(w.Buf, c.out.mu.frames)
		c.out.mu.Unlock()
	}
	w.Finish()
	w.settle()
}
