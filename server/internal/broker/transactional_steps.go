package broker

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The steps of a transactional message join the connection's batch, in order with its other publishes. They are numbered and confirmed like
// those, so they share their syncs.

// holder takes a routed message that is not for its queues yet.
type holder interface {
	// hold has the errors of [Session.Publish]. copies are the keys of the message's CC and BCC headers.
	hold(s *Session, p *message.Message, r *state.Route, copies [][]byte) error
}

// holdFor ends a publish that a holder takes.
func (s *Session) holdFor(to holder, p *message.Message, r *state.Route, copies [][]byte) (routed bool, err error) {
	if isReply(p.Keys) {
		return false, refusal.Errorf(refusal.Precondition, "a direct reply is never stored, so it cannot wait for the outcome of a transaction")
	}
	held := r
	if c := s.connection; c.noLocal != nil {
		held = c.withoutLocal(r)
	}
	if err := to.hold(s, p, held, copies); err != nil {
		return false, err
	}
	s.countPublish(p, r)
	if routed = r.Reached(); !routed {
		s.connection.wentNowhere(p)
	}
	return routed, nil
}

// heldUnder holds a transactional message.
type heldUnder struct {
	id         BranchID
	checkQueue string
}

// PublishHeld is [Session.Publish] for a message that stays invisible until its branch is committed. Further messages with the ID of an open
// branch join it. If one of its queues is full, no queue will get the message, and the session is told by [Sink.Refuse].
func (s *Session) PublishHeld(id BranchID, checkQueue string, p *message.Message) (routed bool, err error) {
	return s.publish(p, heldUnder{id, checkQueue})
}

func (u heldUnder) hold(s *Session, p *message.Message, r *state.Route, _ [][]byte) error {
	c := s.connection
	if err := c.vhost.holdBranches(); err != nil {
		return err
	}
	err := c.batch.Hold(c.host, u.id, u.checkQueue, p, r)
	if err == nil {
		s.numberStep()
		return nil
	}
	full, ok := errors.AsType[QueueFull](err)
	if !ok {
		return err
	}
	if s.Confirms.number(); s.Confirms.enabled {
		s.Confirms.singles = append(s.Confirms.singles, singleConfirm{seq: s.Confirms.numbered, awaits: s.Confirms.awaits, refused: true, full: string(full), staged: c.batch.Messages()})
	}
	return nil
}

// StageDecision stages the owner's decision of a transactional message. Its confirm says that the outcome is safe, also if it repeats an
// earlier decision. If another connection changes the branch before the flush, the session may be told by [Sink.Refuse] instead. Errors
// are those of [VHost.Decide].
func (s *Session) StageDecision(id BranchID, commit bool) error {
	c := s.connection
	if c.heldStore == nil {
		c.heldStore = c.vhost.newHeldStore()
	}
	before := c.batch.Messages()
	if err := c.heldStore.stage(&c.batch, &state.Decision{ID: id, Commit: commit, Now: c.vhost.broker.Now()}); err != nil {
		return err
	}
	c.freeStagedKeys()
	c.deciding += c.batch.Messages() - before
	s.numberStep()
	return nil
}

// numberedStep is a step of the connection's batch that will be confirmed.
type numberedStep struct {
	session *Session
	seq     uint64
	step    int
}

// numberStep has the batch's last step confirmed when its records are safe.
func (s *Session) numberStep() {
	if s.Confirms.number(); s.Confirms.enabled {
		c := s.connection
		c.batch.Durable, s.Confirms.awaits = true, c.batch.Messages()
		c.steps = append(c.steps, numberedStep{s, s.Confirms.numbered, c.batch.BranchSteps() - 1})
	}
}

// commitBatch brings the connection's batch to the log, as [state.Batch.Commit] does.
func (c *Connection) commitBatch() (stored state.Committed, err error) {
	if c.borrowed.pending() {
		stored, err = c.borrowed.commit()
	} else if c.deciding > 0 && c.deciding == c.batch.Messages() {
		stored, err = c.vhost.commitDecisions(&c.batch)
	} else {
		stored, err = c.batch.Commit(c.vhost.broker.publishLog, c.host)
	}
	if err != nil {
		return stored, err
	}
	c.awaitDecisions()
	for _, n := range c.steps {
		if c.batch.Lost(n.step) {
			n.session.Confirms.refuseLate(n.seq)
		}
	}
	return stored, nil
}

// refuseLate refuses a staged publish that has seemed fine. The refusal waits for the session's other publishes.
func (sc *SessionConfirms) refuseLate(seq uint64) {
	i, found := slices.BinarySearchFunc(sc.singles, seq, func(one singleConfirm, seq uint64) int { return cmp.Compare(one.seq, seq) })
	if !found {
		sc.singles = slices.Insert(sc.singles, i, singleConfirm{seq: seq, awaits: sc.awaits})
	}
	sc.singles[i].refused = true
}
