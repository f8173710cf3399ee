package state

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The methods of Batch that stage a step need a host that holds branches, and take the state lock. After an error the batch is unchanged.

// QueueFull is the name of a queue that has no room for a message.
type QueueFull string

// Error implements error.
func (name QueueFull) Error() string { return "queue '" + string(name) + "' exceeded maximum length" }

// HeldBytes returns what a message counts towards [BranchLimits.Bytes].
func HeldBytes(p *message.Message) int64 { return int64(len(p.Header.Raw) + p.Size()) }

// Check refuses a branch that exceeds the limits. messages includes its acknowledgements. Errors are *refusal.Error.
func (l *BranchLimits) Check(messages int, bytes int64) error {
	if messages > l.Messages {
		return refusal.AtLimit(refusal.Precondition, "a transaction can have at most %d messages and acknowledgements; split it, or raise the limit", l.Messages)
	}
	if bytes > l.Bytes {
		return refusal.AtLimit(refusal.Precondition, "a transaction can have at most %d bytes of messages; split it, or raise the limit", l.Bytes)
	}
	return nil
}

// mayGrowLocked refuses a step for which the host has no room.
func (b *Batch) mayGrowLocked(h *Host, v *branchView) error {
	s, t, most := b.branches, &h.Branches, h.of.cfg.Branches.Open
	if !v.known() && len(t.xa.byID)+len(t.open.byID)+s.opened >= most {
		return refusal.AtLimit(refusal.Precondition, "vhost '%s' has reached its limit of %d open transactions; commit or roll back some", h.Name, most)
	}
	if s.room { // a batch is small, so one check will do
		return nil
	}
	if full, ok := errors.AsType[*refusal.Error](h.Memory.Objects.Check(branchBytes + heldBytes)); ok {
		return refusal.AtLimit(refusal.Precondition, "no memory for another open transaction: %s; commit or roll back some", full.Text)
	}
	s.room = true
	return nil
}

// Prepare opens an XA branch with the entries that it has accepted. The caller must then call Hold for each of its messages.
// The batch becomes exact: see [ErrBranchChanged]. Once it is committed, the slice belongs to the branch. Errors are *refusal.Error.
func (b *Batch) Prepare(h *Host, id BranchID, user access.Identity, accepted []queue.Accepted, messages int, now int64) error {
	h.LockQueues()
	v := b.viewLocked(h, id)
	err := b.mayGrowLocked(h, &v)
	h.UnlockQuiet()
	if v.known() {
		return refusal.Errorf(refusal.Precondition, "transaction %s has already been prepared", id)
	} else if err != nil {
		return err
	}
	s := b.branches
	s.exact, s.promised = true, int32(messages)
	s.record.User, s.record.Messages = schema.BranchUser(user), uint64(messages)
	for i := range accepted {
		a := &accepted[i]
		a.By = nil // it would keep the consumer's connection in memory for as long as the branch is open
		s.record.Accepted = append(s.record.Accepted, schema.AcceptedEntry{Queue: uint64(a.Queue.ID), Record: uint64(a.LSN())})
	}
	c := branchChange{kind: schema.BranchPrepared, id: id, at: now, xa: &xaBranch{user, accepted}, acks: int32(len(accepted))}
	b.addStep(h, &c, &v, len(b.publishes), nil)
	return nil
}

// Hold adds a routed message to a branch. It opens the branch of a transactional message, if necessary. The error is a [QueueFull] if a
// queue would refuse the message, and otherwise a *refusal.Error.
func (b *Batch) Hold(h *Host, id BranchID, checkQueue string, p *message.Message, r *Route) error {
	c := branchChange{
		kind: schema.BranchHeld, id: id, at: p.Time, held: heldMessage{route: r, size: uint32(p.Size())}, bytes: HeldBytes(p), checkQueue: checkQueue,
	}
	h.LockQueues()
	v := b.viewLocked(h, id)
	err := b.mayHoldLocked(h, &c, &v, p.Due != 0)
	before, _ := v.size()
	h.UnlockQuiet()
	if err != nil {
		return err
	}
	b.Expect(r, p.Size(), 1)
	b.branches.record.Messages = uint64(max(before+1, b.branches.promised))
	m := &b.branches.record.HeldMessage
	*m = schema.HeldMessage{
		CheckQueue: checkQueue, Queues: appendIDs(m.Queues[:0], r.Queues), Flags: uint8(p.Flags), Scheduled: p.Due != 0, Sequenced: p.Sequenced,
		Keys: p.Keys, Header: p.Header.Raw,
	}
	for i := range r.filters {
		f := &r.filters[i]
		if scope := f.scopeIn(h); scope != nil {
			m.Filters = append(m.Filters, schema.HeldFilter{Scope: uint64(scope.ID), Entry: f.entry, Behind: appendIDs(nil, f.behind)})
		}
	}
	b.addStep(h, &c, &v, len(b.publishes), p.Body)
	return nil
}

func appendIDs(dst []uint64, queues []*queue.Queue) []uint64 {
	for _, q := range queues {
		dst = append(dst, uint64(q.ID))
	}
	return dst
}

func (b *Batch) mayHoldLocked(h *Host, c *branchChange, v *branchView, scheduled bool) error {
	if outcome := v.ended(); outcome != Undecided {
		return refusal.Errorf(refusal.Precondition, "transaction %s has already been %s; use a new id", c.id, outcome)
	}
	messages, bytes := v.size()
	if err := h.of.cfg.Branches.Check(int(messages)+1, bytes+c.bytes); err != nil {
		return err
	}
	if err := b.mayGrowLocked(h, v); err != nil {
		return err
	}
	for _, q := range c.held.route.Clients() {
		if !q.Rejects() {
			continue
		}
		if more := b.loadOf(q).total().Plus(queue.One(int(c.held.size))); !q.Limits().Admits(more) {
			if room := q.Limits().Room(); scheduled || !room.FitsLater(more) {
				return QueueFull(q.Name)
			}
		}
	}
	return nil
}

// Checked counts a check-back of a branch, and reports whether the branch is open. If it is not, Checked adds nothing.
func (b *Batch) Checked(h *Host, id BranchID, now int64) bool {
	h.LockQueues()
	v := b.viewLocked(h, id)
	c := branchChange{kind: schema.BranchChecked, id: id, at: now, record: v.record()}
	open := v.stored != nil && v.ended() == Undecided
	if open {
		c.checks = v.stored.checks + 1
	}
	h.UnlockQuiet()
	if open {
		b.branches.record.Checks = uint64(c.checks)
		b.addStep(h, &c, &v, len(b.publishes), nil)
	}
	return open
}
