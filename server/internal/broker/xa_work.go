package broker

import (
	"errors"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Work is what a branch has published and acknowledged before it is prepared. It is only in memory, so a crash rolls it back. It belongs
// to the virtual host: sessions of any connection may add to it, and it outlives them. It must end with Prepare, Commit or Rollback, after
// which it is empty. One goroutine may use it at a time.
type Work struct {
	vhost        *VHost
	messages     []routedMessage
	accepted     []queue.Accepted
	relay        Relay                      // of the client that has accepted last, or nil
	bytes        int64                      // of the messages, by state.HeldBytes
	memory       int                        // of the messages and their publishers
	written      map[*access.Login]*written // where each login has published
	read         map[readQueue]struct{}     // where each login has accepted
	rollbackOnly error                      // why it can only be rolled back
}

type readQueue struct {
	by   *access.Login
	name string
}

type routedMessage struct {
	*message.Message
	route *state.Route
}

// NewWork returns empty work.
func (vh *VHost) NewWork() *Work { return &Work{vhost: vh} }

// Memory estimates the bytes that the work holds.
func (w *Work) Memory() int {
	const perAccepted = 48
	return w.memory + perAccepted*len(w.accepted)
}

// PublishTo is [Session.Publish] for a message that takes effect when w is committed. The message is routed now, and is not numbered.
func (s *Session) PublishTo(w *Work, p *message.Message) (routed bool, err error) {
	return s.publish(p, w)
}

func (w *Work) hold(s *Session, p *message.Message, r *state.Route, copies [][]byte) error {
	const perMessage = 384 // besides its bytes
	c, bytes := s.connection, state.HeldBytes(p)
	if err := w.vhost.broker.branchLimits.Check(len(w.messages)+len(w.accepted)+1, w.bytes+bytes); err != nil {
		return err
	}
	login := c.Rights.currentLogin()
	if w.written == nil {
		w.written = make(map[*access.Login]*written)
	}
	if w.written[login] == nil {
		w.written[login] = &written{}
	}
	to := w.written[login]
	before := to.size()
	to.add(p, copies)
	held := p.Clone()
	held.ExtraKeys = nil // borrowed, and needed only for the routing
	w.messages, w.bytes = append(w.messages, routedMessage{held, r}), w.bytes+bytes
	w.memory += perMessage + len(p.Keys) + int(bytes) + to.size() - before
	return nil
}

// AcceptInto acknowledges a delivery as a part of w. The session no longer holds it, and has its credit back. What the connection has
// staged must have been flushed. Errors are *refusal.Error.
func (s *Session) AcceptInto(w *Work, tag queue.Tag) error {
	if err := w.vhost.broker.branchLimits.Check(len(w.messages)+len(w.accepted)+1, w.bytes); err != nil {
		return err
	}
	w.vhost.LockQueues()
	a, err := s.Accept(tag)
	s.connection.Outlet.releaseAckedLocked()
	w.vhost.UnlockAndDispatch()
	switch {
	case errors.Is(err, queue.ErrTakenBack): // another consumer may do the same work
		w.rollbackOnly = errTakenBack
		return w.rollbackOnly
	case err != nil:
		return refusal.Errorf(refusal.Precondition, "unknown delivery tag %d", tag)
	case a.Queue != nil:
		if w.read == nil {
			w.read = make(map[readQueue]struct{})
		}
		w.relay = s.connection.user.Relay
		w.accepted, w.read[readQueue{s.connection.Rights.currentLogin(), a.Queue.Name}] = append(w.accepted, a), struct{}{}
	}
	return nil
}

// Rollback drops the messages, and returns the accepted entries to their queues.
func (w *Work) Rollback() {
	if len(w.accepted) > 0 {
		w.vhost.LockQueues()
		for i := range w.accepted {
			w.accepted[i].Return(w.vhost.broker.unlessInterrupted(queue.Failed, w.relay))
		}
		w.vhost.UnlockAndDispatch()
	}
	w.empty()
}

func (w *Work) empty() { *w = Work{vhost: w.vhost} }

// Prepare turns the work into a prepared branch of a user, and returns once that is safe. [wal.ErrFull] means that the disk has no room:
// nothing has changed, and Prepare may be called again. After a *refusal.Error the work has been rolled back. After any other error the
// branch may be prepared or not.
func (w *Work) Prepare(id BranchID, user access.Identity) error {
	vh, h := w.vhost, w.vhost.Host.Host
	return w.store(func(batch *state.Batch, now int64) error {
		// The commit will need as much again, and must not be refused. Acknowledgements alone make room.
		if len(w.messages) > 0 && vh.broker.alarms.DiskLow() {
			return wal.ErrFull
		}
		if err := vh.holdBranches(); err != nil {
			return err
		}
		if err := batch.Prepare(h, id, user, w.accepted, len(w.messages), now); err != nil {
			return err
		}
		for _, m := range w.messages {
			m.Time = now
			if err := batch.Hold(h, id, "", m.Message, m.route); err != nil {
				return err
			}
		}
		return nil
	}, func() {})
}

// Commit makes the work take effect without a prepare, as one batch, and returns once that is safe. Its errors are those of Prepare.
func (w *Work) Commit() error {
	h := w.vhost.Host.Host
	if len(w.messages) == 0 && w.vhost.broker.log.NearReserve() {
		for i := range w.accepted {
			w.accepted[i].By = nil // a consumer's name serves only the history
		}
	}
	return w.store(func(batch *state.Batch, now int64) error {
		for _, m := range w.messages {
			if len(m.route.Queues) > 0 || keepsUnroutable(h, m.Message) {
				batch.PublishCommitted(h, m.Message, m.route, now)
			}
		}
		batch.Redirect(h)
		batch.FreeKeysOf(w.accepted)
		if batch.Refused(h) {
			return ErrTransactionOverflows
		}
		batch.Vital = batch.Count() == 0 // settlements alone make room
		batch.SettleAccepted(h, w.accepted, now)
		return nil
	}, func() {
		for i := range w.accepted {
			w.accepted[i].Finish()
		}
	})
}

// store ends the work with the batch that stage fills. It calls stored with the state lock held, once the log has the batch.
func (w *Work) store(stage func(batch *state.Batch, now int64) error, stored func()) error {
	vh, now := w.vhost, w.vhost.broker.Now()
	var batch state.Batch
	var committed state.Committed
	batch.Begin(vh.Host.Host)
	err := w.mayCommit()
	if err == nil {
		err = stage(&batch, now)
	}
	if batch.Durable = true; err == nil && batch.Count() > 0 {
		committed, err = batch.Commit(vh.broker.publishLog, vh.Host.Host)
	} else if err == nil {
		vh.LockQueues()
	}
	if err != nil {
		return w.fail(err)
	}
	stored()
	w.empty()
	return vh.finishBatch(committed.Last, now)
}

// fail rolls the work back, unless the error permits another attempt.
func (w *Work) fail(err error) error {
	if errors.Is(err, wal.ErrFull) {
		return err
	}
	w.Rollback()
	if full, ok := errors.AsType[QueueFull](err); ok {
		return refusal.AtLimit(refusal.Precondition, "%v", full)
	}
	if errors.Is(err, state.ErrBranchChanged) {
		return refusal.Errorf(refusal.Precondition, "a transaction with this id has just been prepared, or the virtual host has been deleted")
	}
	return err
}

// mayCommit refuses work that its users may no longer publish or accept. Their connections may be gone.
func (w *Work) mayCommit() error {
	if w.rollbackOnly != nil {
		return w.rollbackOnly
	}
	for login, written := range w.written {
		if err := w.check(login, func(permits *access.Cache) error { return written.check(w.vhost, permits) }); err != nil {
			return err
		}
	}
	for q := range w.read {
		if err := w.check(q.by, func(permits *access.Cache) error { return permits.Check(access.Read, access.Queue(q.name)) }); err != nil {
			return err
		}
	}
	return nil
}

// check calls may with the current permissions of a login, unless that has expired.
func (w *Work) check(login *access.Login, may func(*access.Cache) error) error {
	if !login.Expires.IsZero() && !time.Now().Before(login.Expires) {
		return LoginExpired
	}
	return may(w.vhost.permitsOf(login))
}
