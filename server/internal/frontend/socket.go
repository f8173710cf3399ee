package frontend

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net"
	"syscall"

	"github.com/pires/go-proxyproto"
	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/transport"
)

// socket is the TCP socket below a connection's layers.
type socket struct {
	// Immutable.
	tcp     *net.TCPConn // nil for a connection in memory, or a multiplexed one
	raw     syscall.RawConn
	direct  bool // the protocol's bytes are the socket's: there is no TLS and no WebSocket
	relayed bool // the peer is another node: see [Relayed]

	// Owned by the reader.
	buffered bool // the PROXY layer may hold bytes that followed its header
}

// layer finds the layer of type T in a connection. From the top, the layers are WebSocket, TLS, PROXY and TCP.
func layer[T net.Conn](nc net.Conn) (found T, ok bool) {
	for {
		if found, ok = nc.(T); ok {
			return found, true
		}
		switch above := nc.(type) {
		case interface{ NetConn() net.Conn }:
			nc = above.NetConn()
		case *proxyproto.Conn:
			nc = above.Raw()
		default:
			return found, false
		}
	}
}

// AddTLS puts the server's side of TLS on a TCP or PROXY connection. A [Conn] reads and writes the result in batches of records.
func AddTLS(nc net.Conn, config *tls.Config) net.Conn {
	var s socket
	s.init(nc)
	return transport.Server(nc, s.raw, config) // the handshake consumes any bytes that followed a PROXY header
}

// secure returns the connection's top layer if that comes from [AddTLS], or nil.
func (c *Conn) secure() *transport.TLS {
	secure, _ := c.net.(*transport.TLS)
	return secure
}

func (s *socket) init(nc net.Conn) {
	if inside, ok := nc.(*Inside); ok {
		s.raw, _ = inside.SyscallConn() // so that a blocked connection notices a hang-up
	}
	tcp, ok := layer[*net.TCPConn](nc)
	if !ok {
		return
	}
	s.tcp = tcp
	s.raw, _ = tcp.SyscallConn() // fails only for a zero TCPConn
	_, s.buffered = nc.(*proxyproto.Conn)
	s.direct = s.buffered || nc == net.Conn(tcp)
}

// control calls f with the file descriptor, and reports whether there is an open one.
func (s *socket) control(f func(fd uintptr)) bool { return s.raw != nil && s.raw.Control(f) == nil }

// ReadBuffer supplies the memory for a read.
type ReadBuffer interface {
	// Room returns the bytes to read into.
	Room() []byte
	// Idle reports that no input is ready. The memory may be released; Room is called again when input arrives.
	Idle()
}

// Read waits for input and reads once. Besides I/O errors it returns [ErrWoken], the reason of an interrupt, or
// [os.ErrDeadlineExceeded].
func (c *Conn) Read(into ReadBuffer) (n int, err error) {
	if c.arrival != nil && (len(c.arrival.Input) > 0 || c.Config.Reception != nil) {
		return c.readArrival(into)
	}
	return c.readSocket(into)
}

func (c *Conn) readSocket(into ReadBuffer) (n int, err error) {
	if s, secure := &c.socket, c.secure(); secure != nil || s.direct && !s.buffered && c.turn == 0 {
		if c.gather > 0 {
			c.awaitGathered()
		}
		c.into, c.decrypt, c.blocked = into, secure, false
		err = s.raw.Read(c.receive)
		if err = cmp.Or(err, c.err); err == nil {
			n = c.n
		}
	} else if stream, ok := c.net.(Multiplexed); ok {
		n, err = c.readMultiplexed(stream, into)
	} else {
		if c.gathering {
			s.control(c.stopGathering)
		}
		room := c.room(into)
		n, err = c.net.Read(room)
		s.buffered = s.buffered && (err != nil || n == len(room))
	}
	if n == 0 && err != nil { // after a partial read the error comes again
		return 0, c.readError(err)
	}
	c.facts.Received.Add(uint64(n))
	c.facts.Reads.Add(1)
	return n, nil
}

func (r *reading) room(into ReadBuffer) []byte {
	room := into.Room()
	if r.turn > 0 {
		return room[:min(len(room), r.turn)]
	}
	return room
}

func (r *reading) receiveOnce(fd uintptr) (done bool) {
	if r.decrypt != nil {
		r.n, r.err = r.decrypt.ReadReady(fd, r.room(r.into))
	} else {
		r.n, r.err = transport.Receive(fd, r.room(r.into))
	}
	if r.err == transport.ErrWouldBlock {
		if r.blocked = true; r.gathering {
			r.stopGathering(fd)
		}
		r.into.Idle()
		return false
	}
	return true
}

// Direct reports whether the protocol's bytes go straight to a TCP socket, without TLS or WebSocket.
func (c *Conn) Direct() bool { return c.socket.direct }

// NonBlocking reports whether the connection supports [Output.TryWrite], and waits for input without a [ReadBuffer]'s memory.
// WebSocket does neither.
func (c *Conn) NonBlocking() bool { return c.socket.direct || c.secure() != nil }

// Descriptor returns the socket's file descriptor if polling it shows all input that is ready.
func (c *Conn) Descriptor() (fd int, ok bool) {
	ok = c.socket.direct && !c.socket.buffered && c.socket.control(func(s uintptr) { fd = int(s) })
	return fd, ok
}

// QuickAck makes the kernel acknowledge input now, instead of waiting up to 40 ms for a reply to carry the ack. A client
// with Nagle's algorithm sends its next request only after that ack. It costs a system call.
func (c *Conn) QuickAck() { c.socket.quickAck() }

func (s *socket) quickAck() { s.control(platform.QuickAck) }

// HungUp reports whether the client has closed its side, without reading what it sent.
func (c *Conn) HungUp() bool { return c.socket.hungUp(c.net) }

func (s *socket) hungUp(nc net.Conn) bool {
	if stream, ok := nc.(Multiplexed); ok {
		return stream.HungUp()
	}
	closed := false
	open := s.control(func(fd uintptr) { closed = platform.HungUp(fd) })
	return closed || !open && s.tcp != nil
}

// resetOnClose makes Close drop unsent output and reset the connection.
func (s *socket) resetOnClose() {
	if s.tcp != nil {
		_ = s.tcp.SetLinger(0)
	}
}

// abort closes the socket below all layers of a connection, which ends every read and write.
func abort(nc net.Conn) {
	if tcp, ok := layer[*net.TCPConn](nc); ok {
		nc = tcp
	}
	nc.Close()
}

// progress returns how many bytes the peer has acknowledged, and whether more are waiting for it.
func (c *Conn) progress() (acked uint64, pending bool) {
	if stream, ok := c.net.(Multiplexed); ok {
		return stream.Progress()
	}
	c.socket.control(func(fd uintptr) {
		state := platform.ReadTCPState(fd)
		acked, pending = state.Progress, state.Pending
	})
	return acked, pending
}

// discardInput drops input until the peer hangs up or the read deadline passes.
func discardInput(nc net.Conn) {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		for buf := make([]byte, 512); ; { // most clients send nothing more
			if _, err := nc.Read(buf); err != nil {
				return
			}
		}
	}
	raw, _ := tcp.SyscallConn()
	for ended := false; !ended; {
		err := raw.Read(func(fd uintptr) bool {
			n, errno := platform.Discard(fd)
			if errors.Is(errno, unix.EAGAIN) {
				return false
			}
			ended = errno != 0 && errno != unix.EINTR || errno == 0 && n == 0
			return true
		})
		ended = ended || err != nil
	}
}
