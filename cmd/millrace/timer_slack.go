package main

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Go's monitor thread wants to wake every 20 µs while anything runs, and is woken by the next write to the log when nothing did. At
// ordinary rates that is a quarter of the broker's CPU time. Go has no setting for it, but the kernel has: by how much a thread's timers may
// be late. No message waits for a timer, unless it is meant to wait. A system call that hangs still loses its processor, in about twice
// the slack.
const (
	kernelTimerSlack = 50 * time.Microsecond
	timerSlack       = time.Millisecond
)

// relaxTimers gives all threads timerSlack, unless whoever started the process has chosen one. Later threads inherit it. In an executable
// built with cgo it does nothing, which costs only time.
func relaxTimers() {
	if now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err == nil && time.Duration(now) == kernelTimerSlack {
		_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	}
}
