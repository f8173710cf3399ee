package frontend

import (
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// Encoder turns deliveries and heartbeats into a protocol's bytes.
type Encoder interface {
	// AppendDelivery appends a message to out. It must append nothing if it returns an error.
	AppendDelivery(out *Output, d *queue.Delivery, record segment.Record) error
	// AppendUndelivered appends what the client gets instead of a message that cannot be read, if anything.
	AppendUndelivered(dst []byte, d *queue.Delivery) []byte
	AppendHeartbeat(dst []byte) []byte
}

const (
	// writeSize is how much is gathered for one write, unless nothing more is waiting.
	writeSize = 128 << 10
	// InlineItems is the most deliveries that SendNow writes. It bounds how long a publisher works for other clients.
	InlineItems = 8
	// hintAhead is how many deliveries are encoded in the time that the processor needs to load a record.
	hintAhead = 3
)

// Writer sends what its [Outbox] holds. Its goroutine starts with the first output that [Writer.SendNow] cannot write, so a short
// connection needs none.
type Writer struct {
	Outbox
	encoder Encoder
	started atomic.Bool   // run has been started, or never will be
	wake    chan struct{} // capacity 1
	done    chan struct{} // closed by finish
	beats   atomic.Pointer[heartbeats]
	silent  atomic.Bool // see StopHeartbeats

	// mu is held by the goroutine that writes: run, or for a few microseconds a caller of SendNow. It guards the rest.
	mu     sync.Mutex
	out    Output
	taken  sequence    // from the outbox
	next   int         // index of the item to encode next
	frames []byte      // the rest of taken.frames
	blocks [][]byte    // the rest of taken.blocks
	calls  int         // how many of taken.calls were made
	fault  int         // 1 + the index of the item whose first read faulted
	inline bool        // SendNow is encoding, and must not block in a write
	resume bool        // SendNow has left it to run to resume the consumers
	bundle *unbundling // nil until a message of a bundle is sent
}

type heartbeats struct {
	interval time.Duration
	timer    *time.Timer
	due      atomic.Bool
}

// Init prepares the writer to send to c. The caller must finish with Close.
func (w *Writer) Init(c *Conn, encoder Encoder) {
	w.wake, w.drained, w.done = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{})
	w.conn, w.encoder, w.writer = c, encoder, w
	w.out.Bind(c)
}

// StartHeartbeats sends a heartbeat whenever the writer's goroutine was idle for the interval. The reader may call it once.
func (w *Writer) StartHeartbeats(interval time.Duration) {
	h := &heartbeats{interval: interval}
	h.timer = time.AfterFunc(time.Hour, func() {
		h.due.Store(true)
		w.SendLater()
	})
	w.beats.Store(h)
	h.timer.Reset(interval) // only now, so that run finds h
}

// StopHeartbeats keeps heartbeats from following the frames that are added from now on.
func (w *Writer) StopHeartbeats() { w.silent.Store(true) }

// Close rejects further output, and does not wait. The channel is closed when the rest is written, and the broker knows that nothing
// more will be sent.
func (w *Writer) Close() (written <-chan struct{}) {
	if w.close() && w.idle() && w.started.CompareAndSwap(false, true) {
		w.finish()
	} else {
		w.SendLater()
	}
	return w.done
}

// idle reports whether nothing is being written, and SendNow has left no work.
func (w *Writer) idle() bool {
	if !w.mu.TryLock() {
		return false
	}
	defer w.mu.Unlock()
	return !w.hasLeftovers()
}

func (w *Writer) hasLeftovers() bool { return w.out.Pending() || w.resume || w.out.unreadables > 0 }

// run writes until the outbox is closed and empty.
func (w *Writer) run() {
	defer w.finish()
	debug.SetPanicOnFault(true) // see encode
	for open := true; open; {
		<-w.wake
		h := w.beats.Load()
		w.mu.Lock()
		if open = w.drain(); open && h != nil && h.due.Swap(false) && !w.silent.Load() {
			w.out.Buf = w.encoder.AppendHeartbeat(w.out.Buf)
			w.out.Flush()
		}
		w.mu.Unlock()
		if h != nil {
			h.timer.Reset(h.interval)
		}
	}
}

func (w *Writer) finish() {
	if h := w.beats.Load(); h != nil {
		h.timer.Stop()
	}
	if w.conn.Client != nil {
		w.conn.Client.Gone()
	}
	close(w.done)
}

// drain writes until the outbox is empty, and reports whether it is still open.
func (w *Writer) drain() (open bool) {
	if w.out.Pending() { // left by SendNow
		w.out.Flush()
	}
	if w.resume {
		w.resume = false
		w.out.conn.Client.Outlet.Resume()
	}
	for open = w.take(&w.taken); len(w.taken.items) > 0; open = w.take(&w.taken) {
		w.encodeAll()
		w.out.Flush()
	}
	w.out.Idle()
	return open
}

// SendLater implements [broker.Sender].
func (w *Writer) SendLater() {
	chans.Signal(w.wake)
	if !w.started.Load() && w.started.CompareAndSwap(false, true) {
		go w.run()
	}
}

// SendNow implements [broker.Sender]. Waking a goroutine costs more than a message. So the caller writes a few small
// items itself, if the connection is idle and the socket takes them at once. It serves other clients too, so it never waits for the disk.
func (w *Writer) SendNow(syncer bool) {
	if !w.sendInline(!syncer) {
		w.SendLater()
	}
}

