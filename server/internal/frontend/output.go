package frontend

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"net"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"

	"github.com/millrace-mq/millrace/internal/transport"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// SpliceFrom is the size from which a body is written from the log's mapping instead of being copied. Measured on
	// loopback, copying is cheaper below it and a vectored write above.
	SpliceFrom = 4 << 10
	// keepBuffer is the largest buffer that is kept after a burst.
	keepBuffer = 256 << 10
	// copyStep is the most of a body that is copied at once for WebSocket.
	copyStep = 128 << 10
	// readAhead is the number of records that are read ahead of a consumer.
	readAhead = 64
	// maxSplicedFiles is the number of log files after which a write copies further bodies, up to copyStep. A client that does not read
	// keeps those files on the disk.
	maxSplicedFiles = 3
)

// Output gathers bytes for one write, and accounts for the deliveries among them. One goroutine at a time may use it.
type Output struct {
	// Buf holds the gathered bytes. Protocols append to it.
	Buf []byte
	// View reads the records of deliveries. They stay valid until the next flush.
	View *wal.View
	// Body may describe the body of the record that is being encoded for a consumer of chunks.
	Body wal.Body

	conn    *Conn
	splices []splice
	spliced int // bytes in splices
	failed  bool
	copies  bool // the record being encoded does not last until the next flush
	sealed  int  // encrypted bytes that TryWrite has left in the TLS layer
	counted int  // bytes of Buf that are counted as the connection's memory
	tight   bool // the virtual host had no memory to spare when Buf last grew

	messages    int   // deliveries gathered
	bytes       int64 // in their bodies
	traceKnown  bool  // traced is up to date for this write
	traced      bool
	unreadables int // deliveries that the disk could not read, since the last log line about them

	fromFiles *fileWriter // nil until a body is sent from its file

	vectors, unsent net.Buffers
	send            func(fd uintptr) bool // created once, because each closure is an allocation
	sent            int                   // by the last call of send
}

// splice is a borrowed slice that is written after the first at bytes of the buffer.
type splice struct {
	at    int
	piece []byte
	of    *queue.Delivery // nil if the piece belongs to no delivery
	body  wal.Body        // the piece, if it is sent from its file
}

// Bind makes the output write to c. A pooled Output can be bound again, or to nil, once it is flushed.
func (o *Output) Bind(c *Conn) {
	o.uncount()
	if o.conn, o.failed, o.sealed = c, false, 0; o.View == nil {
		o.View = c.Config.newView()
		o.send = func(fd uintptr) bool {
			o.sent = transport.Send(fd, o.Buf)
			return true
		}
	}
}

// Failed reports whether a write has failed. Later flushes only keep the accounts; the reader ends the connection.
func (o *Output) Failed() bool { return o.failed }

// Fail closes the socket and writes nothing more.
func (o *Output) Fail() {
	o.failed = true
	o.conn.abort()
}

// ShouldSplice reports whether a body of the given size should go to [Output.Splice] rather than to Buf. WebSocket copies anyway, and
// makes a frame of each piece. It splices only large bodies, so that a client that does not read pins no copy of one.
func (o *Output) ShouldSplice(size int) bool {
	return size >= SpliceFrom && !o.copies && (size > copyStep || o.conn.NonBlocking() && o.View.PinnedFiles() < maxSplicedFiles)
}

// Splice adds piece, a part of d's body, without copying it. A piece from the log must be in the record that View has given last.
func (o *Output) Splice(piece []byte, d *queue.Delivery) {
	o.View.Pin()
	o.splices = append(o.splices, splice{at: len(o.Buf), piece: piece, of: d})
	o.spliced += len(piece)
}

// Prefetch reads the records of the upcoming deliveries together. d is the first of them, and taken is how many the writer got at once. If
// those are few, the client has a small prefetch limit or uses basic.get, so the next records of its queue are read ahead too.
func (o *Output) Prefetch(d *queue.Delivery, taken int, upcoming iter.Seq[segment.LSN]) {
	if taken > InlineItems || d.Session == nil || o.View.FetchesAhead() {
		o.View.Prefetch(upcoming)
		return
	}
	records := make([]segment.LSN, 0, readAhead)
	for lsn := range upcoming {
		if records = append(records, lsn); len(records) == readAhead {
			break
		}
	}
	o.View.ReadAhead(o.conn.Client.FillWithNext(records, d))
}

// Count accounts for a delivery that is gathered or dropped. Each delivery must be counted once.
func (o *Output) Count(d *queue.Delivery) {
	o.messages++
	o.bytes += int64(d.Size)
}

// Trace copies a delivery to the trace exchange if the virtual host is traced, and notes it in a bridge's [Deliveries].
func (o *Output) Trace(d *queue.Delivery, record segment.Record) { o.trace(d, record, false) }

