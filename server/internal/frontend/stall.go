package frontend

import (
	"errors"
	"sync/atomic"
	"time"
)

// ErrNotReading interrupts a connection whose client has read nothing for the stall timeout. The socket is closed.
var ErrNotReading = errors.New("the client has stopped reading")

// stallWatch detects a client that stops in the middle of a message, or stops reading. Such a client holds memory and
// pins log records, and its heartbeats may continue. A client is stalled if two checks in a row see no progress. The
// timer runs only after a write or incomplete input, so an idle connection has none.
type stallWatch struct {
	check      atomic.Pointer[stallCheck] // nil while no check is scheduled
	writing    atomic.Bool                // a blocking write is in progress
	incomplete atomic.Bool                // the reader wants the next check
	due        atomic.Bool                // the reader is to check its input
}

// stallCheck is a scheduled check, with what the previous one saw. Immutable once it is published.
type stallCheck struct {
	timer   *time.Timer
	acked   uint64
	pending bool
}

// watchStalls schedules a check unless one is scheduled already.
func (c *Conn) watchStalls(acked uint64, pending bool) {
	if c.stall.check.Load() != nil || c.Config.StallTimeout <= 0 {
		return
	}
	check := &stallCheck{timer: time.AfterFunc(c.Config.StallTimeout, c.checkStalls), acked: acked, pending: pending}
	if !c.stall.check.CompareAndSwap(nil, check) {
		check.timer.Stop()
	}
}

func (c *Conn) checkStalls() {
	c.restartStallWatch(c.stall.check.Load(), true)
	if c.stall.incomplete.Swap(false) {
		c.stall.due.Store(true)
		c.Wake()
	}
}

// restartStallWatch ends the scheduled check, and schedules another if output is pending. expired says that a whole
// timeout has passed. Writers set their flag before they look for a check, so a write is never left unwatched.
func (c *Conn) restartStallWatch(last *stallCheck, expired bool) {
	if !c.stall.check.CompareAndSwap(last, nil) || last == nil && !expired {
		return
	}
	if last != nil {
		last.timer.Stop()
	}
	writing := c.stall.writing.Load()
	switch acked, pending := c.progress(); {
	case expired && pending && last != nil && last.pending && last.acked == acked:
		c.Interrupt(ErrNotReading)
		c.abort()
	case pending || writing:
		c.watchStalls(acked, pending)
	}
}

// ExpectMore reports that the input ends in the middle of a frame or message. Within the stall timeout Read then
// returns [ErrWoken], and the reader calls CheckInput.
func (c *Conn) ExpectMore() {
	if !c.stall.incomplete.Load() {
		c.stall.incomplete.Store(true)
	}
	c.watchStalls(0, false)
}

// InputCheck is the result of [Conn.CheckInput].
type InputCheck struct {
	Due     bool // a stall timeout has passed since the last check; if not, the other fields are false
	Waited  bool // the broker has stopped reading since then, so the client is not to blame
	Stalled bool // the same frame was incomplete at the last check
}

// CheckInput checks for a stalled frame, of which unread bytes have arrived.
func (c *Conn) CheckInput(unread int) InputCheck {
	if !c.stall.due.Swap(false) {
		return InputCheck{}
	}
	last, waited := c.stalledAt, c.waited
	if c.stalledAt, c.waited = 0, false; unread > 0 {
		c.stalledAt = c.facts.Received.Load() - uint64(unread)
		c.ExpectMore()
	}
	return InputCheck{Due: true, Waited: waited, Stalled: c.stalledAt > 0 && c.stalledAt == last && !waited}
}
