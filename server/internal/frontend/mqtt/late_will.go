package mqtt

import (
	"bytes"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

// A will loses its retain flag when its topic is set or cleared after its client has left. It is still published (MQTT-3.1.2-8).
//
// A client leaves when its connection ends, unless the connection was dead before. Then it left with its last input. There are three
// signs of that: a keep-alive timeout, a lost relay, and a successor. A successor has connected since that input, has a retained will on
// the same topic, and has changed the topic. That is how a device looks that returns under another client identifier.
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
		if own.succeeds(one.will) {
			one.releaseWill() // subscribers get "offline" before "online", as on a single node
		}
		s.release(one, s.review(one))
	}
}

// succeeds reports whether w looks like the will that the device of old has set under a new client identifier. Both may be nil.
func (w *will) succeeds(old *will) bool {
	return w != nil && old != nil && !w.renewed &&
		w.topic == old.topic && w.owner.Identity == old.owner.Identity && bytes.Equal(w.Payload, old.Payload)
}

// unretainOutdatedWill applies the rule to the session of an absent client.
func (s *session) unretainOutdatedWill() {
	if w := s.will; w != nil && w.Retain && w.topic.changed.Load() > w.date {
		w.Retain, s.dirty = false, true
	}
}

// noteInput notes that the client is still there.
func (c *conn) noteInput() {
	if s := c.session; s != nil && s.tracked != nil {
		s.tracked.date = s.tracked.topic.clock.Load()
	}
}

// noteLeft notes that the client has left. wasDead says that it did so with its last input.
func (s *session) noteLeft(wasDead bool) {
	if w := s.will; w != nil && w.Retain {
		w.topic.leave(s, wasDead)
	}
}

// trackWill registers the session's will with its topic if it is retained, and unregisters an earlier one.
func (s *Server) trackWill(one *session) {
	if old := one.tracked; old != nil && old != one.will {
		old.topic.remove(one)
		one.tracked = nil
	}
	if w := one.will; w != nil && w.Retain && one.tracked == nil {
		one.tracked, w.topic = w, s.topicsOf(one.key.vhost).wills.add(string(w.Topic))
		w.connected = w.topic.clock.Add(1)
	}
}
