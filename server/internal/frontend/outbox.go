package frontend

import (
	"bytes"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Outbox holds what a connection has to send, in order: encoded frames and deliveries. Any goroutine may add to it.
//
// Its size is bounded at the sources: the broker limits deliveries, and the reader stops while [Outbox.Full].
//
// Confirms and cancels are notices: the client did not ask for them. Many clients wait for a reply before they process
// notices, and some block until then. So while the reader has called [Outbox.Hold], a cancel waits for the next reply,
// after which its consumer tag may be reused, and confirms wait for the replies to everything that was read.
type Outbox struct {
	mu struct {
		sync.Mutex
		sequence
		closed            bool
		muted             bool // see AddLast
		holding           bool
		corked            bool     // see Hold
		cancels, confirms sequence // held notices
		taken             int      // bytes of the sequence that the writer has
		counted           int      // bytes counted as the connection's memory
	}
	conn *Conn
	// writer is woken by most additions. The broker decides when deliveries, confirms and direct replies are sent: see [broker.Sender].
	writer *Writer
	// drained signals that the writer has taken the contents.
	drained chan struct{}
}

const (
	// MaxReplyBytes is how many bytes of replies may wait for a client before its requests are no longer read.
	MaxReplyBytes = 1 << 20
	// maxItems is the same for items. It leaves room for all the deliveries that the broker allows.
	maxItems = 32 << 10
)

// update calls change under the lock, unless the outbox is closed or muted. It reports whether that has added anything to send.
func (o *Outbox) update(change func()) (added bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.closed || o.mu.muted {
		return false
	}
	before := len(o.mu.items) + len(o.mu.frames)
	change()
	o.recountLocked()
	return len(o.mu.items)+len(o.mu.frames) > before
}

// updateAndWake is update, and has the writer send what was added.
func (o *Outbox) updateAndWake(change func()) {
	if o.update(change) {
		o.writer.SendLater()
	}
}

// recountLocked counts the outbox's memory in steps. An outbox stays below the first step until its client has logged in.
func (o *Outbox) recountLocked() {
	bytes := (o.mu.memory() + o.mu.cancels.memory() + o.mu.confirms.memory() + o.mu.taken) &^ (countStep - 1)
	if bytes != o.mu.counted {
		o.conn.recountOutput(&o.mu.counted, bytes)
	}
}

// Add adds the frames that encode appends to dst.
func (o *Outbox) Add(encode func(dst []byte) []byte) {
	corked := false
	if o.update(func() { o.mu.add(encode); corked = o.mu.corked }) && !corked {
		o.writer.SendLater()
	}
}

// AddMessage adds a message that is in no queue: the frames that encode appends, and then content, of which it takes ownership.
func (o *Outbox) AddMessage(encode func(dst []byte) []byte, content []byte) {
	o.update(func() {
		o.mu.add(encode)
		o.mu.addEncoded(content)
	})
}

// AddEncoded adds frames and takes ownership of them. Large frames are encoded by the caller, because deliveries wait
// for the outbox's lock.
func (o *Outbox) AddEncoded(frames []byte) { o.updateAndWake(func() { o.mu.addEncoded(frames) }) }

// AddLast is AddEncoded for the last frames of a connection that still reads. Later frames are dropped. Deliveries must have stopped.
func (o *Outbox) AddLast(frames []byte) {
	o.updateAndWake(func() {
		o.moveNoticesLocked()
		o.mu.addEncoded(frames)
		o.mu.muted = true
	})
}

// AddCall has the writer's own goroutine call f when it has gathered all earlier items. That serves frames whose content depends on what
// was sent before them.
func (o *Outbox) AddCall(f func(*Output)) { o.AddEncodedThenCall(nil, f) }

// AddEncodedThenCall is AddEncoded and AddCall with nothing between them.
func (o *Outbox) AddEncodedThenCall(frames []byte, f func(*Output)) {
	o.updateAndWake(func() {
		o.mu.addEncoded(frames)
		o.mu.addItem(isCall)
		o.mu.calls = append(o.mu.calls, f)
	})
}

// AddCancel adds a notice that a consumer has ended.
func (o *Outbox) AddCancel(encode func(dst []byte) []byte) {
	o.updateAndWake(func() { o.targetLocked(&o.mu.cancels).add(encode) })
}

// AddConfirm adds a confirm.
func (o *Outbox) AddConfirm(encode func(dst []byte) []byte) {
	o.update(func() { o.targetLocked(&o.mu.confirms).add(encode) })
}

// AddConfirms is AddConfirm for encoded frames, which it copies. A long run is sent straight from that copy. Otherwise it would grow
// the outbox's buffer and the writer's beyond keepBuffer, and both would be allocated again for every sync.
func (o *Outbox) AddConfirms(frames []byte) {
	if len(frames) <= keepBuffer/2 {
		o.AddConfirm(func(dst []byte) []byte { return append(dst, frames...) })
		return
	}
	block := bytes.Clone(frames)
	o.update(func() { o.targetLocked(&o.mu.confirms).addEncoded(block) })
}

// AddReturn is AddEncoded for a returned message, which keeps its place among the confirms.
func (o *Outbox) AddReturn(frames []byte) {
	o.updateAndWake(func() { o.targetLocked(&o.mu.confirms).addEncoded(frames) })
}

// targetLocked returns the sequence that a notice goes to.
func (o *Outbox) targetLocked(held *sequence) *sequence {
	if o.mu.holding {
		return held
	}
	return &o.mu.sequence
}

// Deliver adds deliveries. A closed outbox drops them.
func (o *Outbox) Deliver(ds []queue.Delivery) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.closed {
		return
	}
	for i := range ds {
		o.mu.items = append(o.mu.items, item{})
		o.mu.items[len(o.mu.items)-1].delivery = ds[i] // one copy instead of two
	}
	o.recountLocked()
}

