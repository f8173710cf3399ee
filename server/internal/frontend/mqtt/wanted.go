package mqtt

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// subscribed matches the message in w.terms against the client's subscriptions. It returns the QoS and retain flag to
// send, and leaves the subscription identifiers in w.ids. Subscriptions that get copies of their own are left in w.copies instead.
func (w *writer) subscribed(d *queue.Delivery, of *subscription) (qos uint8, retain, wanted bool) {
	c, m := w.conn, &w.terms
	w.ids, w.copies = w.ids[:0], nil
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
	if m.Verbatim != nil && w.filtersMatch(d.Consumer.Tag, m.Verbatim) {
		m.Topic, m.Exact = m.Verbatim, true
	}
	member := d.Consumer.Tag != ""
	if member {
		// The exchange also routes topics that the filter does not match, such as a.b for a/b.
		if group, _, _ := topicfilter.ParseShared(d.Consumer.Tag); !topicfilter.Matches(group.Filter, m.Topic) {
			return 1, false, onlyByBinding(m)
		}
	}
	w.matched = c.appendSubscribed(w.matched[:0], d.Consumer.Tag, m.Topic)
	own := m.Origin != 0 && len(w.matched) > 0 && m.Origin == originOf(c.session.key.name)
	if own {
		w.matched = slices.DeleteFunc(w.matched, func(s *subscription) bool { return s.NoLocal })
	}
	if len(w.matched) > 1 && c.getsCopies() {
		add(w.splitMatches())
	} else {
		for _, s := range w.matched {
			add(s)
		}
	}
	if wanted || own {
		return qos, retain, wanted
	}
	return 1, false, member || onlyByBinding(m) // a member that has just unsubscribed must not drop the group's message
}

// qosFor returns the QoS with which the message in w.terms is sent to a subscription that has the given one.
func (w *writer) qosFor(subscribed uint8) uint8 {
	if w.conn.server.cfg.UpgradeQoS {
		return subscribed
	}
	return min(w.terms.QoS, subscribed)
}

// filtersMatch reports whether a topic matches the named shared subscription or, if shared is empty, one of the client's own.
func (w *writer) filtersMatch(shared string, topic []byte) bool {
	if shared != "" {
		group, _, _ := topicfilter.ParseShared(shared)
		return topicfilter.Matches(group.Filter, topic)
	}
	w.matched = w.conn.appendSubscribed(w.matched[:0], "", topic)
	return len(w.matched) > 0
}

// onlyByBinding reports whether a message that matches no filter is sent all the same. It may have come through a binding made by an
// AMQP client, or one that has since been removed.
func onlyByBinding(m *message.MQTT) bool { return !m.Exact && m.Topic[0] != '$' }

// appendSubscribed appends the subscriptions that a message was delivered for: the named shared subscription or, if
// shared is empty, all non-shared ones that match the topic. Any goroutine may call it.
func (c *conn) appendSubscribed(dst []*subscription, shared string, topic []byte) []*subscription {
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

// stillRetained reports whether a message is still its topic's retained message and has not expired.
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
	ttl := message.ExpirationOf(&header)
	return ttl < 0 || r.Time()+ttl > now // the broker's clock may not have removed it yet
}
