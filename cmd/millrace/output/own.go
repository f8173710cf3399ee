package output

import (
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// socketWait is how long the kernel may hold up a single write to a socket. It is short, for the runtime writes a panic in hundreds of
// pieces.
const socketWait = 10 * time.Millisecond

// Own makes writes to a file that the process was given return soon whoever reads it, even those that the runtime makes
// itself, and returns a writer to it that waits until all is written. That writer knows no SIGPIPE: when the reader has gone, it returns an
// error, while os.Stderr would end the process.
//
// What a pipe or a terminal does when it is full is a property that all who have it open share, the shell too. So it is
// opened anew, for us alone, under the same number. A socket, as systemd gives, cannot be opened anew; it gets a time-out,
// which its service shares with nobody. Where the kernel refuses, all stays as it was. Files on disks are left alone:
// they have no reader who could stand still.
func Own(file *os.File) io.Writer {
	fd := int(file.Fd())
	var is unix.Stat_t
	if unix.Fstat(fd, &is) != nil {
		return descriptor(fd)
	}
	switch is.Mode & unix.S_IFMT {
	case unix.S_IFSOCK:
		wait := unix.NsecToTimeval(socketWait.Nanoseconds())
		_ = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &wait)
	case unix.S_IFIFO, unix.S_IFCHR:
		own, err := unix.Open(platform.ProcPath(fmt.Sprint("self/fd/", fd)), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
		if err == nil {
			_ = unix.Dup2(own, fd)
			_ = unix.Close(own)
		}
	}
	return descriptor(fd)
}

// descriptor writes to a file that may or may not wait when it is full.
type descriptor int

func (d descriptor) Write(p []byte) (written int, err error) {
	for written < len(p) {
		n, err := unix.Write(int(d), p[written:])
		switch err {
		case nil:
			written += n
		case unix.EINTR:
		case unix.EAGAIN:
			_, _ = unix.Poll([]unix.PollFd{{Fd: int32(d), Events: unix.POLLOUT}}, -1)
		default:
			return written, err
		}
	}
	return written, nil
}
