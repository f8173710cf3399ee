package platform

import (
	"cmp"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	pollHangUp = unix.POLLRDHUP
	clockTotal = unix.CLOCK_BOOTTIME
	clockAwake = unix.CLOCK_MONOTONIC
)

// ErrCorrupt is the error of a file system that has found damage in its own structures.
const ErrCorrupt = unix.EUCLEAN

// Available returns how many bytes a file system has room for. It counts in fragments, which old kernels do not report. The block size is
// only the preferred size of a read or write, and on FUSE it may be larger or smaller.
func Available(stat *unix.Statfs_t) uint64 {
	return stat.Bavail * uint64(cmp.Or(stat.Frsize, stat.Bsize))
}

// TotalMemory returns the bytes of memory in the machine.
func TotalMemory() (uint64, error) {
	var info unix.Sysinfo_t
	err := unix.Sysinfo(&info)
	return uint64(info.Totalram) * uint64(cmp.Or(info.Unit, 1)), err
}

// LockShared takes a lock that conflicts with POSIX write locks, even those of this process. It does not wait. Closing the file unlocks it.
func LockShared(file *os.File) error {
	return unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK})
}

// ReadTCPState returns the state of a TCP socket, and the zero state for any other descriptor.
func ReadTCPState(fd uintptr) TCPState {
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return TCPState{}
	}
	state := TCPState{Progress: info.Bytes_acked, Pending: info.Notsent_bytes > 0 || info.Unacked > 0}
	if !Portable {
		state.Unanswered = info.Retransmits > 0 && info.Last_ack_recv > info.Last_data_sent // both times are ages
		state.Probes, state.Silence = int(info.Probes), time.Duration(info.Last_ack_recv)*time.Millisecond
	}
	return state
}

// SetSendTimeout ends a TCP connection once its output has been stuck for that long.
func SetSendTimeout(fd uintptr, timeout time.Duration) error {
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(timeout.Milliseconds()))
}

// EndWithParent makes a child process get a signal when the thread that started it ends. It returns attr.
func EndWithParent(attr *syscall.SysProcAttr, signal syscall.Signal) *syscall.SysProcAttr {
	attr.Pdeathsig = signal
	return attr
}
