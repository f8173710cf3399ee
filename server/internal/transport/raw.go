package transport

import (
	"fmt"
	"io"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ErrWouldBlock says that no input is ready. It is a temporary net.Error, so crypto/tls can go on reading after it.
var ErrWouldBlock error = unix.EAGAIN

// Receive reads from a socket without waiting. It returns [ErrWouldBlock] if no input is ready, and io.EOF at the end of the stream.
func Receive(fd uintptr, buf []byte) (int, error) {
	switch n, errno := transfer(unix.SYS_RECVFROM, fd, buf, 0); {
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
func Send(fd uintptr, buf []byte) int {
	n, _ := transfer(unix.SYS_SENDTO, fd, buf, unix.MSG_NOSIGNAL)
	return n
}

// transfer makes a non-blocking recvfrom or sendto call without notifying Go's scheduler, which would wake a thread to
// watch it every 20 µs. buf must not be a mapped file: a slow page fault would hold up the whole process.
func transfer(call, fd uintptr, buf []byte, flags uintptr) (int, unix.Errno) {
	for {
		n, _, errno := unix.RawSyscall6(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(buf))), uintptr(len(buf)), flags|unix.MSG_DONTWAIT, 0, 0)
		switch errno {
		case 0:
			return int(n), 0
		case unix.EINTR:
		default:
			return 0, errno
		}
	}
}
