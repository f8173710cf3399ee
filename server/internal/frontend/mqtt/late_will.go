package mqtt

import (
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// A will loses its retain flag when its topic is set or cleared after its client has left. It is still published (MQTT-3.1.2-8).
//
// A client leaves when its connection ends, unless the connection was dead before. Then it left with its last input. There are two
// signs of that: a keep-alive timeout and a successor. A successor has connected since that input, has a retained will on
// the same topic, and has changed the topic. That is how a device looks that returns under another client identifier.
//
// A device that returns cancels its held will: see will_held.go. That fails if it has changed the will's properties, or if its lost relay
// is noticed only after the return. The held will then loses the flag, even if the device publishes nothing: see [twins]. The new will
// takes over the duty to mark the device as gone.
//
// The order of these events is kept in memory: see [willTopic]. The log has the outcome, as the flag in the session's record.

// outdateWills must precede each change of a retained message by a client or an operator. own is that client's will, or nil. The sessions
// of absent clients are logged before the change, because a cleared topic leaves nothing for a start to compare with.
func (s *Server) outdateWills(vh *broker.VHost, topic []byte, own *will) {
	t := s.topicsOf(vh).wills.find(topic)
	if t == nil {
		return
	}
	for one := range t.change(own) {
		if !s.acquireIfIdle(one) {
			continue
		}
		if own.succeeds(one.will) && one.lostAt() == 0 {
			one.releaseWill() // subscribers get "offline" before "online", as on a single node
		}
		s.release(one, s.review(one))
	}
}

// succeeds reports whether w looks like the will that the device of old has set under a new client identifier. Both may be nil.
func (w *will) succeeds(old *will) bool {
	return w != nil && old != nil && !w.renewed && w.twins != nil && w.twins == old.twins
}

// deviceIsBack reports whether a twin of a retained will was set since its client was last known to be there.
func (w *will) deviceIsBack() bool { return w.twins.arrived.Load() > w.date }

// unretainOutdatedWill applies the rule to the session of an absent client.
func (s *session) unretainOutdatedWill() {
	if w := s.will; w != nil && w.Retain && (w.topic.changed.Load() > w.date || w.graces > 0 && w.deviceIsBack()) {
		w.Retain, s.dirty = false, true
	}
}

// noteInput notes that the client is still there.
func (c *conn) noteInput() {
	if s := c.session; s != nil && s.tracked != nil {
		s.tracked.date = s.tracked.topic.clock.Load()
	}
}

// noteLeft notes that the client has left. wasDead says that it did so with its last input, and interrupted that its relay has ended.
func (s *session) noteLeft(wasDead, interrupted bool) {
	if w := s.will; w != nil && w.Retain {
		w.topic.leave(s, wasDead || interrupted && w.deviceIsBack())
	}
}

// trackWill registers the session's will with its topic if it is retained, and unregisters an earlier one. It also
// calls trackHold.
func (s *Server) trackWill(one *session) {
	s.trackHold(one)
	if old := one.tracked; old != nil && old != one.will {
		old.topic.of.twins.remove(old.twins)
		old.topic.remove(one)
		one.tracked = nil
	}
	if w := one.will; w != nil && w.Retain && one.tracked == nil {
		one.tracked, w.topic = w, s.topicsOf(one.key.vhost).wills.add(string(w.Topic))
		w.twins, w.connected = w.topic.of.twins.add(w), w.topic.clock.Add(1)
	}
}
