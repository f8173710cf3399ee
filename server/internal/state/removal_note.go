package state

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// RemovalNote tells the audit trail how an operator has removed messages. It changes no state, but pins the messages that its change lists.
type RemovalNote struct {
	How   schema.Removal
	Name  string   // of the queue, or of what was selected
	Count int      // of what was removed
	To    []string // where the messages went
	// Resumes says that the note adds to the previous one of its operation, which takes several batches.
	Resumes bool
	Edited  string // the parts of a retried message that were changed
	// First is set for [schema.DeletedSessions]. The deletions of their queues lie between that record and the note.
	First segment.LSN
	// Before is set for [schema.Limited] if the queue is a stream. It has the limits that the policy replaces.
	Before *Retention
}

// Retention is the limits of a stream, as in [queue.Rules].
type Retention struct{ MaxAge, MaxBytes int64 }

// RetentionOf returns the limits among a stream's rules.
func RetentionOf(r queue.Rules) Retention { return Retention{r.MaxAge, r.MaxBytes} }

func (c *Change) appendRemovalNote(dst []byte) []byte {
	n := c.Note
	dst = c.By.AppendTo(dst)
	if n.Edited != "" {
		dst = amqp.AppendTextField(dst, "edited", n.Edited)
	}
	if n.First != 0 {
		dst = amqp.AppendInt64Field(dst, "first", int64(n.First))
	}
	dst = amqp.AppendTextField(dst, "how", string(n.How))
	if c.Removal != nil || len(c.Definition) > 0 {
		dst = c.appendID(dst)
	}
	if n.Before != nil && len(c.Definition) > 0 {
		dst = amqp.AppendInt64Field(amqp.AppendInt64Field(dst, "max_age", n.Before.MaxAge), "max_bytes", n.Before.MaxBytes)
	}
	dst = amqp.AppendInt64Field(dst, "messages", int64(n.Count))
	dst = amqp.AppendTextField(dst, "name", n.Name)
	dst = c.appendOperation(dst)
	if c.Removal != nil {
		dst = amqp.AppendTextField(dst, "removed", string(c.Removal))
	}
	if n.Resumes {
		dst = amqp.AppendFlagField(dst, "resumes", true)
	}
	if len(n.To) == 0 {
		return dst
	}
	to := make([]any, len(n.To))
	for i, name := range n.To {
		to[i] = name
	}
	return amqp.AppendField(dst, "to", to)
}

// Note adds a change with a [RemovalNote], so that no crash separates it from the removal. Call it after the last Publish. The change has no
// effect, so it is not applied.
func (b *Batch) Note(h *Host, c *Change, now int64) {
	c.VHost = h.ID
	b.Append(segment.KindTopology, 0, h.ID, now, c.AppendTo(nil))
}

// MoveRecords is more records than a move writes in one batch. A settle of a move is never further from its copies.
const MoveRecords = 1024
