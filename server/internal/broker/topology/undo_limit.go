package topology

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// limitedStream returns the stream whose stricter policy a query may mean, or nil.
func (h *Host) limitedStream(query past.Query) *queue.Queue {
	if !slices.Contains([]past.Kind{"", past.Limit, past.Overflow, past.Expiry}, query.Kind) {
		return nil
	}
	q := h.QueueNamed(query.Queue)
	for _, l := range h.History().Pins.Losses {
		if l.Kind != pins.Limited && query.Kind != past.Limit || !l.Cold || l.VHost != h.ID || query.Record != 0 && l.Record != query.Record {
			continue
		}
		if query.Queue == "" {
			q = h.QueueWithID(l.Queue)
		}
		if q != nil && q.Stream && slices.Contains(q.Lineage(), l.Queue) {
			return q
		}
	}
	return nil
}

// findLimit sets u.Loss if a query means what a policy has removed from a stream with a cold part.
func (c *Caller) findLimit(query past.Query, u *Undone) (err error) {
	h := c.Host
	q := h.limitedStream(query)
	if q == nil {
		return nil
	} else if err := c.mayRestoreTo(q.Name); err != nil {
		return err
	}
	switch u.limit, err = h.of.cfg.Tier().PlanUndo(h.Host, q, query.Record, query.Kind == past.Limit); {
	case err != nil:
		return refusal.Errorf(refusal.Precondition, "the messages that a policy has removed from stream '%s' cannot be found now: %v", q.Name, err)
	case u.limit == nil:
		u.lacksNothing = true
		return refusal.Errorf(refusal.Precondition, "stream '%s' in vhost '%s' lacks no messages that a new policy has removed", q.Name, h.Name)
	}
	u.Loss = &past.Loss{Kind: past.Limit, Records: segment.Range{From: u.limit.Record, To: u.limit.Record}, Time: u.limit.Time, Queue: q.Declaration}
	return nil
}

// undoLimit is [Caller.reverse] for a loss of findLimit.
func (c *Caller) undoLimit(u *Undone, dryRun bool) error {
	h, plan := c.Host, u.limit
	if u.former != nil {
		plan.Messages, plan.OverLimit = plan.Messages+plan.OverLimit, 0
	}
	u.Lost, u.Forecast = new(past.Lost), &past.Forecast{NoRoom: plan.OverLimit}
	u.addCold(plan.Returned)
	switch {
	case plan.Messages == 0 && plan.OverLimit > 0:
		return refusal.Errorf(refusal.Precondition, "%s cannot be undone now: the stream's retention would remove its %s again; "+
			"correct the policy first", u.Loss, units.Count(plan.OverLimit, "message"))
	case plan.Messages == 0:
		return refusal.Errorf(refusal.Precondition, "%s cannot be undone: neither the target nor the log has its %s", u.Loss, units.Count(plan.Missing, "message"))
	case dryRun:
		return nil
	}
	if err := h.of.cfg.Tier().Undo(plan); err != nil {
		return refusal.Errorf(refusal.Precondition, "%s cannot be undone now: %v; try again", u.Loss, err)
	}
	h.of.Restored[state.Undo].Add(uint64(plan.Messages))
	c.LogRemoval(state.RemovalNote{How: schema.LimitUndone, Name: u.Queue.Name, Count: plan.Messages})
	return h.settleRestore()
}

// addCold counts the cold messages of an undo.
func (u *Undone) addCold(r tiering.Returned) {
	u.Cold, u.Missing = r, u.Missing+r.Missing
	u.Partial = u.Partial || r.Missing > 0 || r.Unchecked != nil
}

// refill uploads the messages of a restored stream whose fragments the target lacks, and counts those that stay missing.
func (h *Host) refill(u *Undone) {
	missing, bytes := h.of.cfg.Tier().Refill(h.Host, h.QueueNamed(u.Queue.Name), u.Cold)
	u.Cold.Messages, u.Cold.Bytes, u.Cold.Missing = u.Cold.Messages-missing, u.Cold.Bytes-bytes, u.Cold.Missing+missing
	u.Missing, u.Partial = u.Missing+missing, u.Partial || missing > 0
}

// streamAgain sets the state with which a deleted stream comes back, and counts its cold messages. Missing fragments stay in the cold part,
// because they may only be misplaced. failed is as for [tiering.Tier.Check].
//
// If the target has messages that the log has lost, those no longer count as missing in found, which keeps only the later local ones.
func (h *Host) streamAgain(l *past.Loss, found *past.Lost, failed error) (r tiering.Returned, err error) {
	s, err := h.history().StreamState(l, &found.Messages)
	if err != nil {
		return r, err
	}
	tier := h.of.cfg.Tier()
	r = tier.Check(&l.Queue, &s, l.Lineage(), failed)
	shed, rest, gained, err := h.history().ShedUploaded(l, &s, found)
	if err != nil {
		return r, err
	}
	if gained > 0 && tier.HasTarget() {
		if more := tier.Check(&l.Queue, &shed, l.Lineage(), cmp.Or(failed, r.Unchecked)); more.Missing-r.Missing < gained { // or the target lacks them too
			s, r, found.Messages, found.Missing = shed, more, rest, found.Missing-gained
			found.Partial = found.Missing > 0
		}
	}
	if s.Cold == nil {
		forgotten, _ := l.Stream.Cold.Size()
		r.Missing = int(forgotten)
	} else if r.Missing > 0 {
		s.ColdDoubts |= 1
	}
	l.Stream = s
	return r, nil
}
