package model

import (
	"cmp"
	"slices"
)

// Message is a published message. It is immutable once the model has it.
type Message struct {
	Exchange, Key string
	CC            string // a second routing key; empty for none
	Body          string
	Persistent    bool
	Priority      int      // 0 for none
	Color         string   // a header; empty for none
	Group         string   // empty for none
	Schedule      Schedule // empty for none
	Expires       bool     // at once
	Topic         string   // as an MQTT client wrote it, even if the key has changed since; empty if the message came another way
	QoS           int      // with Topic
	Tags          string   // the values of a repeated user property of MQTT, with commas between them
	Transactional bool     // it has the header x-transaction-id
	Bare          string   // the bare message and footer, as an AMQP 1.0 client encoded them; empty if it came another way
	Deaths        []Death
	Identity

	Seq       Seq
	original  *Message // of a dead letter or a moved message
	moved     bool     // its CC header is not followed
	restarted bool     // an operator has sent it since its last death, so Deaths no longer count
	source    Seq      // the record of which it is a copy: its original, or the message that a branch held; 0 for none
	retained  bool
	Bundled   bool // it came over the stream protocol, and is no copy
	uncertain bool // whether a backfill or rescue finds it is unspecified
}

func (m *Message) keys() []string {
	if m.CC != "" && !m.moved {
		return []string{m.Key, m.CC}
	}
	return []string{m.Key}
}

// copy returns a message that continues m in another record.
func (m *Message) copy() Message {
	c := *m
	c.original, c.source, c.retained, c.uncertain, c.Bundled = m, m.Seq, false, false, false
	return c
}

// copyByOperator is copy for a move or a republish, which is a fresh start.
func (m *Message) copyByOperator(exchange, key string) Message {
	c := m.copy()
	c.Exchange, c.Key, c.moved, c.restarted, c.uncertain = exchange, cmp.Or(key, m.Key), true, true, m.CC != ""
	return c
}

// Outcome is what a publisher learns.
type Outcome struct {
	Routed  bool // the message has reached a queue
	Refused bool // a queue was full and rejects publishes
	Stored  bool // a queue has taken it; only MQTT tells
}

// Publish publishes a message. Queues that have room take it even if others refuse.
func (h *Host) Publish(m Message) Outcome {
	queues := h.routeNew(&m)
	fresh := slices.DeleteFunc(slices.Clone(queues), func(q *Queue) bool { return q.isDuplicate(&m, nil) })
	m.uncertain = m.uncertain || len(fresh) < len(queues)
	stored, open := h.offer(m, fresh)
	for _, q := range open {
		q.remember(stored)
	}
	if len(queues) == 0 {
		h.keepUnroutable(stored)
	}
	return Outcome{Routed: len(queues) > 0, Refused: len(open) < len(fresh), Stored: len(open) > 0}
}

// routeNew routes a publisher's message.
func (h *Host) routeNew(m *Message) []*Queue {
	queues := h.route(m)
	namesStreams := m.Exchange == "" && len(queues) > 0 && !slices.ContainsFunc(queues, func(q *Queue) bool { return q.Type != Stream })
	h.unspecifiedIf(namesStreams && m.Schedule != "", "a stream that the publisher names refuses a scheduled message by closing the channel, which the model does not follow")
	return queues
}

// RollBack sends the messages of a transaction that is rolled back. A stream may refuse a scheduled one even so.
func (h *Host) RollBack(messages []Message) {
	for i := range messages {
		h.routeNew(&messages[i])
	}
}

// Commit publishes the messages of a transaction. If a queue refuses one, it publishes none and returns false (TX-04).
func (h *Host) Commit(messages []Message) bool {
	staged := map[*Queue]window{}
	for i := range messages {
		for _, q := range h.routeNew(&messages[i]) {
			if q.isDuplicate(&messages[i], staged[q]) {
				continue
			}
			if !q.fits(&messages[i], len(staged[q])) {
				return false
			}
			staged[q] = append(staged[q], sighting{messages[i].Identity, q.keeps(&messages[i])})
		}
	}
	for _, m := range messages {
		h.Publish(m)
	}
	return true
}

// store appends a message to the log and to queues.
func (h *Host) store(m Message, queues []*Queue) *Message {
	m.Seq = h.broker.next()
	h.log = append(h.log, &m)
	for _, q := range queues {
		q.insert(Entry{Message: &m})
	}
	return &m
}
