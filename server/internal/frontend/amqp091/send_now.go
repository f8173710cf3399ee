package amqp091

import "runtime/debug"

// To wake a goroutine for each message costs more than the message. So who has a delivery or a confirm for a connection that is
// sending nothing sends it itself, if that is a little and the socket takes it at once. All else is the writing goroutine's.

// littleItems bounds what is sent so, and for how long a publisher works for others.
const littleItems = 8

// SendLater implements [broker.Sender].
func (c *conn) SendLater() { signal(c.out.wake) }

// SendNow implements [broker.Sender].
func (c *conn) SendNow(syncer bool) {
	if !c.writer.sendLittle(!syncer) {
		c.SendLater()
	}
}

// sendLittle sends what the outbox holds. It returns false if something is left to the writing goroutine.
func (w *writer) sendLittle(deliveries bool) bool {
	if w.socket == nil || !w.turn.TryLock() {
		return false
	}
	defer w.turn.Unlock()
	if w.failed != nil || len(w.buf) > 0 || !w.conn.out.takeLittle(&w.out, deliveries) {
		return false
	}
	if len(w.out.items) == 0 {
		return true
	}
	before := debug.SetPanicOnFault(true) // see encode
	w.little = true
	w.encodeAll()
	w.little = false
	debug.SetPanicOnFault(before)
	w.view.Release()
	n := w.socket.writeNow(w.buf)
	w.count(int64(n))
	w.buf = w.buf[:copy(w.buf, w.buf[n:])]
	if len(w.buf) == 0 && w.messages > 0 {
		w.resume = w.conn.client.SentSome(w.messages, w.bytes)
		w.messages, w.bytes = 0, 0
	}
	return len(w.buf) == 0 && !w.resume && w.kept == 0
}

// finish does what sendLittle has left to do.
func (w *writer) finish() {
	if len(w.buf) > 0 {
		w.write()
	}
	if w.resume {
		w.resume = false
		w.conn.client.Resume()
	}
	w.reportKept()
}
