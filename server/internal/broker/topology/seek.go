package topology

import (
	"cmp"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Sought describes the effects of a seek.
type Sought struct {
	*past.Sought
	To       time.Time
	Forecast *past.Forecast
	Removed  past.Leaving
	Record   segment.LSN // of the seek; 0 after a dry run, or if there was nothing to change
	NoDryRun bool        // the time was given as a text, and there was no dry run to keep to
}

// Seek moves a queue to a time: its older messages leave, and those that it has received since then return. Unacked messages stay with
// their consumers. With dryRun it only reports what it would do. Errors are *refusal.Error unless the log fails.
func (c *Caller) Seek(name string, to time.Time, dryRun bool) (s Sought, err error) {
	h := c.Host
	q, err := c.findSeekable(router.CleanName(name))
	if err != nil {
		return s, err
	}
	defer h.of.cfg.KeepHistory()()
	if err := h.of.cfg.AwaitJournal(); err != nil { // for scheduled messages that have just left
		return s, err
	}
	cut, err := h.history().Cut(q, to)
	if err != nil {
		return s, err
	}
	if !dryRun {
		// A message that was consumed during the search would be missing among those that return.
		h.setSeeking(q, queue.Searching)
		defer h.setSeeking(q, queue.NotSeeking)
	}
	if s.Sought, err = h.history().Seek(q, cut, h.of.cfg.Now()); err != nil {
		return s, err
	}
	t := h.targetOf(q, nil)
	t.Cut = cut
	t.Rules.MaxLength, t.Rules.MaxBytes = -1, -1 // see checkRoom
	if s.Forecast, err = h.history().Forecast(t, &s.Messages); err != nil {
		return s, err
	}
	s.To = to
	restore := &state.Restore{Cause: state.Seek, Seek: &state.SeekDetails{To: state.SeekTime(to)}, Messages: &s.Messages}
	s.Removed, s.Record, err = c.reposition(q, restore, dryRun, func() (past.Leaving, error) { return h.history().Older(q, cut) })
	return s, err
}

func (c *Caller) findSeekable(name string) (*queue.Queue, error) {
	h := c.Host
	if err := cmp.Or(c.MayUse(access.Read, access.Queue(name)), c.MayUse(access.Write, access.Queue(name))); err != nil {
		return nil, err
	}
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	q, err := c.FindLocked(name)
	if err == nil && q.Stream {
		err = refusal.Errorf(refusal.Precondition, "cannot seek stream '%s' in vhost '%s': each of its consumers has its own position; "+
			"consume with x-stream-offset set to a timestamp or an age instead", name, h.Name)
	}
	return q, err
}

// undoSeek restores the messages that a seek has removed, and removes those that it has restored.
func (c *Caller) undoSeek(u *Undone, dryRun bool) (err error) {
	q := u.Into
	restore := &state.Restore{Cause: state.Undo, Undoes: u.Records, Seek: &state.SeekDetails{To: u.Seek.To}, Messages: &u.Messages}
	u.Removed, _, err = c.reposition(q, restore, dryRun, func() (past.Leaving, error) { return c.Host.history().Remaining(q, u.Lost) })
	return err
}

// reposition commits a restore in one batch with the removal of the messages that find returns, and waits until that is safe.
func (c *Caller) reposition(q *queue.Queue, r *state.Restore, dryRun bool, find func() (past.Leaving, error)) (past.Leaving, segment.LSN, error) {
	h := c.Host
	if dryRun {
		leaving, err := find()
		if err == nil {
			err = h.checkRoom(q, r, &leaving)
		}
		return leaving, 0, err
	}
	end, err := h.announce(q)
	defer end()
	if err != nil {
		return past.Leaving{}, 0, err
	}
	var record segment.LSN
	h.setSeeking(q, queue.Frozen)
	leaving, err := find()
	if err == nil && (r.Cause == state.Undo || r.Messages.Count+leaving.Count > 0) {
		record, err = c.commitSeek(q, r, &leaving)
	}
	h.setSeeking(q, queue.NotSeeking)
	if err != nil {
		return leaving, 0, err
	}
	return leaving, record, h.settleRestore()
}

func (c *Caller) commitSeek(q *queue.Queue, r *state.Restore, leaving *past.Leaving) (segment.LSN, error) {
	h := c.Host
	h.Topology.Lock()
	defer h.Topology.Unlock()
	if err := h.checkRoom(q, r, leaving); err != nil {
		return 0, err
	}
	if err := h.prepareRestore(q, r.Messages); err != nil {
		return 0, err
	}
	h.LockQueues()
	r.Seek.Removed, r.Seek.Ranges, r.Seek.Delivered = leaving.Count, leaving.Ranges, q.DeliveredUpTo()
	h.UnlockQuiet()
	return h.commit(&state.Change{Op: schema.RestoreQueue, Queue: q.Declaration, Restore: r, By: c.author()})
}

// checkRoom refuses a seek, or its undo, that would exceed a length limit: the queue would drop the very messages that were asked for.
func (h *Host) checkRoom(q *queue.Queue, r *state.Restore, leaving *past.Leaving) error {
	m, advice := r.Messages, "choose a later time"
	fits := h.fits(q, m, leaving.Ranges)
	h.LockQueues()
	defer h.UnlockQuiet()
	switch {
	case q.Deleted():
		return h.NoQueue(q.Name)
	case fits:
		return q.Err()
	case r.Cause == state.Undo:
		advice = "consume some messages first"
	}
	return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' has no room for %s (%d bytes); "+
		"raise its length limits or %s", q.Name, h.Name, units.Count(m.Count, "more message"), m.Bytes, advice)
}

func (h *Host) setSeeking(q *queue.Queue, phase queue.SeekPhase) {
	h.LockQueues()
	defer h.UnlockAndDispatch()
	q.SetSeeking(phase)
}
