package queue

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// Credit is what a consumer may still receive. Unlike a prefetch limit, it does not return when deliveries are settled: the client grants
// more.
type Credit struct {
	// Messages may be negative, if the client has lowered its grant below what was already on the way.
	Messages int64
	// Bytes counts bodies, but see [Consumer.UseSentCredit]. A message is delivered only if it fits.
	Bytes int64
	// Used counts the messages that were delivered or given up by a drain.
	Used uint64
	// Drain gives up the rest of the credit as soon as the queue has nothing more for the consumer.
	Drain bool

	tooLarge bool // the next message did not fit, or must be measured first
}

// Unlimited is an amount of credit that is never used up.
const Unlimited = math.MaxInt64

// CreditReport tells a client about its consumer's credit. It must reach the client after the deliveries that were made before it.
type CreditReport struct {
	Consumer  *Consumer
	Credit    Credit
	Available int  // ready messages
	Drained   bool // a drain has just ended
	Active    bool // see [Consumer.Active]
}

// UseCredit makes a new consumer wait for credit. Its returns are counted in every type of queue, because clients that grant credit
// expect a delivery count.
func (c *Consumer) UseCredit() { c.credit = &Credit{Bytes: Unlimited} }

// UsesCredit reports whether UseCredit was called.
func (c *Consumer) UsesCredit() bool { return c != nil && c.credit != nil }

// Credit returns the credit of a consumer that uses it.
func (c *Consumer) Credit() Credit { return *c.credit }

// SetCredit replaces the credit of a consumer that uses it. A drain takes effect with the next dispatch.
func (c *Consumer) SetCredit(credit Credit) {
	q, drained := c.queue, c.credit.Drain
	credit.tooLarge = false
	if *c.credit = credit; q == nil {
		return
	}
	if credit.Drain && !drained {
		if q.agenda.draining == nil {
			q.agenda.draining = make(map[*Queue][]*Consumer)
		}
		q.agenda.draining[q] = append(q.agenda.draining[q], c)
	} else if drained && !credit.Drain {
		q.stopDraining(func(other *Consumer) bool { return other == c })
	}
	c.wake()
	if credit.Drain {
		q.agenda.schedule(q)
	}
}

// ReportCredit adds a report for [Agenda.TakeCreditReports].
func (c *Consumer) ReportCredit() {
	if c.queue != nil {
		c.report(false)
	}
}

func (c *Consumer) report(drained bool) {
	c.queue.agenda.reports = append(c.queue.agenda.reports, CreditReport{c, *c.credit, c.queue.Ready(), drained, c.Active()})
}

// reportActivity notifies a consumer that uses credit when it becomes the single active one, or stops being that.
func (c *Consumer) reportActivity() {
	if c.ReportsActivity() {
		c.report(false)
	}
}

// ReportsActivity reports whether the consumer uses credit and competes to be the single active one of a quorum queue.
func (c *Consumer) ReportsActivity() bool {
	return c.credit != nil && c.Reading == nil && c.queue.Quorum && c.queue.rules.SingleActive
}

// TakeCreditReports returns the reports that were made since the last call, in order.
func (a *Agenda) TakeCreditReports() []CreditReport { return take(&a.reports) }

func (c *Credit) usedUp() bool { return c != nil && (c.Messages <= 0 || c.tooLarge) }

// fits reports whether a message fits the credit. If not, the consumer gets nothing until its credit is set again, so that it misses none.
func (c *Consumer) fits(lsn segment.LSN, size uint32) bool {
	return c.credit == nil || c.credit.Bytes == Unlimited || c.fitsBytes(lsn, size)
}

func (c *Consumer) fitsBytes(lsn segment.LSN, size uint32) bool {
	cost, known := c.cost(lsn, size)
	if !known {
		c.requestSize(lsn)
	}
	c.credit.tooLarge = !known || cost > c.credit.Bytes
	return !c.credit.tooLarge
}

