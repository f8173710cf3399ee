package transport

import (
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"syscall"
)

const (
	// RecordSize is the most plaintext that a TLS record holds.
	RecordSize = 16 << 10
	// BufferSize is the memory that a connection holds from [TLS.Gather] to [TLS.Flush]. It has room for a write of a little over 128 KiB.
	BufferSize = 160 << 10
)

type buffer [BufferSize]byte

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// TLS is a TLS connection that can read and write in batches. Unless it is gathering, the methods of tls.Conn work as usual.
// One goroutine at a time may read, and one may write. The methods for batches need a completed handshake.
type TLS struct {
	*tls.Conn
	records records

	// reading is held during ReadReady. TLS may then answer a key update, and holds its own write lock until the peer has read.
	reading sync.Mutex
	readErr error // owned by the reader
}

// Server returns the server's side of a connection. raw is the socket below nc. After the handshake nc must hold no input, and
// must pass bytes on unchanged.
func Server(nc net.Conn, raw syscall.RawConn, config *tls.Config) *TLS {
	c := &TLS{records: records{Conn: nc, raw: raw}}
	c.Conn = tls.Server(&c.records, config)
	return c
}

// Client is [Server] for the client's side.
func Client(nc net.Conn, raw syscall.RawConn, config *tls.Config) *TLS {
	c := &TLS{records: records{Conn: nc, raw: raw}}
	c.Conn = tls.Client(&c.records, config)
	return c
}

// NoteHello keeps the records small for a client of [Server] that asks for a maximum fragment length (RFC 6066). crypto/tls neither shows the
// length nor agrees to it, so the smallest applies, and not to the handshake.
func NoteHello(hello *tls.ClientHelloInfo) {
	const maxFragmentLength = 1
	if r, ok := hello.Conn.(*records); ok {
		r.small = slices.Contains(hello.Extensions, maxFragmentLength)
	}
}

// Write implements net.Conn.
func (c *TLS) Write(p []byte) (n int, err error) {
	const smallRecord = 512
	if !c.records.small {
		return c.Conn.Write(p)
	}
	for more := 0; n < len(p) && err == nil; n += more {
		more, err = c.Conn.Write(p[n:min(len(p), n+smallRecord)])
	}
	return n, err
}

// NetConn returns the next layer down, the tls.Conn.
func (c *TLS) NetConn() net.Conn { return c.Conn }

// ReadReady fills buf with the input that has arrived, without waiting for more. It is called from the Read method of the socket's
// syscall.RawConn, which supplies fd. It returns either bytes or an error. After [ErrWouldBlock] neither TLS nor the socket holds
// a whole record, so the caller may wait for the socket.
func (c *TLS) ReadReady(fd uintptr, buf []byte) (n int, err error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	in := &c.records.in
	*in = input{active: true, fd: fd}
	for err = c.readErr; err == nil && n < len(buf); {
		var more int
		in.room, in.hasRead = len(buf)-n, n > 0
		more, err = c.Conn.Read(buf[n:])
		n += more
	}
	if in.buffer != nil {
		buffers.Put(in.buffer)
	}
	*in = input{}
	if err != ErrWouldBlock {
		c.readErr = err
	}
	if n > 0 {
		return n, nil
	}
	return 0, err
}

// Gather makes writes collect their records, until the buffer is full or Flush is called.
func (c *TLS) Gather() {
	out := &c.records.out
	out.Lock()
	defer out.Unlock()
	out.buffer = buffers.Get().(*buffer)
	out.unsent = append(out.buffer[:0], out.unsent...)
}

// Flush sends the records that Gather has collected or TryWrite has left, and ends gathering.
func (c *TLS) Flush() error {
	out := &c.records.out
	out.Lock()
	defer out.Unlock()
	err := c.records.flushLocked()
	if out.buffer != nil {
		buffers.Put(out.buffer)
	}
	out.buffer, out.unsent = nil, nil
	return err
}

