package mqtt

import (
	"math"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// A goroutine with a message or reply for a connection that is not writing sends it directly, if it is small and the
// socket accepts it without blocking. Starting the writer would cost more than sending the message.

// SendLater implements [broker.Sender].
func (c *conn) SendLater() {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	if c.out.hasOutputLocked() {
		c.out.writeLocked(c)
	}
}

// SendNow implements [broker.Sender].
func (c *conn) SendNow(syncer bool) {
	o := &c.out
	o.mu.Lock()
	if o.mu.writing || !o.hasOutputLocked() { // a running writer checks again before it exits
		o.mu.Unlock()
		return
	}
	if !c.NonBlocking() || !o.isSmallLocked(!syncer && !c.Client.Rights.AsksService()) {
		o.writeLocked(c)
		o.mu.Unlock()
		return
	}
	o.mu.writing = true
	w := c.borrowWriter()
	w.takeLocked()
	o.mu.Unlock()
	for i := range w.deliveries {
		if !w.View.InMemory(w.deliveries[i].LSN) { // the caller serves other clients too
			go w.flushAll()
			return
		}
	}
	w.encode(math.MaxInt) // properties may be long
	w.sendNow()
	switch {
	case w.Pending(): // in the TLS layer
		go func() {
			w.flush(w.Flush)
			w.run()
		}()
	case w.take():
		go w.flushAll()
	default:
		w.returnToPool()
	}
}

// hasOutputLocked reports whether any output is ready to send.
func (o *outbox) hasOutputLocked() bool {
	return len(o.mu.frames) > 0 || o.hasMessagesLocked()
}

// hasMessagesLocked reports whether there are messages that may be sent now.
func (o *outbox) hasMessagesLocked() bool {
	return !o.mu.stuck && !o.mu.closed && (len(o.mu.deliveries) > 0 || o.mu.backlog != nil)
}

// isSmallLocked reports whether the output is small enough to send directly. It may include deliveries only if messages is true.
func (o *outbox) isSmallLocked(messages bool) bool {
	if len(o.mu.frames) > frontend.SpliceFrom || len(o.mu.deliveries) > frontend.InlineItems || o.mu.backlog != nil || o.mu.closed ||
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

// sendNow writes as much of the buffer as the kernel accepts. The writer later sends the remainder first.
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
