//go:build !portable

package platform

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// MaxSocketPath is the longest path that fits into the address of a Unix socket.
const MaxSocketPath = 107

// Receive reads from a non-blocking socket.
func Receive(fd uintptr, buf []byte) (int, unix.Errno) {
	return transfer(unix.SYS_RECVFROM, fd, buf, 0)
}

// Send writes to a non-blocking socket.
func Send(fd uintptr, buf []byte) (int, unix.Errno) {
	return transfer(unix.SYS_SENDTO, fd, buf, unix.MSG_NOSIGNAL)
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

// Discard drops input of a non-blocking TCP socket, without a buffer or a copy. Its results are those of a read.
func Discard(fd uintptr) (int, unix.Errno) {
	n, _, errno := unix.Syscall6(unix.SYS_RECVFROM, fd, 0, 1<<20, unix.MSG_TRUNC, 0, 0)
	return int(n), errno
}

// HasSendFile says that [SendFile] is supported.
const HasSendFile = true

// SendFile passes a part of a file to a non-blocking socket. The socket refers to the file's pages until the peer has the bytes. cached
// says that they are in memory, so that Go's scheduler need not know of the call: see transfer.
func SendFile(socket, file uintptr, offset int64, n int, cached bool) (int, error) {
	if cached && strconv.IntSize == 64 { // otherwise the call for large offsets has another number
		sent, _, errno := unix.RawSyscall6(unix.SYS_SENDFILE, socket, file, uintptr(unsafe.Pointer(&offset)), uintptr(n), 0, 0)
		if errno != 0 {
			return 0, errno
		}
		return int(sent), nil
	}
	sent, err := unix.Sendfile(int(socket), int(file), &offset, n)
	return max(sent, 0), err
}

// Cork makes a TCP socket send only full segments, until [Uncork].
func Cork(fd uintptr) { setCork(fd, 1) }

// Uncork sends what [Cork] has held back.
func Uncork(fd uintptr) { setCork(fd, 0) }

// setCork does not wait, so it does not notify Go's scheduler: see transfer.
func setCork(fd uintptr, on int32) {
	_, _, _ = unix.RawSyscall6(unix.SYS_SETSOCKOPT, fd, unix.IPPROTO_TCP, unix.TCP_CORK, uintptr(unsafe.Pointer(&on)), unsafe.Sizeof(on), 0)
}

// QuickAck makes a TCP socket acknowledge its input now.
func QuickAck(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) }

// SetLowWater sets how many bytes must arrive before a socket signals the poller, and reports whether it could.
func SetLowWater(fd uintptr, bytes int) bool {
	return unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, bytes) == nil
}

// SocketPair returns two connected Unix sockets that child processes do not inherit.
func SocketPair() ([2]int, error) {
	return unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
}

// EventFile returns an eventfd that is registered with Go's poller.
func EventFile() (*os.File, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "poll event"), nil
}

// PollEvent names a socket that has input or was closed, in its field Fd.
type PollEvent = unix.EpollEvent

// NewPollSet returns an empty set of sockets. The file is registered with Go's poller, and is readable when any of the sockets is.
func NewPollSet() (*os.File, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("epoll: %w", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(fmt.Errorf("epoll: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "epoll"), nil
}

// PollAdd adds a socket to a set.
func PollAdd(set uintptr, fd int) error {
	return unix.EpollCtl(int(set), unix.EPOLL_CTL_ADD, fd, &PollEvent{Events: unix.EPOLLIN | unix.EPOLLRDHUP, Fd: int32(fd)})
}

// PollRemove removes a socket from a set.
func PollRemove(set uintptr, fd int) { _ = unix.EpollCtl(int(set), unix.EPOLL_CTL_DEL, fd, nil) }

// PollReady stores the events of a set without waiting, and returns their number.
func PollReady(set uintptr, events []PollEvent) int {
	n, _ := unix.EpollWait(int(set), events, 0)
	return max(n, 0)
}
