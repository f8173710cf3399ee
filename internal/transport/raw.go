package transport

import (
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// ErrWouldBlock says that no input is ready. It is a temporary net.Error, so crypto/tls can go on reading after it.
var ErrWouldBlock error = unix.EAGAIN

// Receive reads from a socket without waiting. It returns [ErrWouldBlock] if no input is ready, and io.EOF at the end of the stream.
func Receive(fd uintptr, buf []byte) (int, error) {
	switch n, errno := platform.Receive(fd, buf); {
	case errno == unix.EAGAIN:
		return 0, ErrWouldBlock
	case errno != 0:
		return 0, fmt.Errorf("read: %w", errno)
	case n == 0:
		return 0, io.EOF
	default:
		return n, nil
	}
}

// Send writes as much of buf as a socket takes without waiting. After an error it returns 0; the next blocking write fails too.
// buf must not be a mapped file.
func Send(fd uintptr, buf []byte) int {
	n, _ := platform.Send(fd, buf)
	return n
}
