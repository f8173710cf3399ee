package model

import "cmp"

// Republication says where an operator publishes a message again, and what changes. Empty fields other than Exchange change nothing.
type Republication struct {
	Exchange, Key string
	Body, Color   string
}

// Republish publishes a message of the history again, and returns the new message. An edited one is a new publish. Otherwise it is a copy,
// like that of a move: it is not deduplicated, and not routed by CC.
func (h *Host) Republish(original *Message, again Republication) (Message, Outcome) {
	h.unspecifiedIf(!h.broker.Remembers(original.Seq), "the history may not have a message")
	h.unspecifiedIf(original.Schedule != "", "the model does not know the due time of a republished message")
	m := original.copyByOperator(again.Exchange, again.Key)
	if again.Body != "" {
		h.unspecifiedIf(m.Bare != "" || m.Transactional, "the model does not edit AMQP 1.0 sections or transactional messages")
		h.unspecifiedIf(len(m.Deaths) > 0, "an edited dead letter keeps x-death, but only as a publisher's header")
		m.Body, m.Color = again.Body, cmp.Or(again.Color, m.Color)
		m.original, m.source, m.moved, m.uncertain = nil, 0, false, false
		return m, h.Publish(m)
	}
	queues := h.route(&m)
	if !acceptsCopy(&m, queues, nil) {
		return m, Outcome{Routed: true, Refused: true}
	}
	if len(queues) > 0 {
		h.storeCopy(m, queues)
	}
	return m, Outcome{Routed: len(queues) > 0, Stored: len(queues) > 0}
}
