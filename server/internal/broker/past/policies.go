package past

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// PolicyChanged is the kind of a [PolicyChange].
const PolicyChanged Kind = "policy"

// PolicyChange is a record that has set or deleted a policy.
type PolicyChange struct {
	Record segment.LSN
	Time   int64 // in ms
	// Change is the record. Reversal is the change that puts the former policy back; it is nil if an older version wrote the record.
	Change, Reversal *state.Change
	// Batch has all changes that were made together with it, as by an import, and itself. They are undone together.
	Batch []*PolicyChange
	// Next is the policy's next change, or nil.
	Next *PolicyChange
	// Limited has the queues whose limits it made stricter while they had messages.
	Limited []PolicyVictim
	// Dropping has the last record in which each queue has dropped, expired or dead-lettered messages. It may precede the change.
	Dropping map[segment.QueueID]segment.LSN
	// Unused has the queues that the broker itself deleted before the next change, for whatever reason.
	Unused []PolicyVictim
}

// PolicyVictim is a queue that the change of a policy may have cost messages, and the record that says so.
type PolicyVictim struct {
	Record segment.LSN
	Queue  queue.Declaration // of a limited queue, only the name and the id
	Count  int               // about how many messages the limit removed at once
}

// IsOf reports whether the change concerns a policy.
func (c *PolicyChange) IsOf(p *policy.Policy) bool {
	return c.Change.Policy.Name == p.Name && c.Change.Policy.Operator == p.Operator
}

// policyLead is more than the time from the first record of a change to its last, in any shard.
const policyLead = 10 * time.Minute

// PolicyChangeAt returns the change in a record, or the one that a queue's limit in that record precedes. It returns nil for other records.
func (h History) PolicyChangeAt(record segment.LSN) (*PolicyChange, error) {
	if !h.Log.HasAny(segment.Range{From: record, To: record}) {
		return nil, nil
	}
	var at int64
	err := h.walk(record, record, func(r segment.Record, _ []segment.QueueID) error {
		return h.changes(r, func(c *state.Change) {
			if r.Kind() == segment.KindTopology && (isOfPolicy(c) || isLimit(c)) {
				at = r.Time()
			}
		}, "policy.", string(schema.Limited))
	})
	if at == 0 || err != nil {
		return nil, err
	}
	all, err := h.PolicyChanges(at)
	for _, c := range all {
		if c.Record == record || slices.ContainsFunc(c.Limited, func(v PolicyVictim) bool { return v.Record == record }) {
			return c, err
		}
	}
	return nil, err
}

func isOfPolicy(c *state.Change) bool { return c.Op == schema.PutPolicy || c.Op == schema.DeletePolicy }

func isLimit(c *state.Change) bool { return c.Note != nil && c.Note.How == schema.Limited }

// limitReasons are those of the settles that a TTL or a length limit can cause.
var limitReasons = []segment.SettleReason{segment.SettleDrop, segment.SettleExpire, segment.SettleTransfer}

// PolicyChanges returns the changes from shortly before a time on, oldest first.
func (h History) PolicyChanges(since int64) (all []*PolicyChange, err error) {
	var limited []PolicyVictim
	var used bool // a change has followed those limits
	var inEffect []*PolicyChange
	dropping := make(map[segment.QueueID]segment.LSN)
	from := max(h.undoStarts(nil)[0], h.Log.Find(time.UnixMilli(since).Add(-policyLead)))
	err = h.skimming(0).walk(from, h.Log.Last(), func(r segment.Record, _ []segment.QueueID) error {
		if r.Kind() == segment.KindSettle && slices.Contains(limitReasons, r.SettleReason()) {
			s, err := r.Settle()
			dropping[s.Queue] = r.LSN()
			return err
		} else if r.Kind() != segment.KindTopology {
			return nil
		}
		return h.changes(r, func(change *state.Change) {
			switch {
			case isLimit(change):
				if used {
					limited, used = nil, false
				}
				limited = append(limited, PolicyVictim{r.LSN(), queue.Declaration{Name: change.Note.Name, ID: change.Queue.ID}, change.Note.Count})
			case isOfPolicy(change):
				if used && all[len(all)-1].Record+1 != r.LSN() { // the changes of one batch share their limits
					limited = nil
				}
				c := &PolicyChange{Record: r.LSN(), Time: r.Time(), Change: change, Limited: limited, Dropping: dropping}
				_ = change.EachDefined(func(reversal *state.Change) { c.Reversal = reversal }) // a malformed one cannot be undone
				if i := slices.IndexFunc(inEffect, func(old *PolicyChange) bool { return old.IsOf(&change.Policy) }); i >= 0 {
					inEffect[i].Next = c
					inEffect = slices.Delete(inEffect, i, i+1)
				}
				if len(all) > 0 && c.continues(all[len(all)-1]) {
					c.Batch = all[len(all)-1].Batch
				}
				c.Batch = append(c.Batch, c)
				all, inEffect, used = append(all, c), append(inEffect, c), true
			case change.Op == schema.DeleteQueue && change.By.User == "":
				_ = change.EachDefined(func(entry *state.Change) { // likewise
					for i := 0; i < len(inEffect) && entry.Op == schema.DeclareQueue; i++ {
						inEffect[i].Unused = append(inEffect[i].Unused, PolicyVictim{Record: r.LSN(), Queue: entry.Queue})
					}
				})
			}
		}, "policy.", string(schema.Limited), schema.DeleteQueue)
	})
	for i := len(all) - 1; i > 0; i-- { // only the last of a batch has all of it so far
		if all[i].continues(all[i-1]) {
			all[i-1].Batch = all[i].Batch
		}
	}
	return all, err
}

// continues reports whether two changes were made together: by one plan, or by definitions, which name no user.
func (c *PolicyChange) continues(previous *PolicyChange) bool {
	by := c.Change.By
	return c.Record == previous.Record+1 && by == previous.Change.By && (by.Plan != 0 || by.User == "" && c.Time == previous.Time)
}

// Changes returns those of the batch.
func (c *PolicyChange) Changes() (all []*state.Change) {
	for _, one := range c.Batch {
		all = append(all, one.Change)
	}
	return all
}

// Reversals returns those of the batch.
func (c *PolicyChange) Reversals() (all []*state.Change) {
	for _, one := range c.Batch {
		all = append(all, one.Reversal)
	}
	return all
}

// journalLag is more than the time from a removal to its record, in ms.
const journalLag = 1000

// LossesBy returns the series of some kinds that a queue has had under a change, and that have not been undone.
func (h History) LossesBy(change *PolicyChange, v PolicyVictim, kinds []Kind) ([]*Loss, error) {
	starts := h.undoStarts(h.Host.QueueNamed(v.Queue.Name))
	after, _ := slices.BinarySearch(starts, v.Record+1)
	c, err := h.chronicle(Query{Queue: v.Queue.Name}, starts[max(after-1, 0)])
	return slices.DeleteFunc(c.losses, func(l *Loss) bool {
		later := change.Next != nil && l.Time > change.Next.Time+journalLag
		return later || l.Queue.ID != v.Queue.ID || l.undoneBy != 0 || !slices.Contains(kinds, l.Kind) || !l.Narrow(segment.Range{From: v.Record, To: l.Records.To})
	}), err
}