func (o *Output) trace(d *queue.Delivery, record segment.Record, inBundle bool) {
	if !o.traceKnown {
		o.traceKnown, o.traced = true, o.conn.Client.Traces.Enabled()
	}
	if o.traced {
		o.conn.Client.Traces.AddDelivery(d, record, inBundle)
	}
	if inside, ok := o.conn.net.(*Inside); ok {
		inside.Deliveries.add(o, d, record, inBundle)
	}
}

// Undeliverable takes back a delivery whose record cannot be read. A damaged message is given up. A message that the
// disk failed to read stays in its queue, and so does one of which other nodes have sound copies.
func (o *Output) Undeliverable(d *queue.Delivery, err error) {
	c := o.conn
	if errors.Is(err, segment.ErrErased) {
		c.Client.SkipErased(d)
		return
	}
	_, hasOffset := d.Offset()
	retired := hasOffset && errors.Is(err, wal.ErrGone)
	stays := !retired && c.Config.Broker.AwaitsRepair(d.LSN) || errors.Is(err, wal.ErrUnreadable)
	switch {
	case hasOffset && (stays || retired) && !o.failed:
		// Later messages must not go out without this one: the client would resume after them.
		c.Logger().Error("cannot read a stream or replay message; closing the consumer's connection", "lsn", d.LSN, "error", err)
		o.Fail()
	case !c.Client.Unreadable(d, !stays):
		c.Logger().Error("message cannot be read from the log and was discarded; see 'millrace log verify'", "lsn", d.LSN, "error", err)
	default:
		if o.unreadables++; o.unreadables == 1 { // there may be thousands
			c.Logger().Error("message cannot be read from the disk; it stays in its queue and will be retried in 30 seconds", "lsn", d.LSN, "error", err)
		}
	}
}

// Idle is called when nothing is left to send. It logs postponed errors and releases a large buffer.
func (o *Output) Idle() {
	if o.unreadables > 1 {
		o.conn.Logger().Error("more messages cannot be read from the disk", "messages", o.unreadables-1)
	}
	if o.unreadables = 0; cap(o.Buf) > keepBuffer || o.tight {
		o.Buf = nil
		o.uncount()
	}
}

// count counts a large Buf as the connection's memory, because the write may block for as long as the client likes.
func (o *Output) count() {
	if len(o.Buf) >= countStep && cap(o.Buf) != o.counted {
		o.conn.recountOutput(&o.counted, cap(o.Buf))
		o.tight = o.counted > 0 && !o.conn.Client.Memory.HasSpare()
	}
}

func (o *Output) uncount() {
	if o.tight = false; o.counted > 0 {
		o.conn.recountOutput(&o.counted, 0)
	}
}

// Flush writes all that is gathered and reports the deliveries as sent. It returns the number of bytes written.
func (o *Output) Flush() (n int) {
	c := o.conn
	if o.View.Cold() && !o.failed {
		defer c.Client.Throttle.SentCold(len(o.Buf) + o.spliced)
	}
	if !o.failed && len(o.Buf)+o.spliced+o.sealed > 0 {
		o.beginWrite()
		o.View.ReleaseUnpinned()
		var err error
		if n, err = o.write(); err != nil {
			if errors.Is(err, syscall.EFAULT) {
				o.takeBackUnreadable()
			}
			o.Fail()
		}
	}
	o.sealed = 0
	o.Finish()
	return n
}

// beginWrite completes the auto-acks of the gathered deliveries before the client can see them.
func (o *Output) beginWrite() {
	if o.messages > 0 {
		o.conn.Client.Outlet.Sending(o.messages)
	}
}

// Finish reports the gathered deliveries as sent, and drops any bytes that are left. It does not write or sleep.
func (o *Output) Finish() {
	clear(o.splices)
	o.Body = wal.Body{}
	o.Buf, o.splices, o.spliced = o.Buf[:0], o.splices[:0], 0
	o.View.Release()
	if o.messages > 0 {
		o.conn.Client.Outlet.Sent(o.messages, o.bytes)
	}
	o.messages, o.bytes, o.traceKnown = 0, 0, false
}

// FlushFull is Flush for a full buffer in a long run of deliveries. It then gives way to light publishers.
func (o *Output) FlushFull() int {
	client := (*broker.Connection)(nil)
	if o.messages > 0 { // otherwise the reader may still be setting Client
		client = o.conn.Client
	}
	n := o.Flush()
	if client != nil {
		client.Throttle.Yield()
	}
	return n
}

// TryWrite writes as much of Buf as the socket takes at once. If [Output.Pending] is true afterwards, the caller must have the rest
// flushed. An error shows in that Flush. The connection must be [Conn.NonBlocking], and nothing may be spliced.
func (o *Output) TryWrite() int {
	o.beginWrite()
	if secure := o.conn.secure(); secure != nil {
		o.sent, o.sealed = secure.TryWrite(o.Buf)
	} else {
		o.sent = 0
		_ = o.conn.socket.raw.Write(o.send)
	}
	o.conn.watchStalls(0, false)
	o.countWrite(o.sent)
	o.Buf = o.Buf[:copy(o.Buf, o.Buf[o.sent:])]
	return o.sent
}

