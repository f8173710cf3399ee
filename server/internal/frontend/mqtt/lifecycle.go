package mqtt

import (
	"cmp"
	"container/heap"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The log has a session in two parts: its client state, and its queue with the bindings. Clients, operators, imports and policies can
// declare or delete the queue at any time. Only the session's owner reacts to that, and only in [Server.review]. The owner is a connection
// or the timer. Each reviews the session when it takes it, and a connection does so again before it releases it. A start reviews all.
//
//	the review finds                 and so
//	a queue without a session        adopts the queue, as if a client had just left
//	a session whose queue is gone    suspends the session
//	a suspended session's queue      adopts the queue again, with what the session has kept
//	a will that is due               publishes it
//	an expired session               deletes its queues, then its client state, except for a will that is held (see term.go)
//
// To clients and operators a suspended session has ended: its will is published, it has left its groups, and it cannot be resumed. It only
// keeps its shared subscriptions and packet identifiers for a while, because an undo brings back nothing but the queue.
//
// An empty session, with an expiry of 0 and nothing stored, stands for no session. It lets an owner hold a client identifier.

const (
	suspendedFor = 24 * 60 * 60 // the longest time that a suspended session is kept, in seconds
	reviewRetry  = 5000         // ms until a review that could not write to the log is repeated
)

// housekeeping is a placeholder connection that owns a session while it is reviewed without its client, or an operator deletes it.
var housekeeping = &conn{}

// acquire gives a session, which may be empty, to a new owner. If a connection has it, acquire calls evict and waits for it to close.
// It returns errUserChanged if the session's user is no longer last, unless the owner is housekeeping.
func (s *Server) acquire(key sessionKey, owner *conn, last userHash, evict func(*conn)) (*session, error) {
	var user userHash
	if owner != housekeeping {
		user = owner.user()
	}
	for {
		s.mu.Lock()
		if s.halted() {
			s.mu.Unlock()
			return nil, frontend.ErrEnd
		}
		one := s.sessionLocked(key)
		if user != 0 && one.user != 0 && one.user != last && one.user != user {
			s.mu.Unlock()
			return nil, errUserChanged
		}
		if one.conn == nil {
			s.mu.due.remove(one)
			s.setTimerLocked()
			one.conn, one.stale, one.user = owner, false, cmp.Or(user, one.user)
			s.mu.Unlock()
			return one, nil
		}
		if one.left == nil {
			one.left = make(chan struct{})
		}
		left, other := one.left, one.conn
		s.mu.Unlock()
		if other != housekeeping {
			evict(other)
		}
		<-left
	}
}

// acquireIfIdle gives a session to housekeeping, and reports whether it could. If the session has an owner, it is reviewed after its release.
func (s *Server) acquireIfIdle(one *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.halted() || s.mu.sessions[one.key] != one {
		return false
	}
	if one.stale = one.conn != nil; one.stale {
		return false
	}
	s.mu.due.remove(one)
	s.setTimerLocked()
	one.conn = housekeeping
	return true
}

// acquireIfAbsent gives a session to housekeeping unless a client has it, and reports whether it could. It waits for a running review.
func (s *Server) acquireIfAbsent(one *session) bool {
	for !s.acquireIfIdle(one) {
		s.mu.Lock()
		if s.halted() || s.mu.sessions[one.key] != one || one.conn != nil && one.conn != housekeeping {
			s.mu.Unlock()
			return false
		}
		if one.conn != nil && one.left == nil {
			one.left = make(chan struct{})
		}
		left := one.left
		s.mu.Unlock()
		if left != nil {
			<-left
		}
	}
	return true
}

// sessionLocked returns a client's session, and adds an empty one if there is none.
func (s *Server) sessionLocked(key sessionKey) *session {
	one := s.mu.sessions[key]
	if one == nil {
		one = &session{key: key}
		s.mu.sessions[key] = one
	}
	return one
}

// release ends the ownership of a session and schedules the next review. failed is the error of the last one.
func (s *Server) release(one *session, failed error) {
	if failed != nil && !s.deleted(one.key.vhost) && !s.termEnding() {
		s.logger.Error("cannot store session; retrying", "client", one.key.name, "vhost", one.key.vhost.Name, "error", failed)
	}
	one.recount()
	s.trackWill(one)
	s.mu.Lock()
	defer s.mu.Unlock()
	if one.conn = nil; one.left != nil {
		close(one.left)
		one.left = nil
	}
	if one.expiresAt = one.endsAt(); one.expiry == 0 || one.suspended {
		one.expiresAt = 0
	}
	switch {
	case s.deleted(one.key.vhost), failed == nil && !one.stale && one.expiry == 0 && one.will == nil:
		delete(s.mu.sessions, one.key)
		return
	case failed != nil:
		one.due = s.broker.Now() + reviewRetry
	case one.stale:
		one.due = 0
	case one.expiry == 0:
		one.due = one.willAt()
	default:
		one.due = min(one.endsAt(), one.willAt())
	}
	heap.Push(&s.mu.due, one)
	s.setTimerLocked()
}

// queueChanged has a session reviewed whose queue was declared or deleted.
func (s *Server) queueChanged(vh *broker.VHost, d *queue.Declaration) {
	id := clientOf(d.Name)
	if id == "" || !adoptable(d) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.sessionLocked(sessionKey{vh, id})
	if one.stale = true; one.conn == nil {
		s.mu.due.remove(one)
		one.due = 0
		heap.Push(&s.mu.due, one)
		s.setTimerLocked()
	}
}

// hostDeleted forgets all that a virtual host had. A session that has an owner is forgotten by release.
func (s *Server) hostDeleted(vh *broker.VHost) {
	s.retained.Delete(vh)
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, one := range s.mu.sessions {
		if key.vhost == vh && one.conn == nil {
			s.mu.due.remove(one)
			delete(s.mu.sessions, key)
		}
	}
	maps.DeleteFunc(s.mu.groups, func(key sessionKey, _ int) bool { return key.vhost == vh })
}

// review brings the session of an absent client up to date with its queue and the time. Afterwards the session has not expired,
// or is empty but for a held will. After an error it can be reviewed again. The caller owns the session.
func (s *Server) review(one *session) error { return s.reviewFor(one, access.Author{}) }

// reviewFor is review with the operator who has ended the session.
func (s *Server) reviewFor(one *session, by access.Author) error {
	if s.deleted(one.key.vhost) {
		return nil
	}
	now := s.broker.Now()
	s.followQueue(one, now)
	one.unretainOutdatedWill()
	if one.willAt() <= now {
		if err := s.publishWill(one); err != nil {
			return fmt.Errorf("will: %w", err)
		}
	}
	if one.endsAt() <= now {
		if err := s.end(one, by); err != nil {
			return err
		}
		if name := findQueue(one.key); name != "" {
			s.adopt(one, name, now)
		}
	}
	return one.store()
}

// reviewOrDropWill is review for a caller that cannot wait. It drops a will that cannot be published now, so that neither a full disk nor
// a silent login service keeps a consumer or an operator out.
func (s *Server) reviewOrDropWill(one *session, by access.Author) error {
	err := s.reviewFor(one, by)
	if err != nil && one.will != nil && !s.termEnding() {
		s.dropWill(one, err)
		err = s.reviewFor(one, by)
	}
	return err
}

// followQueue changes a session whose queue has come or gone. An expired session takes no queue, because it would delete it.
func (s *Server) followQueue(one *session, now int64) {
	lost := one.durable && storedQueue(one.key.vhost, one.queue) == nil
	switch {
	case lost:
		s.suspend(one, now)
	case one.durable && one.suspended:
		one.suspended = false
		s.joinGroups(one)
		s.adopt(one, one.queue, now)
	case one.endsAt() > now:
		if name := findQueue(one.key); name != "" && name != one.queue {
			one.queue, one.durable, one.dirty = name, true, true
		}
	}
}

// adopt gives a queue to a session, which then lasts as long as any may.
func (s *Server) adopt(one *session, name string, now int64) {
	one.queue, one.durable, one.adopted, one.dirty = name, true, true, true
	one.leftAt, one.expiry = now, s.cfg.MaxSessionExpiry
}

// suspend handles the loss of a session's queue. A session that has nothing else expires at once.
func (s *Server) suspend(one *session, now int64) {
	if !one.suspended && one.subscriptions.shared > 0 {
		one.dirty = true // so that a start does not take it out of its groups again
	}
	s.leaveGroups(one)
	one.releaseWill()
	if !one.hasGroupsOrPackets() {
		one.expiry = 0
	} else if one.endsAt() > now+suspendedFor*1000 {
		one.leftAt, one.expiry, one.dirty = now, suspendedFor, true
	}
}

// leaveGroups takes a session out of its groups, unless it has left them already.
func (s *Server) leaveGroups(one *session) {
	if !one.suspended {
		for sub := range one.subscriptions.groups {
			s.leaveGroup(one.key.vhost, sub)
		}
	}
	one.suspended = true
}

// end makes a session empty, but leaves a held will. The queues go first: after a crash, a queue without client state would be adopted.
// by is zero unless an operator deletes the session.
func (s *Server) end(one *session, by access.Author) error {
	if one.will != nil && one.expiry == 0 && !one.durable && !one.hasGroupsOrPackets() {
		one.suspended, one.owed = false, nil
		return nil
	}
	vh, id := one.key.vhost, one.key.name
	if one.expiry = 0; one.durable {
		for _, suffix := range queueSuffixes {
			q := storedQueue(vh, queueName(id, suffix))
			if q == nil {
				continue
			}
			vh.Host.DeleteBy(q, by)
			if storedQueue(vh, q.Name) == q {
				return fmt.Errorf("queue %q has not been deleted yet", q.Name)
			}
		}
	}
	one.queue, one.durable, one.adopted = "", false, false
	s.leaveGroups(one)
	changes := slices.Concat(
		one.forgetPackets(schema.MQTTReceived, one.received),
		one.forgetPackets(schema.MQTTReleased, one.released),
		one.forgetPackets(schema.MQTTClaimed, one.claimed),
	)
	if one.stored || one.subscriptions.shared > 0 {
		changes = append(changes, one.record(), broker.StateChange{Key: schema.MQTTGroups.Key(id)})
	}
	if len(changes) > 0 {
		if err := vh.StoreState(changes...); err != nil {
			return err
		}
	}
	one.subscriptions.keep(func(*subscription) bool { return false })
	one.received, one.released, one.claimed, one.owed = nil, nil, nil, nil
	one.dirty, one.suspended = false, false
	if one.will == nil {
		one.leftAt, one.stored = 0, false
		one.sensor.Store(nil)
	}
	return nil
}

// adoptable reports whether a queue can be that of a session that outlives its connection.
func adoptable(d *queue.Declaration) bool { return !d.Exclusive && !d.Stream }

// storedQueue returns the named queue if it exists and is adoptable, or nil.
func storedQueue(vh *broker.VHost, name string) *queue.Queue {
	if q := vh.QueueNamed(name); q != nil && adoptable(&q.Declaration) {
		return q
	}
	return nil
}

// findQueue returns the name of the adoptable queue that a session should use, or "" if there is none.
func findQueue(key sessionKey) string {
	for _, suffix := range queueSuffixes {
		if q := storedQueue(key.vhost, queueName(key.name, suffix)); q != nil {
			return q.Name
		}
	}
	return ""
}
