package forward

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// firstRefusalPause and longestRefusalPause bound the pause before a refused message is sent again. They are short, as a full queue
	// with a consumer has room again at once.
	firstRefusalPause   = 2 * time.Millisecond
	longestRefusalPause = time.Second
	// calm is how long no message must have been refused before several are sent at a time again. A full queue may refuse one message
	// and take the next, and only a window of one keeps their order then.
	calm = time.Second
	// patience is how long a destination may be silent about a message before the link counts as stalled.
	patience = 30 * time.Second
)

var errSilent = errors.New("destination: no message has been confirmed for " + patience.String())

// connection is the account of what was sent on one connection to the destination. It is that connection's [Feedback].
type connection struct {
	pump *pump
	ctx  context.Context // ends when the connection fails
	fail context.CancelCauseFunc

	// Owned by the sending goroutine.
	pauses    backoff
	batch     []*Message // for Options.Prepare
	unflushed bool

	// Guarded by the pump's lock.
	flight      []*slot // by the number of the send, as a ring; nil once its outcome is known
	floor, sent uint64  // the sends up to floor have an outcome; only the sending goroutine changes sent
	unsettled   int
	window      int    // sends that may be without an outcome
	cursor      uint64 // number of the message to consider next
	rewind      bool   // a message was refused: nothing is sent until all outcomes are known
	refusedAt   time.Time
	progressed  bool // a message was taken
	advanced    bool // one was taken since the last pause
	explained   bool // the connection has ended for one message, which will not be the next to be sent
	finished    bool
	watchdog    *time.Timer // nil unless it is set
	heardAt     time.Time   // of the last outcome, or of the send that has waited longest for one
}

func newConnection(p *pump) *connection {
	c := &connection{
		pump: p, flight: make([]*slot, p.options.Prefetch+1),
		pauses: backoff{first: firstRefusalPause, longest: min(longestRefusalPause, p.options.Delay)},
	}
	c.ctx, c.fail = context.WithCancelCause(context.Background())
	return c
}

// begin notes that the connection is open. If messages wait, one of them may have made the broker close the last connection, and the
// broker may have stored those before it without a confirm. So they go one by one at first, and the cause stays until one is taken.
func (c *connection) begin() {
	p := c.pump
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.down, c.window = nil, 1
	if held := &p.mu.held; held.untaken(0) == held.tail {
		p.mu.trouble, c.window = nil, len(c.flight)
	}
	p.reportLocked()
}

// finish makes the connection ignore further feedback.
func (c *connection) finish() {
	p := c.pump
	c.fail(nil)
	p.mu.Lock()
	defer p.mu.Unlock()
	c.finished, p.mu.sending = true, nil
	if c.watchdog != nil {
		c.watchdog.Stop()
	}
	p.mayAck.wake()
}

// step is what the sending goroutine does next.
type step uint8

const (
	stepWait step = iota
	stepSend
	stepSetAside
	stepFlush
	stepPrepare
	stepPause
	stepEnd
)

// next decides the next step. For stepSend it returns the message, and counts it as sent.
func (c *connection) next() (step, *slot) {
	p := c.pump
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.mu.sending; s != nil && s.taken {
		p.mayAck.wake()
	}
	p.mu.sending = nil
	stopping := p.ctx.Err() != nil
	mayGoOn := !stopping && !c.rewind && p.mu.blocked == nil
	if mayGoOn {
		switch s := c.dueLocked(); {
		case s == nil, c.unsettled >= c.window:
		case c.unsettled > 0 && (s.Refusal != nil || len(p.mu.detour.closed) > 0 || p.isRiskyLocked(s)):
		case s.Refusal != nil:
			p.mu.sending = s
			return stepSetAside, s
		default:
			c.launchLocked(s)
			return stepSend, s
		}
	}
	switch last := min(p.mu.held.tail, p.mu.end); {
	case c.unflushed:
		c.unflushed = false
		return stepFlush, nil
	case stopping && c.unsettled == 0:
		return stepEnd, nil
	case c.rewind && c.unsettled == 0:
		detouring := len(p.mu.detour.closed) > 0
		if c.advanced && !detouring {
			c.pauses.reset()
		}
		c.rewind, c.advanced, c.cursor = false, false, 0
		if detouring { // if all routes appeared during a pause, the next address would overtake the earlier ones
			p.maySend.wake()
			return stepWait, nil
		}
		return stepPause, nil
	case mayGoOn && c.cursor >= p.mu.prepared && p.mu.prepared < last:
		c.batch = c.batch[:0]
		for n := p.mu.prepared; n < last; n++ {
			c.batch = append(c.batch, &p.mu.held.at(n).Message)
		}
		return stepPrepare, nil
	case mayGoOn && c.unsettled == 0 && len(p.mu.detour.closed) > 0:
		p.mu.detour.giveUp()
		c.cursor = 0
		return stepPause, nil
	}
	return stepWait, nil
}

