package frontend

import (
	"errors"
	"syscall"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/transport"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// SpliceBody is [Output.Splice] for the bytes that o.Body describes. On plain TCP, not even the kernel copies them if the log can send them
// from their file.
func (o *Output) SpliceBody(body []byte, d *queue.Delivery) {
	o.Splice(body, d)
	if !o.Body.InFile() || !o.conn.socket.direct {
		return
	}
	o.splices[len(o.splices)-1].body = o.Body
	if o.fromFiles == nil {
		o.fromFiles = &fileWriter{out: o}
		o.fromFiles.try, o.fromFiles.tryHead = o.fromFiles.sendSome, o.fromFiles.sendHead
	}
}

func (s splice) inFile() bool { return s.body.InFile() }

// fileWriter writes an output that has bodies in files.
type fileWriter struct {
	out  *Output
	body wal.Body              // being sent
	sent int                   // bytes of it
	try  func(fd uintptr) bool // created once, because each method value is an allocation

	head    []byte // the unsent bytes of Buf before the body
	tryHead func(fd uintptr)
}

// write writes all that is gathered.
func (w *fileWriter) write() (written int, err error) {
	o := w.out
	o.conn.socket.control(platform.Cork) // otherwise each piece ends a packet
	defer o.conn.socket.control(platform.Uncork)
	from, first := 0, 0 // the next byte of Buf, and the next splice
	writeUpTo := func(to, end int) error {
		if from < to && first == end { // usually a chunk's header
			w.head = o.Buf[from:to]
			o.conn.socket.control(w.tryHead)
			sent := to - from - len(w.head)
			w.head, from, written = nil, from+sent, written+sent
		}
		if from == to && first == end {
			return nil
		}
		n, err := o.writeVectors(from, to, o.splices[first:end])
		written += n
		return err
	}
	for i := range o.splices {
		s := &o.splices[i]
		if !s.inFile() {
			continue
		}
		if err := writeUpTo(s.at, i); err != nil {
			return written, err
		}
		w.body, w.sent = s.body, 0
		err := o.conn.socket.raw.Write(w.try)
		w.body, written = wal.Body{}, written+w.sent
		if err != nil {
			return written, err
		}
		// After any failure the rest is written from the mapping. That tells a fault of the disk from one of the socket.
		from, first, s.piece = s.at, i, s.piece[w.sent:]
		if len(s.piece) == 0 {
			first++
		}
	}
	err = writeUpTo(len(o.Buf), len(o.splices))
	return written, err
}

// sendHead sends what the socket takes at once. Unlike an ordinary write it wakes no thread of Go's scheduler.
func (w *fileWriter) sendHead(fd uintptr) { w.head = w.head[transport.Send(fd, w.head):] }

// sendSome returns false if the socket is full.
func (w *fileWriter) sendSome(fd uintptr) (done bool) {
	for w.sent < w.body.Size {
		n, err := w.out.View.SendFile(fd, w.body, w.sent)
		if n == 0 {
			return !errors.Is(err, syscall.EAGAIN)
		}
		w.sent += n
	}
	return true
}
