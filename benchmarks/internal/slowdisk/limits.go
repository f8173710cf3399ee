package slowdisk

import "time"

// The limits of the disk.
const (
	Latency             = time.Millisecond
	OperationsPerSecond = 3000
	BytesPerSecond      = 125_000_000

	maxOperation = 256 << 10 // bytes
	// burst is the unused time that the disk makes up for later.
	burst = 10 * time.Millisecond
)

// schedule serves operations in the order of their arrival.
type schedule struct{ busyUntil time.Time }

// admit returns when an operation that arrives now is complete. It occupies the disk for as long as the stricter limit demands.
func (s *schedule) admit(now time.Time, bytes int) time.Time {
	cost := max(time.Second/OperationsPerSecond, time.Duration(bytes)*time.Second/BytesPerSecond)
	s.busyUntil = later(s.busyUntil, now.Add(-burst)).Add(cost)
	return later(s.busyUntil, now).Add(Latency)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
