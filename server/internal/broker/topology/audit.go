package topology

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// audit logs who has done something, and returns the record, or 0. Only the audit trail and undo need it, so a failure is only a warning,
// and the record stays out of a full disk's reserve.
func (c *Caller) audit(change *state.Change, name, warning string) segment.LSN {
	h := c.Host
	h.Topology.Lock()
	defer h.Topology.Unlock()
	change.By = c.author()
	lsn, err := h.commitTo(outsideReserve{h.of.cfg.Term}, nil, change)
	if err != nil && !errors.Is(err, group.ErrNotLeader) {
		h.of.cfg.Logger.Warn(warning, "queue", name, "vhost", h.Name, "user", c.author().User, "error", err)
	}
	return lsn
}

// outsideReserve is a log for records that serve only the history.
type outsideReserve struct{ *group.Term }

func (l outsideReserve) AppendIf(b *segment.Batch, may func() error, applied func(segment.LSN)) error {
	b.Vital, b.Prompt = false, true
	return l.Term.AppendIf(b, may, applied)
}

// LogWaiting records who released or cancelled n waiting messages; op says which. It returns the record, or 0.
func (c *Caller) LogWaiting(op string, q *queue.Queue, n int) segment.LSN {
	return c.audit(&state.Change{Op: op, Queue: q.Declaration, Messages: n}, q.Name, op+" not recorded in the audit trail")
}

// RemovalChange returns the change that records a removal by the caller.
func (c *Caller) RemovalChange(note state.RemovalNote) *state.Change {
	return &state.Change{Op: schema.NoteRemoval, Note: &note, By: c.author()}
}

// LogRemoval records a removal by the caller, and returns the record once it is safe, or 0. retained are the records of retained messages
// that are about to be deleted. No lock may be held.
func (c *Caller) LogRemoval(note state.RemovalNote, retained ...segment.LSN) segment.LSN {
	change := c.RemovalChange(note)
	if len(retained) > 0 {
		c.Host.ClientKeys.List(change, retained)
	}
	lsn := c.audit(change, note.Name, string(note.How)+" not recorded in the audit trail")
	_ = c.Host.of.settle(lsn != 0, lsn) // the removal's answer must go out whatever becomes of the record
	return lsn
}

// LogPlan logs the note of an applied plan, and returns its record once that is safe.
func (r *Registry) LogPlan(note *schema.PlanNote, by access.Author) (record segment.LSN, err error) {
	batch := segment.Batch{Prompt: true}
	batch.Append(segment.KindTopology, 0, 0, r.cfg.Now(), by.AddTo(note.Table()).Raw())
	if err := r.cfg.Term.AppendIf(&batch, nil, func(first segment.LSN) { record = first }); err != nil {
		return 0, fmt.Errorf("%s: %w", schema.NotePlan, err)
	}
	return record, r.settle(true, record)
}
