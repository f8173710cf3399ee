package forward

import (
	"sync"
	"time"
)

// State is how a link is doing.
type State uint8

// The states of a link.
const (
	Starting State = iota // it connects for the first time
	Running
	Stalled // the destination is connected, but blocks or refuses messages
	Down    // an end cannot be reached
)

// Status is a link's state and counters at one moment.
type Status struct {
	State   State
	Cause   string    // why it is stalled or down
	CauseAt time.Time // when Cause was last reported
	Since   time.Time // when State last changed
	Blocked bool      // the destination has blocked its publishers

	Forwarded    int64 // messages that the destination has taken
	Dropped      int64 // messages that a hook has dropped
	Failures     int64 // lost connections and failed attempts to connect
	Pending      int   // messages received and not yet acknowledged
	PendingBytes int
	Limited      bool  // SetLimit was called
	Remaining    int64 // messages until the limit
}

// Meter holds the status of a link across calls of [Run]. The zero value is ready, and any goroutine may use it.
type Meter struct {
	// Reported, unless nil, hears of each report. It must be set before the meter is used, and must not block.
	Reported func(state State, cause string)

	mu     sync.Mutex // a leaf
	status Status
	// returned counts down the messages that went back to the source after a long wait, and narrowed says that the source now delivers
	// them one at a time. See Prefetch.
	returned int64
	narrowed bool
	// See AwaitOldConsumer and AwaitRequeue.
	rivals     rivalry
	sourceLost time.Time
}

// Status returns the current status.
func (m *Meter) Status() Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.status
}

// SetLimit makes [Run] return nil once n more messages are acknowledged. Call it before Run or in [OpenSource]. Only the first call
// counts, so a link that reconnects goes on where it was.
func (m *Meter) SetLimit(n int64) {
	m.update(func(s *Status) {
		if !s.Limited {
			s.Limited, s.Remaining = true, n
		}
	})
}

// Report sets the state and its cause, which may be nil. It is for links that do their work without [Run].
func (m *Meter) Report(state State, cause error) {
	var text string
	m.update(func(s *Status) {
		if s.State != state || s.Since.IsZero() {
			s.State, s.Since = state, time.Now()
		}
		if s.Cause = ""; cause != nil {
			s.Cause, s.CauseAt = cause.Error(), time.Now()
		}
		text = s.Cause
	})
	if m.Reported != nil {
		m.Reported(state, text)
	}
}

// Count adds to the messages that are forwarded and dropped, and takes them off the limit. It is for links that do their work
// without [Run].
func (m *Meter) Count(forwarded, dropped int64) {
	m.update(func(s *Status) {
		s.Forwarded += forwarded
		s.Dropped += dropped
		m.returned = max(m.returned-forwarded-dropped, 0)
		if s.Limited {
			s.Remaining -= forwarded + dropped
		}
	})
}

// fail reports a lost connection, or a failed attempt to connect.
func (m *Meter) fail(cause error) {
	m.update(func(s *Status) { s.Failures++ })
	m.Report(Down, cause)
}

func (m *Meter) update(change func(*Status)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.status)
}
