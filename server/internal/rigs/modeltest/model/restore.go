package model

import (
	"cmp"
	"maps"
	"slices"
)

// sent names a message that a queue has delivered.
type sent struct{ queue, message Seq }

// RestoreAfter returns the broker that is restored from a backup of b, after the original has gone on to the state of later. That is
// like a crash at the time of the backup, but the clients remember all that they have seen since.
func (b *Broker) RestoreAfter(later *Broker) *Broker {
	r := b.Clone()
	r.now, r.forgotten, r.wiped, r.Aged = later.now, later.forgotten, later.wiped, later.Aged
	r.abandoned = map[sent]bool{}
	maps.Copy(r.abandoned, later.abandoned)
	r.lastRestore = r.next()
	r.firstRestore = cmp.Or(later.firstRestore, r.lastRestore)
	for _, h := range later.Hosts {
		queues := Sorted(h.Queues)
		for _, l := range h.losses {
			queues = append(queues, l.Queue)
		}
		for _, q := range queues {
			for _, a := range q.had {
				if m := a.message; slices.Contains(q.delivered, m.Seq) {
					r.abandoned[sent{q.Origin(), m.newestUpTo(b.now)}] = true
				}
			}
		}
	}
	for _, h := range r.Hosts {
		for _, s := range h.Sessions {
			s.Unreleased = nil // its client may use the packet identifier for a new message
		}
		for _, q := range h.Queues {
			q.updateAll(q.recallDelivery)
		}
	}
	r.Restart(true)
	for _, h := range r.Hosts {
		h.restarted = false
	}
	return r
}

// newestUpTo returns the newest record up to a time among the message and those of which it is a copy, or 0.
func (m *Message) newestUpTo(limit Seq) Seq {
	switch {
	case m.Seq <= limit:
		return m.Seq
	case m.original != nil:
		return m.original.newestUpTo(limit)
	case m.source <= limit:
		return m.source
	}
	return 0
}

// recallDelivery flags a message that the queue had delivered before a restore, as it is or as another copy of the same record
// (guarantee 9). The broker cannot know which those are, so it may flag all that stems from the backup.
func (q *Queue) recallDelivery(e *Entry) {
	b := q.host.broker
	inBackup := e.newestUpTo(b.lastRestore)
	if inBackup == 0 {
		return
	}
	// MQTT's DUP flag promises no such thing, and a restart ends the inheritance from one new copy to the next.
	promised := !q.OfMQTT() && (e.Seq == inBackup || e.source == inBackup || !q.host.restarted)
	e.MayBeFlagged, e.Delivered = true, e.Delivered || promised && b.abandoned[sent{q.Origin(), inBackup}]
}

// Origin identifies a queue through undos of its deletion, and through restores.
func (q *Queue) Origin() Seq { return slices.Min(q.lineage) }

// HasDenseOffset reports whether a message of a stream has the offset that the model counts. After a restore the offsets skip an unknown
// distance, beyond all that the original had used.
func (q *Queue) HasDenseOffset(e Entry) bool {
	first := q.host.broker.firstRestore
	return first == 0 || e.Seq < first
}
