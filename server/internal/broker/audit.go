package broker

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// maxNotedQueues limits the destinations that the note of a move names.
const maxNotedQueues = 8

// noteMove adds the audit trail's record to a batch of a move.
func (m *mover) noteMove(now int64) {
	if m.audit == nil {
		return
	}
	note := m.audit.Note
	note.Count, note.Resumes, note.To = len(m.claims), m.result.Moved > 0, appendNotedQueues(note.To[:0], &m.batch)
	m.batch.Note(m.session.connection.host, m.audit, now)
}

// noteMoveAway records the start of 'millrace move', whose acks look like those of any consumer. It precedes the first delivery.
func (c *Connection) noteMoveAway(name string, consumer *queue.Consumer) {
	to, moves := consumer.Arguments[amqp.TransferToArgument].(string)
	if !moves {
		return
	}
	if _, err := c.findReadable(name); err == nil { // otherwise the subscription fails
		c.LogRemoval(state.RemovalNote{How: schema.MovedAway, Name: name, To: []string{fmt.Sprintf("%.255s", to)}})
	}
}

// noteDecision adds the audit trail's record to the batch of an operator's decision. Compaction keeps it, unlike the decision's own record.
func (vh *VHost) noteDecision(batch *state.Batch, d *state.Decision, messages int) {
	if d.By.Operator == "" {
		return
	}
	note := &state.RemovalNote{How: schema.RolledBackBranch, Name: d.ID.Text(), Count: messages}
	if d.Commit {
		note.How = schema.CommittedBranch
	}
	batch.Note(vh.Host.Host, &state.Change{Op: schema.NoteRemoval, Note: note, By: access.Author{User: d.By.Operator, From: d.By.Peer}}, d.Now)
}
