package topology

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// One policy can empty every queue of a virtual host. So a change of the policies is preceded by a record for each queue that it limits. That
// record is the entry in the audit trail, and pins the queue's messages, so that their drops and expiries can be undone like a purge.
// For a stream it also describes the cold part: see undo_limit.go.

// PolicyLoss is what a change of the policies takes from one queue.
type PolicyLoss struct {
	Queue    *queue.Queue
	Rules    *queue.Rules // after the change; read only
	Undoable bool
	// Replaces says that the queue gets another last-value key, and so may drop all messages but the newest of each value.
	Replaces bool
	// Stranded says that its dead letters can reach no queue. See [Host.PredictLetters].
	Stranded bool
	queue.Excess
}

// PredictPolicies returns the queues that would lose messages by some changes of the policies, in the order of their names.
func (h *Host) PredictPolicies(changes ...*state.Change) []*PolicyLoss {
	return slices.DeleteFunc(h.policyLosses(changes, func() {}), func(l *PolicyLoss) bool { return l.Expired+l.Dropped == 0 && !l.Expires && !l.Replaces })
}

// policyLosses returns the queues with messages whose rules some changes make stricter. It calls pause from time to time.
func (h *Host) policyLosses(changes []*state.Change, pause func()) (losses []*PolicyLoss) {
	const queuesAtOnce = 64
	all, now := h.InventoryAfter(changes), h.of.cfg.Now()
	rulesOf := all.RulesReader(h.Host)
	firstYounger, visited := make(map[int64]segment.LSN), 0
	for _, q := range all.Queues() {
		if visited++; visited%queuesAtOnce == 0 {
			pause()
		}
		h.LockQueues()
		empty := q.Deleted() || q.Ready()+q.AsStream().ColdMessages()+q.Waiting().Total() == 0
		h.UnlockQuiet()
		if empty {
			continue
		}
		l := &PolicyLoss{Queue: q, Rules: rulesOf(&q.Declaration)}
		age := l.Rules.MaxAge
		if _, known := firstYounger[age]; !known && age > 0 { // this may read the log, so the state lock is free
			firstYounger[age] = h.of.cfg.Log().Find(time.UnixMilli(now - age + 1))
		}
		h.LockQueues()
		if !q.Deleted() {
			l.Excess, l.Undoable = q.Limits().ExcessUnder(l.Rules, firstYounger[age], now), q.Undoable()
			l.Replaces = l.Messages > 1 && !l.Rules.Groups && l.Rules.KeyHeader != "" && (l.Rules.KeyHeader != q.Rules().KeyHeader || q.Rules().Groups)
		}
		h.UnlockQuiet()
		if l.Limits || l.Expires || l.Replaces {
			losses = append(losses, l)
		}
	}
	return losses
}

// noteLimitsLocked logs the records that precede some changes of the policies. It releases the topology lock from time to time.
func (h *Host) noteLimitsLocked(changes []*state.Change) error {
	if len(changes) == 0 {
		return nil
	}
	by := changes[0].By
	if by.User == "" { // the definitions or the directory have made the change
		by = access.Author{User: "(policy)"}
	}
	for losses := range slices.Chunk(h.policyLosses(changes, h.pause), changesAtOnce) {
		var notes []*state.Change
		applied := h.of.cfg.Log().Barrier()
		for _, l := range losses {
			h.LockQueues()
			if q := l.Queue; l.Limits && !q.Deleted() && q.Undoable() {
				note := &state.RemovalNote{How: schema.Limited, Name: q.Name, Count: l.Expired + l.Dropped}
				if q.Stream {
					note.Before = new(state.RetentionOf(q.Rules()))
				}
				notes = append(notes, &state.Change{Op: schema.NoteRemoval, Note: note, Queue: q.Declaration, Removal: q.Removal(applied), By: by})
			}
			h.UnlockQuiet()
		}
		if _, err := h.commitMany(notes); err != nil {
			return err
		}
		h.pause()
	}
	return nil
}
