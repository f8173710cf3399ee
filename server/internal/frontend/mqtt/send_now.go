package mqtt

import (
	"math"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/socket"
)

// Who has a message or an answer for a connection that is sending nothing sends it itself, if that is a little and the socket takes it
// at once: to start the writer for it costs more than the message.

const (
	littleMessages = 8       // bound for how long a publisher works for others
	littleBytes    = 4 << 10 // of ready packets, and of each message
)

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
	if c.in.raw == nil || !o.littleLocked(!syncer) {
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
	if len(o.mu.frames) > littleBytes || len(o.mu.deliveries) > littleMessages || len(o.mu.retained) > 0 || o.mu.closed ||
		len(o.mu.deliveries) > 0 && !messages {
		return false
	}
	for i := range o.mu.deliveries {
		if o.mu.deliveries[i].Size > littleBytes {
			return false
		}
	}
	return true
}

// sendNow writes what the kernel takes of what is gathered. The rest goes first when the writer goes on.
func (w *writer) sendNow() {
	c := w.conn
	if w.taken = 0; w.needs <= c.server.broker.Synced() {
		_ = c.in.raw.Write(w.sendIt) // an error shows with the next ordinary write
		w.count(w.taken)
	}
	if n := w.taken; n < len(w.buf) {
		c.out.mu.Lock()
		c.out.mu.frames = slices.Concat(w.buf[n:], c.out.mu.frames)
		c.out.mu.Unlock()
	}
	w.written()
}

func (w *writer) send(fd uintptr) (done bool) {
	w.taken, _ = socket.Send(fd, w.buf)
	return true
}