// spend charges a delivery to the consumer's quota and credit.
func (c *Consumer) spend(lsn segment.LSN, size uint32) {
	if c.quota != nil {
		c.quota.messages--
		c.quota.bytes -= int64(size)
	}
	if c.credit == nil {
		return
	}
	c.Session.Window.claim(size)
	if c.credit.Used++; c.credit.Messages != Unlimited {
		c.credit.Messages--
	}
	if c.credit.Bytes != Unlimited {
		cost, _ := c.cost(lsn, size)
		c.credit.Bytes -= cost
	}
}

// finishDrains ends the drains of the consumers for which the queue has nothing more. It follows a hand-out; waits is its result.
func (q *Queue) finishDrains(waits bool) {
	if !q.isDraining() {
		return
	}
	q.stopDraining(func(c *Consumer) bool {
		if c.awaitsSize() || !c.credit.usedUp() && !c.isDrained(waits) {
			return false
		}
		c.finishDrain()
		return true
	})
}

// CutDrainShort ends a consumer's drain although messages may be ready. A browser's drain goes on, because its client would take what it
// has seen for the whole queue.
func (c *Consumer) CutDrainShort() {
	if c.queue != nil && (c.Reading == nil || c.acquiring != nil) {
		c.queue.stopDraining(func(other *Consumer) bool { return other == c })
		c.finishDrain()
	}
}

// finishDrain uses up the remaining credit, and reports that.
func (c *Consumer) finishDrain() {
	credit := c.credit
	if credit.Messages > 0 && credit.Messages != Unlimited {
		credit.Used += uint64(credit.Messages)
	}
	credit.Messages, credit.Drain = 0, false
	c.report(true)
}

func (q *Queue) isDraining() bool { return len(q.agenda.draining) > 0 && q.agenda.draining[q] != nil }

// stopDraining removes the consumers for which done is true from those that drain.
func (q *Queue) stopDraining(done func(*Consumer) bool) {
	if rest := slices.DeleteFunc(q.agenda.draining[q], done); len(rest) > 0 {
		q.agenda.draining[q] = rest
	} else {
		delete(q.agenda.draining, q)
	}
}

// isDrained reports whether a consumer has been given all that it can get now. If it returns false, the queue is dispatched again
// when that may have changed.
func (c *Consumer) isDrained(waits bool) bool {
	q := c.queue
	switch r := c.Reading; {
	case q.stream != nil:
		return q.paused.Load() || q.stream.isAtEnd(c)
	case r != nil:
		return r.caughtUp && len(r.chosen) == 0 && (c.acquiring == nil || len(c.acquiring.returned) == 0)
	case q.paused.Load() || !c.Active() || c.Late() || q.Ready() == 0:
		return true
	case c.HeldBack() && c.Session.Unsettled() > 0: // the client may ack only after the drain
		return true
	case q.line.isReserving(c):
		return false
	}
	return !waits && c.canTake()
}

// Window limits the frames that a client takes on a session whose consumers use credit. A message without an ack leaves its queue when it
// is delivered, and would be lost if its consumer ended while it waited for the window. So it is delivered only if there is room.
//
// Only the front end knows how many frames a message takes. Each delivery claims the fewest that it can take, and the front end corrects that.
type Window struct {
	// FrameSize is the size of the largest frame. It must be set before the first delivery; 0 means that there is no window.
	FrameSize uint32

	end     atomic.Int64 // the limit for claimed
	starved atomic.Bool
	claimed int64 // guarded by the state lock
}

// Claim returns the frames that a delivery with a body of the given size has claimed.
func (w *Window) Claim(size uint32) int64 { return 1 + int64(size/w.FrameSize) }

// Extend gives the window more frames, or takes some. It needs no lock. If it returns true, [Session.Resume] must follow.
func (w *Window) Extend(frames int64) (resume bool) {
	w.end.Add(frames)
	return frames > 0 && w.starved.Swap(false)
}

func (w *Window) claim(size uint32) {
	if w.FrameSize != 0 {
		w.claimed += w.Claim(size)
	}
}

func (w *Window) hasRoom() bool {
	if w.FrameSize == 0 || w.claimed < w.end.Load() {
		return true
	}
	w.starved.Store(true) // before the second check, or Extend could miss it
	return w.claimed < w.end.Load()
}
