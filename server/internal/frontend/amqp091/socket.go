package amqp091

import (
	"fmt"
	"io"
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/server/internal/socket"
)

// rawSocket is a TCP connection that is read and written as package socket does.
type rawSocket struct {
	raw     syscall.RawConn
	in, out transfer
	readIt  func(fd uintptr) bool // made once, for each would be an allocation
	writeIt func(fd uintptr) bool
}

// transfer is one call. The reader owns that for reads, who has the writer's turn that for writes.
type transfer struct {
	buf   []byte
	n     int
	errno syscall.Errno // of a read
}

// newRawSocket returns nil for what is no TCP connection.
func newRawSocket(nc net.Conn) *rawSocket {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	s := &rawSocket{raw: raw}
	s.readIt = func(fd uintptr) bool {
		s.in.n, s.in.errno = socket.Receive(fd, s.in.buf)
		return s.in.errno != unix.EAGAIN // else it waits, as any read does
	}
	s.writeIt = func(fd uintptr) bool {
		s.out.n, _ = socket.Send(fd, s.out.buf)
		return true
	}
	return s
}

// Read is that of a [net.Conn].
func (s *rawSocket) Read(buf []byte) (int, error) {
	s.in.buf = buf
	err := s.raw.Read(s.readIt)
	s.in.buf = nil
	switch {
	case err != nil:
		return 0, err
	case s.in.errno != 0:
		return 0, fmt.Errorf("read: %w", s.in.errno)
	case s.in.n == 0:
		return 0, io.EOF
	}
	return s.in.n, nil
}

// writeNow writes what the kernel takes at once, and returns how much that was. Why it was not all shows with the next ordinary write.
func (s *rawSocket) writeNow(buf []byte) int {
	s.out.buf, s.out.n = buf, 0
	_ = s.raw.Write(s.writeIt)
	s.out.buf = nil
	return s.out.n
}
