package broker

import (
	"cmp"
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Triage retries, discards or acks chosen messages of one queue. All its calls make one entry of the audit trail, and at most one loss for
// an undo.
type Triage struct{ mover *mover }

// Retrying returns a Triage that moves messages as [Session.Move] does.
func (s *Session) Retrying(name string, to Addresser, how MoveOptions) (Triage, error) {
	m, err := s.newMover(name, to, schema.Retried)
	if err != nil {
		return Triage{}, err
	}
	if m.MoveOptions = how; m.Edit != nil && m.audit != nil {
		m.audit.Note.Edited = m.Edit.Parts()
	}
	return Triage{m}, m.findHeldGroups()
}

// Discarding returns a Triage that removes messages without dead-lettering them.
func (s *Session) Discarding(name string) (Triage, error) {
	m, err := s.newMover(name, nil, schema.Discarded)
	return Triage{m}, err
}

// Acking returns a Triage that consumes messages which the user has fetched and requeued. That is no loss, so it has no undo.
func (s *Session) Acking(name string) (Triage, error) {
	m, err := s.newMover(name, nil, schema.Taken)
	return Triage{m}, err
}

// Take handles those of the messages that are ready, and returns when that is safe.
func (t Triage) Take(lsns []segment.LSN) error {
	for m := t.mover; len(lsns) > 0; {
		if _, err := m.session.connection.Rights.mayRead(m.source.Name); err != nil {
			return err
		}
		done, err := m.step(lsns)
		if err != nil {
			return err
		}
		lsns = lsns[done:]
	}
	return nil
}

// Result counts the messages so far. undo is the record that names the loss, or 0.
func (t Triage) Result() (_ MoveResult, undo segment.LSN) { return t.mover.result, t.mover.first }

// IsReady reports whether a [Triage] could take a message now.
func (vh *VHost) IsReady(q *queue.Queue, lsn segment.LSN) bool {
	now := vh.broker.Now()
	vh.LockQueues()
	defer vh.UnlockQuiet()
	return !q.Stream && q.Movable(lsn, now)
}

// MovedFrom returns how many messages have been moved or retried out of a queue since the broker started.
func (vh *VHost) MovedFrom(q *queue.Queue) int {
	vh.LockQueues()
	defer vh.UnlockQuiet()
	return int(q.Stats().Removed()[segment.RemovedMoved])
}

func (m *mover) stageDiscard(lsn segment.LSN, r *MoveResult) {
	switch vh := m.session.connection.vhost; {
	case !vh.IsReady(m.source, lsn):
		r.Gone++
	case m.isUnplanned(r):
		r.Refused++
	case m.claim(lsn, vh.broker.Now()):
		r.Moved++
	default: // a consumer was faster
		r.Gone++
	}
}

// applyEdit edits a message. The result must pass the checks of a publish, but stays linked to its original, so that an undo finds it.
func (m *mover) applyEdit(p *message.Message) error {
	if m.Edit == nil {
		return nil
	}
	edited, err := m.Edit.Apply(p, p.Keys)
	if err != nil {
		return err
	}
	c := m.session.connection
	edited.Adopt()
	edited.Link, edited.KeyMayBeTopic = p.Link, p.KeyMayBeTopic
	*p = edited
	_, err = c.routes.carbonCopies(p) // they are not followed, but BCC must stay hidden
	return cmp.Or(err, message.CheckHeaderSize(&p.Header), p.CheckExpiration(), c.Rights.checkUser(p))
}

// RefusalText returns the reason for which an address was refused. A client must not see the text of any other error.
func RefusalText(err error) string {
	if refused, ok := errors.AsType[*refusal.Error](err); ok {
		return refused.Text
	}
	return "the destination was refused"
}
