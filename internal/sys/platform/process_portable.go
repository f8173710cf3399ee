//go:build !linux || portable

package platform

import "time"

// Portable reports whether this build uses the fallbacks.
const Portable = true

// DescriptorDir lists the open descriptors of the process.
const DescriptorDir = "/dev/fd"

// ProcPath returns the empty path, which names no file.
func ProcPath(string) string { return "" }

// YieldThread does nothing.
func YieldThread() {}

// TimerSlack is unknown.
func TimerSlack() time.Duration { return 0 }

// SetThreadTimerSlack does nothing.
func SetThreadTimerSlack(time.Duration) {}

// SetTimerSlack does nothing.
func SetTimerSlack(time.Duration) {}

// SleepPrecisely is [time.Sleep].
func SleepPrecisely(d time.Duration) { time.Sleep(d) }
