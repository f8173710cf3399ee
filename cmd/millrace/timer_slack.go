package main

import (
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Go's monitor thread wants to wake every 20 µs while anything runs, and is woken by the next write to the log when nothing did. At
// ordinary rates that is a quarter of the broker's CPU time. Go has no setting for it, but the kernel has: by how much a thread's timers may
// be late. No message waits for a timer, unless it is meant to wait. A system call that hangs still loses its processor, in about twice
// the slack.
const (
	kernelTimerSlack = 50 * time.Microsecond
	timerSlack       = time.Millisecond
)

// relaxTimers sets the timer slack of all threads, unless the parent process has changed it from the default.
func relaxTimers() {
	if platform.TimerSlack() == kernelTimerSlack {
		platform.SetTimerSlack(timerSlack)
	}
}