// sendInline returns false if it leaves work for run.
func (w *Writer) sendInline(deliveries bool) bool {
	if !w.out.conn.NonBlocking() || !w.mu.TryLock() {
		return false
	}
	defer w.mu.Unlock()
	if w.out.failed || w.out.Pending() {
		return false
	}
	if !w.takeFew(&w.taken, func(lsn segment.LSN) bool { return deliveries && w.out.View.InMemory(lsn) }) {
		w.out.View.Release()
		return false
	}
	if len(w.taken.items) == 0 {
		return true
	}
	before := debug.SetPanicOnFault(true) // see encode
	w.inline = true
	w.encodeAll()
	w.inline = false
	debug.SetPanicOnFault(before)
	w.out.View.Release()
	w.out.TryWrite()
	if !w.out.Pending() && w.out.messages > 0 {
		w.resume = w.out.conn.Client.Outlet.SentSome(w.out.messages, w.out.bytes) || w.resume
		w.out.messages, w.out.bytes, w.out.traceKnown = 0, 0, false
	}
	return !w.hasLeftovers()
}

// encodeAll encodes the items taken from the outbox, and writes whenever the buffer is full.
func (w *Writer) encodeAll() {
	w.next, w.frames, w.blocks, w.calls, w.fault = 0, w.taken.frames, w.taken.blocks, 0, 0
	for w.next < len(w.taken.items) {
		w.encode()
	}
}

// encode encodes the remaining items. It returns early after a page fault in the log's mapping, and discards the part
// of the message that it had gathered. A second fault makes the message undeliverable: see [wal.View.Fault].
func (w *Writer) encode() {
	o := &w.out
	var buf, splices, spliced int // before the current item
	defer func() {
		if r := recover(); r != nil {
			err := o.View.Fault(r)
			o.Buf, o.splices, o.spliced = o.Buf[:buf], o.splices[:splices], spliced
			if w.fault <= w.next {
				w.fault = w.next + 1
				return
			}
			w.finishDelivery(&w.taken.items[w.next].delivery, err)
			w.next++
		}
	}()
	for ; w.next < len(w.taken.items); w.next++ {
		buf, splices, spliced = len(o.Buf), len(o.splices), o.spliced
		switch it := &w.taken.items[w.next]; {
		case it.frames > 0:
			o.Buf = append(o.Buf, w.frames[:it.frames]...)
			w.frames = w.frames[it.frames:]
		case it.frames == isBlock:
			o.Splice(w.blocks[0], nil)
			w.blocks = w.blocks[1:]
		case it.frames == isCall:
			w.taken.calls[w.calls](o)
			w.calls++
		default:
			w.finishDelivery(&it.delivery, w.delivery(&it.delivery))
		}
		if len(o.Buf)+o.spliced >= writeSize && !w.inline && !w.withinChunk() {
			o.FlushFull()
		}
	}
}

func (w *Writer) delivery(d *queue.Delivery) error {
	if w.out.failed || w.conn.Client.Outlet.LeftToNextLeader(d) || d.Returns != 0 && isRewound(d) {
		return nil
	}
	if w.bundle != nil {
		w.bundle.Recheck(w.out.View.Hidden())
		if w.bundle.Has(d.LSN) {
			return w.deliverFromBundle(d, nil)
		}
	}
	record, err := w.read(d)
	if err != nil {
		return err
	}
	if d.Returns == 0 || !record.IsBundle() { // the deliveries of streams have returns
		w.out.Trace(d, record)
	} else if !d.Consumer.Chunks {
		return w.deliverFromBundle(d, record)
	}
	return w.encoder.AppendDelivery(&w.out, d, record)
}

// read returns the record of a delivery.
func (w *Writer) read(d *queue.Delivery) (record segment.Record, err error) {
	if d.Returns != 0 {
		if record = w.conn.Client.Outlet.ColdRecord(d.LSN); record != nil {
			record, _ = w.out.View.Hidden().Apply(record)
			w.out.Body = wal.Body{}
			return record, nil
		}
	}
	if view, soon := w.out.View, w.next+hintAhead; view.WantsPrefetch() {
		w.out.Prefetch(d, len(w.taken.items), w.upcoming)
	} else if view.Jumps() && soon < len(w.taken.items) && w.fault == 0 { // only this delivery's own fault may count twice
		view.Hint(w.taken.items[soon].delivery.LSN)
	}
	if d.Returns == 0 || d.Consumer == nil || !d.Consumer.Chunks {
		return w.out.View.Record(d.LSN)
	}
	record, w.out.Body, err = w.out.View.RecordToSend(d.LSN)
	return record, err
}

// upcoming yields the records of the deliveries that are not encoded yet, including those in the outbox. yield must not block.
func (w *Writer) upcoming(yield func(segment.LSN) bool) {
	if eachRecord(w.taken.items[w.next:], yield) {
		w.eachWaiting(yield)
	}
}

func (w *Writer) finishDelivery(d *queue.Delivery, err error) {
	w.out.Count(d)
	if err != nil {
		w.out.Undeliverable(d, err)
		w.out.Buf = w.encoder.AppendUndelivered(w.out.Buf, d)
	}
}
