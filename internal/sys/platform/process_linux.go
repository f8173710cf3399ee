//go:build !portable

package platform

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Portable reports whether this build uses the fallbacks.
const Portable = false

// DescriptorDir lists the open descriptors of the process.
const DescriptorDir = "/proc/self/fd"

// ProcPath returns the path of a file below /proc. The caller must expect that it does not exist.
func ProcPath(name string) string { return "/proc/" + name }

// YieldThread lets other threads have the CPU.
func YieldThread() { _, _ = unix.RawSyscallNoError(unix.SYS_SCHED_YIELD, 0, 0, 0) }

// TimerSlack returns by how much the timers of this thread may be late, or 0 if that is unknown.
func TimerSlack() time.Duration {
	slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	return time.Duration(slack)
}

// SetThreadTimerSlack sets the timer slack of this thread. 0 restores its default.
func SetThreadTimerSlack(slack time.Duration) {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0)
}

// SetTimerSlack sets the timer slack of all threads, and later ones inherit it. In an executable built with cgo it does nothing.
func SetTimerSlack(slack time.Duration) {
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0)
}

// SleepPrecisely sleeps to within the thread's timer slack, where time.Sleep wakes up to a millisecond late.
func SleepPrecisely(d time.Duration) {
	for d > 0 {
		left := unix.Timespec{}
		request := unix.NsecToTimespec(d.Nanoseconds())
		if err := unix.ClockNanosleep(unix.CLOCK_MONOTONIC, 0, &request, &left); err != unix.EINTR {
			return
		}
		d = time.Duration(left.Nano())
	}
}