// dueLocked moves the cursor to the next message that is to be sent and returns it, or nil.
func (c *connection) dueLocked() *slot {
	p := c.pump
	held := &p.mu.held
	if p.options.Prepare == nil {
		p.mu.prepared = held.tail
	}
	for {
		if c.cursor = held.untaken(c.cursor); c.cursor >= min(p.mu.prepared, p.mu.end) {
			return nil
		}
		switch s := held.at(c.cursor); {
		case s.Dropped:
			s.taken = true
			p.mayAck.wake()
		case s.Stored.IsErased():
			if s.Dropped = true; s.unrouted {
				p.mu.detour.since = time.Time{}
			}
			if s.number == held.untaken(0) { // it may have been all that was in the way
				p.mu.trouble = nil
				p.reportLocked()
			}
		case p.mu.detour.skips(s):
			c.cursor++
		default:
			return s
		}
	}
}

func (c *connection) launchLocked(s *slot) {
	c.pump.mu.sending = s
	s.alone, s.overtaken = c.unsettled == 0, s.number < c.pump.mu.newestTaken
	c.cursor++
	c.sent++
	c.flight[c.sent%uint64(len(c.flight))] = s
	c.unflushed = true
	if c.unsettled++; c.unsettled > 1 {
		return
	}
	if c.heardAt = time.Now(); c.watchdog == nil {
		c.watchdog = time.AfterFunc(patience, c.pump.guarded(c.watch))
	}
}

// watch reports a destination that has been silent for too long. The timer is not set again while the link is idle.
func (c *connection) watch() {
	p := c.pump
	p.mu.Lock()
	defer p.mu.Unlock()
	switch left := patience - time.Since(c.heardAt); {
	case c.finished || c.unsettled == 0:
		c.watchdog = nil
	case left > 0:
		c.watchdog.Reset(left)
	default:
		c.watchdog.Reset(patience)
		p.mu.trouble = errSilent
		p.reportLocked()
	}
}

// Settle implements [Feedback].
func (c *connection) Settle(first, last uint64, refusal error) {
	p := c.pump
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.finished {
		return
	}
	size, settled := uint64(len(c.flight)), 0
	for n := max(first, c.floor+1); n <= min(last, c.sent); n++ {
		if s := c.flight[n%size]; s != nil {
			s.taken, c.flight[n%size] = refusal == nil, nil
			settled++
			if s.taken {
				c.noteTakenLocked(s)
			} else if p.judgeLocked(s, refusal) {
				c.advanced = true
			}
		}
	}
	if settled == 0 {
		return
	}
	for c.floor < c.sent && c.flight[(c.floor+1)%size] == nil {
		c.floor++
	}
	c.unsettled -= settled
	c.heardAt = time.Now()
	switch {
	case refusal == nil:
		c.takenLocked(settled)
	case p.options.SetAside != nil && IsUnacceptable(refusal): // it is not sent again, so there is no order to protect
		c.rewind = true
	default:
		c.refusedLocked(refusal)
	}
	p.maySend.wake()
}

func (c *connection) refusedLocked(refusal error) {
	p := c.pump
	refusal = fmt.Errorf("destination: %w", refusal)
	if isFinal(refusal) {
		p.stop(refusal)
	}
	c.rewind, c.window, c.refusedAt = true, 1, c.heardAt
	p.mu.trouble = refusal
	p.reportLocked()
}

// takenLocked widens the window by one for each message, which doubles it with each round trip.
func (c *connection) takenLocked(messages int) {
	p := c.pump
	c.progressed, c.advanced = true, true
	p.mayAck.wake()
	isCalm := !c.rewind && c.heardAt.Sub(c.refusedAt) >= calm
	if isCalm {
		c.window = min(c.window+messages, len(c.flight))
	}
	if held := &p.mu.held; p.mu.trouble != nil && (isCalm || held.untaken(0) == held.tail) {
		p.mu.trouble = nil
		p.reportLocked()
	}
}

// Blocked implements [Feedback].
func (c *connection) Blocked(reason string) {
	p := c.pump
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.finished {
		return
	}
	if p.mu.blocked = nil; reason != "" {
		p.mu.blocked = errors.New("destination: publishers are blocked: " + reason)
	}
	p.reportLocked()
	p.maySend.wake()
}

// Fail implements [Feedback].
func (c *connection) Fail(err error) {
	if _, panicked := errors.AsType[*PanicError](err); panicked {
		c.pump.crash(err)
	}
	c.fail(err)
}
