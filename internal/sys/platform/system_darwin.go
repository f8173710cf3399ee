package platform

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	pollHangUp = unix.POLLHUP // also reported for a half-closed socket
	clockTotal = unix.CLOCK_MONOTONIC_RAW
	clockAwake = unix.CLOCK_UPTIME_RAW
)

// ErrCorrupt is an ordinary I/O error.
const ErrCorrupt = unix.EIO

// Available returns how many bytes a file system has room for.
func Available(stat *unix.Statfs_t) uint64 { return stat.Bavail * uint64(stat.Bsize) }

// TotalMemory returns the bytes of memory in the machine.
func TotalMemory() (uint64, error) { return unix.SysctlUint64("hw.memsize") }

// LockShared takes a lock that conflicts with POSIX write locks, as flock does on BSD systems. It does not wait.
func LockShared(file *os.File) error { return unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB) }

// ReadTCPState returns the state of a TCP socket, and the zero state for any other descriptor.
func ReadTCPState(fd uintptr) TCPState {
	info, err := unix.GetsockoptTCPConnectionInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_CONNECTION_INFO)
	if err != nil {
		return TCPState{}
	}
	return TCPState{Progress: info.Txbytes - info.Txretransmitbytes, Pending: info.Snd_sbbytes > 0}
}

// SetSendTimeout ends a TCP connection once it has retransmitted for that long.
func SetSendTimeout(fd uintptr, timeout time.Duration) error {
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RXT_CONNDROPTIME, int(timeout.Seconds()))
}

// EndWithParent returns attr unchanged: a child outlives a parent that is killed.
func EndWithParent(attr *syscall.SysProcAttr, _ syscall.Signal) *syscall.SysProcAttr { return attr }
