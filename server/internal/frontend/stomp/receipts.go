package stomp

import (
	"slices"
	"sync"

	wire "github.com/millrace-mq/millrace/internal/wire/stompwire"
)

// receipts holds the frames that wait for a sync: the receipts of SENDs, and the replies behind them. The reader adds to it, and the
// broker releases them.
type receipts struct {
	mu      sync.Mutex
	frames  []byte
	pending []pendingReceipt // oldest first
	stopped bool             // a message was refused, and a later receipt would seem to cover it
}

type pendingReceipt struct {
	seq  uint64 // the session's number of the message
	size int    // of its frames
}

func (r *receipts) memory() int {
	const perReceipt = 16
	r.mu.Lock()
	defer r.mu.Unlock()
	return cap(r.frames) + cap(r.pending)*perReceipt
}

func (r *receipts) waiting() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.pending) > 0
}

func (c *conn) appendReceipt(dst, id []byte) []byte {
	return append(wire.AppendHeader(append(dst, "RECEIPT\n"...), "receipt-id", id, c.escaped), "\n"+wire.End...)
}

// promise has a receipt sent when the last message is confirmed.
func (c *conn) promise(id []byte) {
	r := &c.receipts
	r.mu.Lock()
	defer r.mu.Unlock()
	before := len(r.frames)
	r.frames = c.appendReceipt(r.frames, id)
	r.pending = append(r.pending, pendingReceipt{c.session.Confirms.Numbered(), len(r.frames) - before})
}

// reply sends frames after the receipts that are waiting.
func (c *conn) reply(frames []byte) {
	r := &c.receipts
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.ExpectsReply = true; len(r.pending) == 0 {
		c.Out.AddEncoded(frames)
		return
	}
	r.frames = append(r.frames, frames...)
	r.pending[len(r.pending)-1].size += len(frames)
}

// Confirm implements [broker.Sink].
func (c *conn) Confirm(_ uint16, seq uint64, _ bool) {
	r := &c.receipts
	r.mu.Lock()
	defer r.mu.Unlock()
	n, size := 0, 0
	for ; n < len(r.pending) && r.pending[n].seq <= seq && !r.stopped; n++ {
		size += r.pending[n].size
	}
	// This is the promise. The term's Safe has passed the persistent messages among these: an fdatasync has covered them.
	c.Out.AddConfirms(r.frames[:size])
	r.frames, r.pending = r.frames[:copy(r.frames, r.frames[size:])], slices.Delete(r.pending, 0, n)
}

// Refuse implements [broker.Sink]. The reader has reported a full queue already, unless the refusal came during the flush.
func (c *conn) Refuse(uint16, uint64) {
	c.receipts.mu.Lock()
	defer c.receipts.mu.Unlock()
	c.receipts.stopped = true
	c.Interrupt(fatal(preconditionFailed, "the first message without a receipt was refused"))
}

// awaitReceipts adds all outstanding receipts to the outbox.
func (c *conn) awaitReceipts() error {
	if err := c.flush(); err != nil || !c.receipts.waiting() {
		return err
	}
	return c.Client.Confirms.Await()
}
