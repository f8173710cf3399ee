package mqtt

import (
	"io"
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/server/internal/socket"
)

// input reads from a connection. It has no buffer of its own: while nothing comes there is none at all, and what was read is handled
// in a borrowed one. Only the part of a packet that is not complete is kept.
type input struct {
	kept   []byte
	buffer *readBuffer // borrowed for what is being handled
	raw    syscall.RawConn
	readIt func(fd uintptr) bool // readSocket, made once: each would be an allocation
	looked bool                  // whether there is a raw
	n      int
	err    error
}

type readBuffer [32 << 10]byte

var readBuffers = sync.Pool{New: func() any { return new(readBuffer) }}

// read waits for input and returns all that is not handled yet. It is borrowed until keep is called.
func (in *input) read(c *conn) ([]byte, error) {
	if !in.looked {
		in.looked = true
		if socket, ok := c.net.(*net.TCPConn); ok {
			in.raw, _ = socket.SyscallConn()
			in.readIt = in.readSocket
		}
	}
	if err := in.fill(c.net); err != nil {
		in.release()
		return nil, err
	}
	c.facts.Received.Add(uint64(in.n))
	c.facts.Reads.Add(1)
	c.server.received.bytes.Add(uint64(in.n))
	if len(in.kept) == 0 {
		return in.buffer[:in.n], nil
	}
	in.kept = append(in.kept, in.buffer[:in.n]...) // grows with what has come, whatever the packet's length promises
	return in.kept, nil
}

// fill reads once.
func (in *input) fill(nc net.Conn) error {
	if in.raw != nil {
		return in.fillRaw()
	}
	in.buffer = readBuffers.Get().(*readBuffer)
	if len(in.kept) == 0 { // TLS and the like have to be asked for something
		in.release()
		var first [1]byte
		if _, err := io.ReadFull(nc, first[:]); err != nil {
			return err
		}
		in.buffer = readBuffers.Get().(*readBuffer)
		in.buffer[0], in.n = first[0], 1
		return nil
	}
	var err error
	if in.n, err = nc.Read(in.buffer[:]); in.n > 0 {
		return nil // an error will come again
	}
	return err
}

// fillRaw reads from a socket. The buffer is borrowed when there is something to read.
func (in *input) fillRaw() error {
	in.n, in.err = 0, nil
	if err := in.raw.Read(in.readIt); err != nil {
		return err
	}
	if in.err == nil && in.n == 0 {
		return io.EOF
	}
	return in.err
}

func (in *input) readSocket(fd uintptr) (done bool) {
	if in.buffer == nil {
		in.buffer = readBuffers.Get().(*readBuffer)
	}
	n, errno := socket.Receive(fd, in.buffer[:])
	switch errno {
	case 0:
		in.n = n
	case unix.EAGAIN:
		in.release()
		return false
	default:
		in.err = errno
	}
	return true
}

// keep keeps what is left of an incomplete packet, and gives the buffer back.
func (in *input) keep(rest []byte) {
	switch {
	case len(rest) == 0:
		in.kept = nil
	case len(in.kept) > 0:
		in.kept = in.kept[:copy(in.kept, rest)]
	default:
		in.kept = append([]byte(nil), rest...)
	}
	in.release()
}

func (in *input) release() {
	if in.buffer != nil {
		readBuffers.Put(in.buffer)
		in.buffer = nil
	}
}
