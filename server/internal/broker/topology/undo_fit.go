package topology

import (
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// fitUndo leaves out the messages that the queue would drop at once for a length limit or a newer last value. They stay a loss, which can
// be undone again later. A message whose TTL is over is restored: a queue that delays by dead-lettering must still pass it on.
// The exception is a message whose copy the undo would remove for good.
func (h *Host) fitUndo(u *Undone) (err error) {
	t := h.targetOf(u.Into, &u.Queue)
	if f := u.former; f != nil {
		t.Rules.TTL, t.Rules.MaxLength, t.Rules.MaxBytes, t.Rules.Expires = f.TTL, f.MaxLength, f.MaxBytes, f.Expires
	}
	if u.Into == nil {
		u.Expires = t.Rules.Expires
	}
	t.OldestFirst = t.Rules.Groups
	t.SkipsExpired = u.Kind == past.Move || u.HasLetters() && !t.Rules.DeadLetters
	switch u.Kind {
	case past.Seek: // all must fit, in place of those that leave: see checkRoom
		t.Rules.MaxLength, t.Rules.MaxBytes = -1, -1
	case past.Expiry, past.DroppedLetters:
		u.Edit(func(m *segment.Restored) bool {
			m.Time = t.Now
			return true
		})
	}
	if u.Forecast, err = h.history().Forecast(t, &u.Messages); err != nil || u.Kind == past.Seek {
		return err
	}
	u.Forecast.LeaveOut(&u.Messages)
	switch f := u.Forecast; {
	case u.Count > 0 && (u.Kind == past.Expiry || u.Kind == past.DroppedLetters):
		u.renewal = queue.Renewal{Range: u.Span(), Time: t.Now}
	case u.Count > 0 || u.Kind == past.Deletion: // which also restores the queue and its bindings
	case f.NoRoom > 0:
		return refusal.Errorf(refusal.Precondition, "%s cannot be undone now: the queue has no room for its messages; "+
			"raise the limits or consume some messages first", u.Loss)
	case f.Replaced > 0:
		return refusal.Errorf(refusal.Precondition, "%s cannot be undone now: newer messages in the queue would replace its messages; "+
			"consume those or remove the last-value key first", u.Loss)
	case f.Stale > 0:
		return refusal.Errorf(refusal.Precondition, "%s cannot be undone: the TTL of its messages has ended in that queue; "+
			"move their copies back with 'millrace queue move', which starts the TTL again", u.Loss)
	case u.Finished > 0:
		return refusal.Errorf(refusal.Precondition, "nothing is left to undo of %s: consumers have finished or are processing the copies of %s; "+
			"--include-finished restores those too", u.Loss, units.Count(u.Finished, "message"))
	}
	return nil
}

// frozenQueues deliver nothing, so that no consumer takes a copy that an undo is about to remove.
type frozenQueues map[*queue.Queue]bool

func (f frozenQueues) add(h *Host, q *queue.Queue) {
	if !f[q] {
		f[q] = true
		h.setSeeking(q, queue.Frozen)
	}
}

func (f frozenQueues) release(h *Host) {
	for q := range f {
		h.setSeeking(q, queue.NotSeeking)
	}
	clear(f)
}

// chooseMessages decides which messages an undo restores, and which copies it removes. Unless this is a dry run, the copies stay where they
// are until resume is called. It must be called after an error too, and is idempotent.
func (h *Host) chooseMessages(u *Undone, dryRun bool) (resume func(), err error) {
	resume, hold := func() {}, func(*queue.Queue) {}
	if u.HasLetters() && !dryRun {
		past.LoadCopies(h.history(), u.Lost)
		resumeTransfers, err := h.PauseTransfers()
		if err != nil {
			return resume, err
		}
		frozen := frozenQueues{}
		hold = func(q *queue.Queue) { frozen.add(h, q) }
		resume = func() {
			frozen.release(h)
			resumeTransfers()
		}
	}
	err = h.history().FindFinished(u.Loss, u.Lost, u.WithFinished, hold)
	if err == nil && u.Into != nil && u.former == nil && u.Kind != past.Seek { // which removes messages too, and so may make room
		err = h.admits(u.Into, &u.Messages)
	}
	if err == nil {
		err = h.fitUndo(u)
	}
	if err == nil {
		err = h.history().FindLetters(u.Lost)
	}
	return resume, err
}
