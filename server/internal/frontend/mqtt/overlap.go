package mqtt

import (
	"cmp"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A message that matches several subscriptions of a client may be sent once, or once for each (MQTT 5.0, 3.3.4). Either way the session's
// queue has it once. The copy with the highest QoS is sent last and stands for the delivery: acks come in order, so its ack covers the
// earlier copies, and a redelivery repeats them.
//
// That would double an earlier copy with QoS 2 that the client has already released. So such a copy, a twin, gets its PUBREL together with
// the last one. Until then the client knows its packet identifier, and recognizes a repeat.

// Overlap selects the clients that get a copy of a message for each matching subscription.
type Overlap string

const (
	copiesForNone Overlap = "none"
	copiesForV5   Overlap = "5.0" // as in Mosquitto 2.0
	copiesForAll  Overlap = "all" // as in Mosquitto with allow_duplicate_messages
)

// getsCopies reports whether the client gets a copy for each matching subscription. A bridge would pass all of them on.
func (c *conn) getsCopies() bool {
	o := c.server.cfg.OverlapCopies
	return (o == copiesForAll || o == copiesForV5 && c.version == mqtt.V5) && !c.bridge
}

// maxTwins bounds what one message adds to a write. Further copies are sent with QoS 1.
const maxTwins = 31

// copyID returns the packet identifier of the copy that comes n places before the last one, whose identifier is last. The step is coprime
// to the number of identifiers, and large enough to avoid those of the next messages.
func copyID(last uint16, n int) uint16 {
	const step = 4099
	return uint16(1 + (int(last)-1+n*step)%math.MaxUint16)
}

// splitMatches leaves the subscriptions of the earlier copies in w.copies, and returns that of the last. The order is the same for a
// redelivery, so the copies keep their packet identifiers.
func (w *writer) splitMatches() (last *subscription) {
	slices.SortFunc(w.matched, func(a, b *subscription) int {
		return cmp.Or(cmp.Compare(a.QoS, b.QoS), cmp.Compare(b.filter, a.filter)) // wildcards last, as in Mosquitto
	})
	w.copies = w.matched[:len(w.matched)-1]
	return w.matched[len(w.copies)]
}

// copyFor returns the copy of the message in w.terms for a subscription.
func (w *writer) copyFor(s *subscription) mqtt.Publish {
	m := mqtt.Publish{QoS: w.qosFor(s.QoS), Retain: s.RetainAsPublished && w.terms.Retain, Topic: w.terms.Topic, Properties: w.terms.Properties}
	if s.id != 0 && w.conn.version == mqtt.V5 {
		m.Properties = slices.Clip(m.Properties).AppendNumber(mqtt.SubscriptionID, s.id)
	}
	return m
}

// sendCopies appends the copies that come before the last one, and numbers that. It returns false if it has to be called again, after a
// write or once an in-flight message has completed.
func (w *writer) sendCopies(last *mqtt.Publish, d *queue.Delivery) bool {
	c, o := w.conn, &w.conn.out
	last.Properties = slices.Clone(last.Properties) // appendPacket reuses their buffer
	if c.maxPacketSize != 0 {
		w.copies = slices.DeleteFunc(w.copies, func(s *subscription) bool { return !c.fits(new(w.copyFor(s)), len(w.terms.Payload)) })
	}
	next, twins := int(w.copiesSent), 0
	o.mu.Lock()
	most := min(maxTwins, w.windowLocked(2)-1, len(w.copies)-next)
	o.mu.Unlock()
	for twins < most && w.qosFor(w.copies[len(w.copies)-1-twins].QoS) == 2 {
		twins++
	}
	for next < len(w.copies)-twins && w.sendCopy(w.copyFor(w.copies[next]), copyID(last.ID, len(w.copies)-next), d) {
		next++
	}
	if next < len(w.copies)-twins || last.QoS > 0 && !w.number(last, d, retained{}, twins) {
		w.copiesSent = int32(next)
		return false
	}
	for n := twins; n > 0; n-- {
		m := w.copyFor(w.copies[len(w.copies)-n])
		m.ID, m.Dup = copyID(last.ID, n), last.Dup
		w.appendPacket(&m, d)
	}
	return true
}

// sendCopy appends an earlier copy that is not a twin. It returns false if the copy must wait.
func (w *writer) sendCopy(m mqtt.Publish, id uint16, d *queue.Delivery) bool {
	if w.gathered() >= writeSize {
		return false
	}
	if m.QoS > 0 {
		if m.QoS, m.ID, m.Dup = 1, id, d.Redelivered; !w.number(&m, nil, retained{}, 0) {
			return false
		}
	} else if d.Redelivered || w.missed(d) { // QoS 0 is never repeated
		return true
	}
	w.appendPacket(&m, d)
	return true
}

// releaseTwins is called for each PUBREC. If that is for the last copy of a message, it releases the twins.
func (c *conn) releaseTwins(last uint16) {
	o := &c.out
	var ids []uint16
	o.mu.Lock()
	for n := int(o.mu.sent[last].twins); n > 0; n-- {
		if id := copyID(last, n); o.mu.sent[id].isTwin {
			o.mu.sent[id], ids = sent{qos: 2}, append(ids, id)
		}
	}
	o.mu.Unlock()
	for _, id := range ids {
		c.handlePubrec(mqtt.Ack{Type: mqtt.PUBREC, ID: id})
	}
}
