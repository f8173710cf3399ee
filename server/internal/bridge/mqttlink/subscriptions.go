package mqttlink

import (
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// subscriptions makes the session at a lane's source match its rules.
type subscriptions struct {
	lane        *lane
	joined      []spec.TopicRule // see widest
	unsupported error            // about a filter that is left out
	retry       *time.Timer
	ids         map[uint32]bool // of the filters that overlap

	open   []*request           // guarded by the link's lock
	copies map[content][]uint32 // the subscriptions that have delivered a message; owned by the source's reader
}

// request is a SUBSCRIBE or an UNSUBSCRIBE that has not succeeded yet.
type request struct {
	id      uint16
	filter  string
	packet  []byte
	ends    bool // it is an UNSUBSCRIBE
	sent    bool
	refusal error
}

// newSubscriptions puts the new filters before the end of the old ones, so that there is no gap.
func newSubscriptions(n *lane) *subscriptions {
	s := &subscriptions{lane: n, retry: time.NewTimer(0), ids: map[uint32]bool{}}
	var rules []spec.TopicRule
	for _, r := range n.Rules {
		if err := n.from.checkFilter(r.Filter); err != nil {
			s.unsupported = err
		} else {
			rules = append(rules, r)
		}
	}
	rules = widest(rules)
	s.joined = rules
	for _, r := range rules {
		s.add(r, rules)
	}
	for _, filter := range n.Stored {
		if n.from.checkFilter(filter) == nil && !slices.ContainsFunc(rules, func(r spec.TopicRule) bool { return r.Filter == filter }) {
			s.open = append(s.open, &request{id: s.nextID(), filter: filter, packet: n.from.unsubscription(s.nextID(), filter), ends: true})
		}
	}
	return s
}

func (s *subscriptions) nextID() uint16 { return uint16(math.MaxUint16 - len(s.open)) }

// add asks for retained messages only if a change may have been missed. An old one could replace a newer at the other end.
func (s *subscriptions) add(r spec.TopicRule, all []spec.TopicRule) {
	from, retained := s.lane.from, uint8(retainedIfNew)
	var properties mqtt.Properties
	for _, other := range all {
		if from.hasSubscriptionIDs && !from.uri.IsLocal() && other.Filter != r.Filter && topicfilter.Overlap(r.Filter, other.Filter) {
			id := 1 + crc32.ChecksumIEEE([]byte(r.Filter))>>5 // waiting messages keep theirs, so it must not depend on the other rules
			s.ids[id], properties = true, properties[:0].AppendNumber(mqtt.SubscriptionID, id)
			r.QoS = max(r.QoS, other.QoS) // either copy may be the one that crosses
		}
	}
	r.QoS = min(r.QoS, from.maxQoS)
	if r.QoS == 0 || !s.lane.to.Resumed {
		retained = retainedAlways
	}
	s.open = append(s.open, &request{id: s.nextID(), filter: r.Filter, packet: from.subscription(s.nextID(), r, retained, properties)})
}

// maintain sends the requests, and repeats those that are refused.
func (s *subscriptions) maintain(ctx context.Context) error {
	for l := s.lane.link; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-s.retry.C:
		}
		var packets []byte
		l.mu.Lock()
		for _, r := range s.open {
			if !r.sent {
				packets, r.sent = append(packets, r.packet...), true
			}
		}
		l.reportLocked()
		l.mu.Unlock()
		if packets == nil {
			continue
		}
		if err := s.lane.from.request(packets); err != nil {
			return err
		}
	}
}

// answered handles a SUBACK or an UNSUBACK.
func (s *subscriptions) answered(p mqtt.Packet) error {
	a, err := mqtt.ParseSuback(p, s.lane.from.version)
	if err == nil && s.settle(a) {
		s.lane.Unsubscribed()
	}
	return err
}

// settle reports whether an answer ends the last of the former subscriptions.
func (s *subscriptions) settle(a mqtt.Suback) bool {
	l := s.lane.link
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.reportLocked()
	i := slices.IndexFunc(s.open, func(r *request) bool { return r.id == a.ID })
	if i < 0 {
		return false
	}
	r := s.open[i]
	switch {
	case len(a.Codes) == 0 || !a.Codes[0].Failed():
		s.open = slices.Delete(s.open, i, i+1)
	case r.ends: // the filter stays in the log, and the next connection tries again
		r.filter = ""
	default:
		r.sent, r.refusal = false, fmt.Errorf("%s refuses the topic %.255q: %s", s.lane.from.uri, r.filter, reason(a.Codes[0], a.Properties))
		s.retry.Reset(retryAfter)
	}
	return r.ends && !slices.ContainsFunc(s.open, func(other *request) bool { return other.ends })
}

func (s *subscriptions) obstacleLocked() error {
	for _, r := range s.open {
		if r.refusal != nil {
			return r.refusal
		}
	}
	return s.unsupported
}

// unanswered returns the filter of a request that was in flight when the link ended, or "".
func (s *subscriptions) unanswered() string {
	for _, r := range s.open {
		if r.sent && r.filter != "" {
			return r.filter
		}
	}
	return ""
}

// fetches reports whether the link has subscribed to a topic. A joined filter fetches more than the rules want.
func (s *subscriptions) fetches(topic []byte) bool {
	return slices.ContainsFunc(s.joined, func(r spec.TopicRule) bool { return topicfilter.Matches(r.Topics(), topic) })
}

// isCopy reports whether another subscription has just delivered the same message. It would be simpler to take a topic from only one
// of its filters, but that would lose the messages that were queued before that filter was added.
func (s *subscriptions) isCopy(m *message, ids []uint32) bool {
	if len(ids) != 1 || !s.ids[ids[0]] {
		return false
	}
	key := m.content()
	if seen := s.copies[key]; seen != nil && !slices.Contains(seen, ids[0]) {
		s.copies[key] = append(seen, ids[0])
		return true
	}
	remember(&s.copies, key, ids)
	return false
}

// Filters returns the filters to which a link subscribes for some rules.
func Filters(rules []spec.TopicRule) (filters []string) {
	for _, r := range widest(rules) {
		filters = append(filters, r.Filter)
	}
	return filters
}

// widest joins each filter with one that covers it, at the higher QoS, because some brokers send a copy for each filter. Filters that only
// overlap are joined if one has QoS 2: the result also fetches unwanted topics, which only exactly-once delivery is worth.
func widest(rules []spec.TopicRule) (kept []spec.TopicRule) {
	for _, r := range rules {
		for before := -1; before != len(kept); {
			before = len(kept)
			kept = slices.DeleteFunc(kept, func(other spec.TopicRule) bool { return absorb(&r, other) })
		}
		kept = append(kept, r)
	}
	return kept
}

func absorb(r *spec.TopicRule, other spec.TopicRule) bool {
	if !topicfilter.Overlap(r.Filter, other.Filter) {
		return false
	}
	joined, qos := topicfilter.Join(r.Filter, other.Filter), max(r.QoS, other.QoS)
	if qos < 2 && joined != r.Filter && joined != other.Filter {
		return false
	}
	r.Filter, r.QoS = joined, qos
	return true
}
