package frontend

import (
	"cmp"
	"net"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/transport"
)

const (
	// largeRead is the most that a Stream reads at once. Only maxLargeReads buffers of that size are in use at a time, because a
	// receiver that does not read pins one. Further streams read a TLS record's worth.
	largeRead     = 128 << 10
	maxLargeReads = 64
	// blockingRead is the buffer that a Stream keeps if it cannot wait for input without one.
	blockingRead = 4 << 10
)

var (
	largeBuffers = sync.Pool{New: func() any { return new(make([]byte, largeRead)) }}
	largeReads   atomic.Int32 // buffers taken from largeBuffers
)

// Stream is a connection whose bytes are passed on without being parsed. It reads and writes in batches like a [Conn], and holds no
// buffer while it waits for input. One goroutine may call Next and Release, and one Write; any may call the other methods.
type Stream struct {
	net    net.Conn
	secure *transport.TLS // the top layer, or nil
	socket socket

	// Owned by the reader.
	pooled  *[]byte // holds the result of Next
	own     []byte
	receive func(fd uintptr) bool // created once, because each method value is an allocation
	n       int
	err     error
}

// NewStream returns the stream of a connection. It may be read and written once the handshakes are complete.
func NewStream(nc net.Conn) *Stream {
	s := &Stream{net: nc}
	s.secure, _ = nc.(*transport.TLS)
	s.socket.init(nc)
	s.receive = s.receiveOnce
	return s
}

// Next waits for input and returns either bytes or an error. The bytes are valid until the next call of Next or Release.
func (s *Stream) Next() ([]byte, error) {
	s.Release()
	if stream, ok := s.net.(Multiplexed); ok {
		return s.readMultiplexed(stream)
	}
	if _, inside := s.net.(*Inside); s.socket.raw == nil || s.secure == nil && !inside && (!s.socket.direct || s.socket.buffered) {
		return s.readBlocking()
	}
	s.own = nil
	err := s.socket.raw.Read(s.receive)
	if err = cmp.Or(err, s.err); err != nil {
		s.Release()
		return nil, err
	}
	return (*s.pooled)[:s.n], nil
}

func (s *Stream) readBlocking() ([]byte, error) {
	if s.own == nil {
		s.own = make([]byte, blockingRead)
	}
	n, err := s.net.Read(s.own)
	if n == 0 && err != nil { // after a partial read the error comes again
		return nil, err
	}
	s.socket.buffered = s.socket.buffered && n == len(s.own)
	return s.own[:n], nil
}

func (s *Stream) readMultiplexed(from Multiplexed) ([]byte, error) {
	if err := from.AwaitInput(); err != nil {
		return nil, err
	}
	s.takeBuffer()
	n, err := from.Read(*s.pooled)
	if err != nil {
		s.Release()
		return nil, err
	}
	return (*s.pooled)[:n], nil
}

func (s *Stream) takeBuffer() {
	if largeReads.Add(1) <= maxLargeReads {
		s.pooled = largeBuffers.Get().(*[]byte)
	} else {
		largeReads.Add(-1)
		s.pooled = recordBuffers.Get().(*[]byte)
	}
}

func (s *Stream) receiveOnce(fd uintptr) (done bool) {
	s.takeBuffer()
	if s.secure != nil {
		s.n, s.err = s.secure.ReadReady(fd, *s.pooled)
	} else {
		s.n, s.err = transport.Receive(fd, *s.pooled)
	}
	if s.err == transport.ErrWouldBlock {
		s.Release()
		return false
	}
	return true
}

// Release gives up the bytes that Next has returned.
func (s *Stream) Release() {
	switch {
	case s.pooled == nil:
	case len(*s.pooled) == largeRead:
		largeBuffers.Put(s.pooled)
		largeReads.Add(-1)
	default:
		recordBuffers.Put(s.pooled)
	}
	s.pooled = nil
}

// Write writes all of p, and its TLS records together.
func (s *Stream) Write(p []byte) error {
	if s.secure == nil || len(p) <= transport.RecordSize {
		_, err := s.net.Write(p)
		return err
	}
	s.secure.Gather()
	_, err := s.secure.Write(p)
	return cmp.Or(err, s.secure.Flush())
}

// CloseWrite sends the end of the stream, and reports whether the transport can do so without closing. No Write may be in progress.
func (s *Stream) CloseWrite() bool {
	if s.secure != nil {
		_ = s.secure.CloseWrite()
	} else if stream, ok := s.net.(Multiplexed); ok {
		_ = stream.CloseWrite()
	} else if !s.socket.direct {
		return false
	}
	if s.socket.tcp != nil {
		_ = s.socket.tcp.CloseWrite() // the peer can notice this one without reading
	}
	return true
}

// QuickAck is [Conn.QuickAck].
func (s *Stream) QuickAck() { s.socket.quickAck() }

// HungUp is [Conn.HungUp].
func (s *Stream) HungUp() bool { return s.socket.hungUp(s.net) }

// Abort closes the socket below all layers, which ends every read and write. The caller must still close the connection.
func (s *Stream) Abort() { abort(s.net) }

// Reset is Abort, but drops the output that is not sent yet. So the peer notices the end even if it does not read.
func (s *Stream) Reset() {
	s.socket.resetOnClose()
	s.Abort()
}