// Pending reports whether TryWrite has left bytes to flush: in Buf, or encrypted in the TLS layer.
func (o *Output) Pending() bool { return len(o.Buf)+o.sealed > 0 }

func (o *Output) write() (n int, err error) {
	c := o.conn
	c.stall.writing.Store(true)
	defer c.stall.writing.Store(false)
	c.watchStalls(0, false)
	o.count()
	if secure := c.secure(); secure != nil {
		n, err = o.writeRecords(secure)
	} else {
		n, err = o.writePieces()
	}
	o.countWrite(n)
	return n, err
}

// writeRecords sends the TLS records of a write together, if there are several and the virtual host has memory for the buffer.
func (o *Output) writeRecords(secure *transport.TLS) (n int, err error) {
	c, held, counted := o.conn, o.sealed, 0
	if len(o.Buf)+o.spliced > transport.RecordSize && c.Client != nil && c.Client.Memory.HasSpare() {
		secure.Gather()
		held += transport.BufferSize
	}
	if held >= countStep {
		c.recountOutput(&counted, held)
		defer c.recountOutput(&counted, 0)
	}
	n, err = o.writePieces()
	return n, cmp.Or(err, secure.Flush())
}

// writePieces writes Buf with the splices in their places.
func (o *Output) writePieces() (n int, err error) {
	c := o.conn
	if len(o.splices) == 0 {
		return c.net.Write(o.Buf)
	}
	if o.fromFiles != nil && slices.ContainsFunc(o.splices, splice.inFile) {
		return o.fromFiles.write()
	}
	return o.writeVectors(0, len(o.Buf), o.splices)
}

// writeVectors writes a range of Buf, and the splices that lie in it.
func (o *Output) writeVectors(from, to int, splices []splice) (n int, err error) {
	c := o.conn
	for _, s := range splices {
		o.vectors = append(o.vectors, o.Buf[from:s.at], s.piece)
		from = s.at
	}
	o.vectors = append(o.vectors, o.Buf[from:to])
	var written int64
	switch o.unsent = o.vectors; { // writing consumes unsent
	case c.socket.direct:
		written, err = o.unsent.WriteTo(c.socket.tcp) // the PROXY layer has no vectored write
	case c.secure() != nil:
		written, err = o.writeCopies(&recordBuffers)
	default:
		written, err = o.writeCopies(&frameBuffers)
	}
	clear(o.vectors)
	o.vectors = o.vectors[:0]
	return int(written), err
}

// The buffers for writeCopies. One TLS record at a time stays in the processor's cache until it is encrypted.
var (
	recordBuffers = sync.Pool{New: func() any { return new(make([]byte, transport.RecordSize)) }}
	frameBuffers  = sync.Pool{New: func() any { return new(make([]byte, copyStep)) }}
)

// writeCopies writes the vectors through a buffer. TLS must not read the log's mapping itself: a page fault would leave its lock held.
func (o *Output) writeCopies(pool *sync.Pool) (written int64, err error) {
	buf, counted := pool.Get().(*[]byte), 0
	defer pool.Put(buf)
	o.conn.recountOutput(&counted, len(*buf))
	defer o.conn.recountOutput(&counted, 0)
	for len(o.unsent) > 0 && err == nil {
		var n int
		if n, err = o.copyNext(*buf); err == nil {
			n, err = o.conn.net.Write((*buf)[:n])
			written += int64(n)
		}
	}
	return written, err
}

// copyNext moves the next unsent bytes to buf. It returns EFAULT, as a vectored write would, if the disk cannot read them.
func (o *Output) copyNext(buf []byte) (n int, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = errors.Join(syscall.EFAULT, o.View.Fault(r))
		}
	}()
	n, _ = o.unsent.Read(buf) // fails only with io.EOF
	return n, nil
}

func (o *Output) countWrite(n int) {
	o.conn.facts.Sent.Add(uint64(n))
	o.conn.facts.Writes.Add(1)
}

// takeBackUnreadable takes back the messages of a failed write whose bodies the disk could not read. This connection is
// lost in the middle of a frame, but the next one must not fail on the same message.
func (o *Output) takeBackUnreadable() {
	for i, s := range o.splices {
		if s.of == nil || i > 0 && o.splices[i-1].of == s.of {
			continue
		}
		if err := o.View.Read(s.of.LSN, verify); err != nil {
			o.Undeliverable(s.of, err)
		}
	}
}

// verify reads every byte of a record.
func verify(record segment.Record) error {
	if !record.Valid() {
		return fmt.Errorf("record %d: %w", record.LSN(), segment.ErrCorrupt)
	}
	return nil
}
