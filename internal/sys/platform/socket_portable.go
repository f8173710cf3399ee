//go:build !linux || portable

package platform

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// MaxSocketPath is the longest path that fits into the address of a Unix socket.
const MaxSocketPath = 103

// Receive reads from a non-blocking socket.
func Receive(fd uintptr, buf []byte) (int, unix.Errno) {
	return retry(func() (int, error) { return unix.Read(int(fd), buf) })
}

// Send writes to a non-blocking socket. Go ignores the SIGPIPE that this may raise.
func Send(fd uintptr, buf []byte) (int, unix.Errno) {
	return retry(func() (int, error) { return unix.Write(int(fd), buf) })
}

// retry repeats a system call that a signal has interrupted.
func retry(call func() (int, error)) (int, unix.Errno) {
	for {
		n, err := call()
		if errno, _ := err.(unix.Errno); errno != unix.EINTR {
			return max(n, 0), errno
		}
	}
}

// Discard reads input of a non-blocking socket and drops it.
func Discard(fd uintptr) (int, unix.Errno) {
	var buf [4096]byte
	return Receive(fd, buf[:])
}

// HasSendFile says that [SendFile] is supported.
const HasSendFile = false

// SendFile is unsupported.
func SendFile(_, _ uintptr, _ int64, _ int, _ bool) (int, error) { return 0, errors.ErrUnsupported }

// Cork does nothing.
func Cork(uintptr) {}

// Uncork does nothing.
func Uncork(uintptr) {}

// QuickAck does nothing.
func QuickAck(uintptr) {}

// SetLowWater does nothing. On BSD systems the mark would also keep a non-blocking read from returning fewer bytes.
func SetLowWater(uintptr, int) bool { return false }

// SocketPair returns two connected Unix sockets that child processes do not inherit.
func SocketPair() ([2]int, error) {
	const buffer = 208 << 10 // as on Linux; the default of macOS is 8 KiB
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return fds, err
	}
	for _, fd := range fds {
		unix.CloseOnExec(fd)
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, buffer)
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, buffer)
	}
	return fds, nil
}

// EventFile is unsupported.
func EventFile() (*os.File, error) { return nil, errors.ErrUnsupported }

// PollEvent names a socket that has input or was closed.
type PollEvent struct{ Fd int32 }

// NewPollSet is unsupported.
func NewPollSet() (*os.File, error) { return nil, errors.ErrUnsupported }

// PollAdd is unsupported.
func PollAdd(uintptr, int) error { return errors.ErrUnsupported }

// PollRemove does nothing.
func PollRemove(uintptr, int) {}

// PollReady finds no events.
func PollReady(uintptr, []PollEvent) int { return 0 }