// TryWrite is Write for a caller that must not block. It returns how much of p it has encrypted, which may be nothing, and how many
// encrypted bytes the socket did not take. Flush or the next Write sends those, and reports any error. TryWrite must not be called
// while the connection is gathering or closing.
func (c *TLS) TryWrite(p []byte) (n, unsent int) {
	if !c.reading.TryLock() {
		return 0, 0
	}
	defer c.reading.Unlock()
	out := &c.records.out // without its lock, because neither the reader nor another writer can use it now
	out.trying = true
	n, _ = c.Write(p)
	out.trying = false
	return n, len(out.unsent)
}

// Close closes the connection. Like tls.Conn, it sends no close_notify while a write is in progress, because that may be blocked.
func (c *TLS) Close() error {
	if !c.records.out.TryLock() {
		return c.records.Close()
	}
	c.records.out.Unlock()
	return c.Conn.Close()
}

// records is the layer below TLS.
type records struct {
	net.Conn
	raw   syscall.RawConn
	in    input
	out   output
	small bool // see NoteHello; immutable after the handshake
}

// input is the state of one call of ReadReady. The reader owns it.
type input struct {
	active  bool
	hasRead bool // the call has plaintext to return
	drained bool // the last system call returned less than it could have
	fd      uintptr
	room    int // for plaintext
	buffer  *buffer
	unread  []byte // in buffer
}

// output holds records on their way to the socket. Its lock keeps them in order, since the reader sends alerts and key updates.
type output struct {
	sync.Mutex
	unsent []byte
	buffer *buffer // not nil while gathering
	err    error   // a failed write loses records, so no later one may succeed

	trying bool                  // TryWrite is in progress
	send   func(fd uintptr) bool // created once, because each closure is an allocation
	next   []byte                // for send, which leaves the rest there
}

// Read implements net.Conn.
func (r *records) Read(p []byte) (int, error) {
	in := &r.in
	if !in.active {
		return r.Conn.Read(p)
	}
	if len(in.unread) == 0 {
		if in.drained && in.hasRead { // saves a system call that would find nothing
			return 0, ErrWouldBlock
		}
		// TLS holds less than one record now. So it consumes size bytes before the room is full, and the buffer is empty by then.
		size := min(in.room-RecordSize, BufferSize)
		if size <= max(len(p), RecordSize) {
			return in.receive(p)
		}
		if in.buffer == nil {
			in.buffer = buffers.Get().(*buffer)
		}
		n, err := in.receive(in.buffer[:size])
		if err != nil {
			return 0, err
		}
		in.unread = in.buffer[:n]
	}
	n := copy(p, in.unread)
	in.unread = in.unread[n:]
	return n, nil
}

func (in *input) receive(p []byte) (int, error) {
	n, err := Receive(in.fd, p)
	in.drained = n < len(p)
	return n, err
}

// Write implements net.Conn.
func (r *records) Write(p []byte) (n int, err error) {
	out := &r.out
	out.Lock()
	defer out.Unlock()
	if !out.trying && (out.buffer == nil || len(out.unsent)+len(p) > BufferSize) {
		out.err = r.flushLocked()
	}
	switch {
	case out.err != nil:
		return 0, out.err
	case out.trying && len(out.unsent) == 0:
		out.unsent = append(out.unsent, r.trySendLocked(p)...)
	case out.trying || out.buffer != nil:
		out.unsent = append(out.unsent, p...)
	default:
		n, out.err = r.Conn.Write(p)
		return n, out.err
	}
	return len(p), nil
}

// trySendLocked returns the end of p that the socket does not take at once.
func (r *records) trySendLocked(p []byte) (rest []byte) {
	out := &r.out
	if out.send == nil {
		out.send = func(fd uintptr) bool {
			out.next = out.next[Send(fd, out.next):]
			return true
		}
	}
	out.next = p
	_ = r.raw.Write(out.send) // the next blocking write fails too
	rest, out.next = out.next, nil
	return rest
}

func (r *records) flushLocked() error {
	out := &r.out
	if len(out.unsent) > 0 && out.err == nil {
		_, out.err = r.Conn.Write(out.unsent)
	}
	out.unsent = out.unsent[:0]
	return out.err
}

// NetConn returns the next layer down.
func (r *records) NetConn() net.Conn { return r.Conn }