// Hold makes notices wait until [Outbox.Release]. If cork is true, so do the frames of Add, which the reader then sends itself. A reader
// corks only for the last request that it has read, so that no reply waits for a later request.
func (o *Outbox) Hold(cork bool) { o.update(func() { o.mu.holding, o.mu.corked = true, cork }) }

// Release ends a Hold and sends all that has waited. It reports whether there was anything to send. The caller must hold no lock.
func (o *Outbox) Release() (sends bool) {
	o.update(func() {
		o.mu.holding, o.mu.corked = false, false
		o.moveNoticesLocked()
		sends = len(o.mu.items) > 0
	})
	if sends {
		o.writer.SendNow(false)
	}
	return sends
}

// SendCancels sends the held cancels. The reader calls it after each reply.
func (o *Outbox) SendCancels() { o.updateAndWake(func() { o.mu.moveFrom(&o.mu.cancels) }) }

// SendNotices sends the notices that are held so far.
func (o *Outbox) SendNotices() { o.updateAndWake(o.moveNoticesLocked) }

func (o *Outbox) moveNoticesLocked() {
	o.mu.moveFrom(&o.mu.cancels)
	o.mu.moveFrom(&o.mu.confirms)
}

// Full reports whether so many replies are waiting that the reader must stop.
func (o *Outbox) Full() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return (len(o.mu.frames)+o.mu.blockBytes > MaxReplyBytes || len(o.mu.items) > maxItems) && !o.mu.closed
}

// AwaitDrain makes the reader wait while the outbox is full.
func (o *Outbox) AwaitDrain() (err error) {
	for err == nil && o.Full() {
		err = o.conn.Wait(o.drained, time.Hour)
	}
	return err
}

// close rejects further additions, and reports whether the outbox is empty.
func (o *Outbox) close() (empty bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.closed = true
	return len(o.mu.items) == 0
}

// take moves the contents to out, and reports whether the outbox is still open.
func (o *Outbox) take(out *sequence) (open bool) {
	o.mu.Lock()
	o.takeLocked(out)
	open = !o.mu.closed
	o.mu.Unlock()
	chans.Signal(o.drained)
	return open
}

// eachWaiting yields the records of the deliveries that the writer will take next.
func (o *Outbox) eachWaiting(yield func(segment.LSN) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	eachRecord(o.mu.items, yield)
}

// eachRecord yields the records of the deliveries among items, and reports whether yield wants more. It yields a bundle once.
func eachRecord(items []item, yield func(segment.LSN) bool) bool {
	var last *queue.Delivery
	for i := range items {
		d := &items[i].delivery
		if items[i].frames != 0 || last != nil && d.LSN == last.LSN && d.Consumer == last.Consumer {
			continue
		}
		if !yield(d.LSN) {
			return false
		}
		last = d
	}
	return true
}

// takeLocked swaps the contents with out, whose memory the outbox reuses.
func (o *Outbox) takeLocked(out *sequence) {
	out.reset()
	*out, o.mu.sequence = o.mu.sequence, *out
	o.mu.taken = out.memory()
	o.recountLocked()
}

// takeFew is take for a few small items, which may include deliveries whose records the caller accepts. It takes nothing and
// returns false if the outbox holds anything else.
func (o *Outbox) takeFew(out *sequence, accepts func(segment.LSN) bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.mu.items) > InlineItems || len(o.mu.frames) > SpliceFrom || len(o.mu.blocks)+len(o.mu.calls) > 0 || o.mu.closed {
		return false
	}
	for i := range o.mu.items {
		if it := &o.mu.items[i]; it.frames == 0 && (it.delivery.Size >= SpliceFrom || !accepts(it.delivery.LSN)) {
			return false
		}
	}
	o.takeLocked(out)
	return true
}
