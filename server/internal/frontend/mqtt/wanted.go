package mqtt

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// subscribed finds out how the client wants a message of which w.terms tell: with which QoS and flag, and with which identifiers, which
// are in w.ids then.
func (w *writer) subscribed(d *queue.Delivery, of *subscription) (qos uint8, retain, wanted bool) {
	c, m := w.conn, &w.terms
	w.ids = w.ids[:0]
	add := func(s *subscription) {
		qos, wanted = max(qos, s.QoS), true
		retain = retain || s.RetainAsPublished && m.Retain
		if s.id != 0 {
			w.ids = append(w.ids, s.id)
		}
	}
	if of != nil { // retained
		add(of)
		return qos, true, true
	}
	own := false
	w.wanting = c.appendWanting(w.wanting[:0], d.Consumer.Tag, m.Topic)
	for _, s := range w.wanting {
		if s.NoLocal && m.Origin != 0 && m.Origin == originOf(c.session.key.name) {
			own = true
		} else {
			add(s)
		}
	}
	if wanted || own {
		return qos, retain, wanted
	}
	// No subscription has brought it here, but perhaps a binding that an AMQP program has made, or one that has gone since.
	return 1, false, !m.Exact && m.Topic[0] != '$'
}

// appendWanting appends the subscriptions for which a message has come: the shared one of a name, or without a name all others that match
// its topic. Anybody may call it.
func (c *conn) appendWanting(dst []*subscription, shared string, topic []byte) []*subscription {
	all := &c.session.subscriptions
	all.Lock()
	defer all.Unlock()
	if shared == "" {
		return all.appendMatching(dst, topic)
	}
	if sub := all.named(shared); sub != nil {
		dst = append(dst, sub)
	}
	return dst
}

// stillRetained reports whether a retained message is still that of its topic, and its time is not over.
func (w *writer) stillRetained(p *segment.Publish, r segment.Record) bool {
	now := w.conn.server.broker.Now()
	if !w.terms.Read(p, r, now, false) {
		return false
	}
	vh, topic := w.conn.Client.VHost(), string(w.terms.Topic)
	if w.conn.server.topicsOf(vh).record(topic) != r.LSN() {
		return false
	}
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return false
	}
	if ttl := message.ExpirationOf(&header); ttl >= 0 && r.Time()+ttl <= now {
		vh.DropState(topic, r.LSN())
		return false
	}
	return true
}
