package mqtt

import (
	"hash/maphash"
	"sync"
)

// A device may return from a change of leader under another client identifier, and is then recognized only by its user and its will.
// Several devices may share both. Their wills cannot be told apart, so it is enough to count: a client with an unknown identifier cancels
// one held will that equals its own, and the rest are published. The cancellation is logged, so it outlasts the next change of leader.

// heldWills indexes the sessions of a virtual host whose wills are held.
type heldWills struct {
	mu     sync.Mutex // a leaf lock
	byHash map[uint64]*equalWills
}

// equalWills stands for the held wills with one fingerprint.
type equalWills struct {
	sessions map[*session]struct{}
	// left counts the clients with this will that have left without a hold, and have not come back. Their return cancels nothing, or one
	// device that reconnects often would cancel the wills of all others.
	left int
}

// fingerprint is equal for the wills of one user that would publish the same message. It is never 0.
func (w *will) fingerprint() uint64 {
	hash := func(b []byte) uint64 { return maphash.Bytes(twinSeed, b) }
	return maphash.Comparable(twinSeed, struct {
		owner                      any
		topic, payload, properties uint64
		qos                        uint8
	}{w.owner.Identity, hash(w.Topic), hash(w.Payload), hash(w.Properties), w.QoS}) | 1
}

// hasHeldWill reports whether the session's will waits for its client to return. A sleeping sensor's will waits for something else.
func (s *session) hasHeldWill() bool {
	return s.will != nil && s.will.heldUntil != 0 && s.lostAt() == 0
}

// trackHold brings the index up to date with a session. The caller owns the session.
func (s *Server) trackHold(one *session) {
	held := one.hasHeldWill()
	if !held && one.heldAs == 0 || s.deleted(one.key.vhost) {
		return
	}
	all := &s.topicsOf(one.key.vhost).wills.held
	if held {
		one.heldAs = one.will.fingerprint()
		all.add(one.heldAs, one)
	} else {
		all.remove(one.heldAs, one)
		one.heldAs = 0
	}
}

func (all *heldWills) add(hash uint64, one *session) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byHash == nil {
		all.byHash = make(map[uint64]*equalWills)
	}
	if all.byHash[hash] == nil {
		all.byHash[hash] = &equalWills{sessions: make(map[*session]struct{})}
	}
	all.byHash[hash].sessions[one] = struct{}{}
}

func (all *heldWills) remove(hash uint64, one *session) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if equal := all.byHash[hash]; equal != nil {
		delete(equal.sessions, one)
		if len(equal.sessions) == 0 {
			delete(all.byHash, hash)
		}
	}
	if len(all.byHash) == 0 {
		all.byHash = nil // a map never shrinks
	}
}

// with calls use under the lock if wills that equal w are held.
func (all *heldWills) with(w *will, use func(*equalWills)) {
	hash := w.fingerprint()
	all.mu.Lock()
	defer all.mu.Unlock()
	if equal := all.byHash[hash]; equal != nil {
		use(equal)
	}
}

// noteUnheldLeave notes that the client is leaving, and that its will, if any, is not going to be held.
func (c *conn) noteUnheldLeave() {
	if w := c.session.will; w != nil && c.server.cfg.Clustered && !c.server.deleted(c.session.key.vhost) {
		c.server.topicsOf(c.session.key.vhost).wills.held.with(w, func(equal *equalWills) { equal.left++ })
	}
}

// cancelEqualWill cancels the held will that the client may have left under another identifier. known says that its own identifier had a
// session. The client's new will must be in the log already, so that no crash leaves the device without one.
func (c *conn) cancelEqualWill(known bool) {
	s, w := c.server, c.session.will
	if w == nil || !s.cfg.Clustered {
		return
	}
	all := &s.topicsOf(c.session.key.vhost).wills.held
	for !w.renewed {
		var old *session
		all.with(w, func(equal *equalWills) {
			if equal.left > 0 {
				equal.left--
				w.renewed = true
			} else if !known {
				old = equal.take()
			}
		})
		if old == nil {
			return
		}
		if !s.acquireIfAbsent(old) {
			continue
		}
		if old.hasHeldWill() && old.will.fingerprint() == w.fingerprint() {
			old.will, old.dirty, w.renewed = nil, true, true
		}
		s.release(old, s.review(old))
	}
}

// take removes any one session and returns it, or nil. If its will stays held, its release adds it again.
func (e *equalWills) take() *session {
	for one := range e.sessions {
		delete(e.sessions, one)
		return one
	}
	return nil
}
