package model

import (
	"maps"
	"slices"
)

// Restart stops the broker, cleanly or by a crash, and starts it again. The log must have all earlier changes.
func (b *Broker) Restart(crash bool) {
	for _, h := range Sorted(b.Hosts) {
		h.Restart(crash)
	}
}

// Restart is [Broker.Restart] for one virtual host, whose group gets a new leader.
func (h *Host) Restart(crash bool) {
	for _, c := range h.Channels {
		h.unspecifiedIf(!crash && len(c.Held) > 0 && c.Queue.NoticesRequeues(), "a clean stop may requeue messages before it ends")
	}
	clear(h.Channels)
	h.restarted = true
	for _, name := range slices.Sorted(maps.Keys(h.Exchanges)) {
		if !h.Exchanges[name].Durable && !h.broker.Clustered {
			h.DeleteExchange(name) // guarantee 11
		}
	}
	var reached []*Queue // by wills, before any session has ended
	for _, s := range h.Sessions {
		if c := s.Connection; c != nil && c.Will != nil {
			reached = append(reached, h.route(c.Will)...)
		}
	}
	var wills []*Connection
	for _, s := range Sorted(h.Sessions) {
		if c := s.Connection; c != nil {
			h.unspecifiedIf(!crash && s.queue != nil && s.queue.NoticesRequeues(), "a clean stop may requeue messages before it ends")
			s.Connection = nil
			if c.Will != nil {
				reachesGroup := slices.ContainsFunc(h.route(c.Will), func(q *Queue) bool { return q.OfMQTT() && q.session == nil })
				h.unspecifiedIf(!s.Stored && reachesGroup, "a will may reach a shared queue before that ends with its session")
				wills = append(wills, c)
			}
		}
		if !s.Stored {
			s.end()
		}
	}
	endedGroup := func(q *Queue) bool { return q.OfMQTT() && q.session == nil && !q.exists() }
	h.unspecifiedIf(slices.ContainsFunc(reached, endedGroup), "a will may reach a shared queue before that ends with another session")
	for _, q := range Sorted(h.Queues) {
		q.restart(crash)
	}
	for _, c := range wills {
		h.publishLateWill(c, len(wills) == 1 && crash)
	}
}

// publishLateWill publishes the will of a client that was connected when the broker ended.
func (h *Host) publishLateWill(c *Connection, alone bool) {
	h.unspecifiedIf(!alone, "a will races with the end of other connections")
	will := *c.Will
	will.uncertain = true
	for _, q := range h.route(&will) {
		h.unspecifiedIf(q.exceeds(0), "a will races with a length limit")
	}
	for _, q := range h.Queues {
		h.unspecifiedIf(q.DeadLetters() && q.Drops(), "a will races with dead letters")
	}
	h.PublishMQTT(will, c.RetainWill)
}

func (q *Queue) restart(crash bool) {
	if !q.Durable {
		q.Delete().Final = true
		return
	}
	lost := func(e Entry) bool { return !q.keeps(e.Message) }
	q.Entries, q.Waiting = slices.DeleteFunc(q.Entries, lost), slices.DeleteFunc(q.Waiting, lost)
	q.release()
	q.excused = nil
	q.forgetTransientKeys()
	if q.attended { // otherwise no consumer can have been sent anything
		q.updateAll(func(e *Entry) { e.MayBeFlagged = true })
	}
	if crash {
		q.doubtPlaces()
	} else {
		q.securePlaces()
	}
}

// keeps reports whether a message in this queue survives a restart (PUB-10).
func (q *Queue) keeps(m *Message) bool {
	return q.Durable && (m.Persistent || q.Type != Classic || q.host.broker.Clustered && !q.OfMQTT())
}

// release makes all unacked messages ready, without counting a failure. Those of branches stay.
func (q *Queue) release() {
	for i := range q.Entries {
		q.Entries[i].held = q.Entries[i].branch != 0
	}
	q.dropErased()
}
