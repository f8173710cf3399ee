package model

import (
	"cmp"
	"slices"
)

func bySeq(a, b Entry) int { return int(a.Seq - b.Seq) }

// Grouped reports whether the queue has message groups.
func (q *Queue) Grouped() bool {
	argument, policy, _ := q.sources("message-groups")
	return argument == true || policy == true
}

// Reorders reports whether the order of delivery may differ from that of Entries.
func (q *Queue) Reorders() bool { return q.Grouped() || q.HasDue() }

// HasDue reports whether a scheduled message has become due.
func (q *Queue) HasDue() bool {
	return slices.ContainsFunc(q.Entries, func(e Entry) bool { return e.due != 0 })
}

// selector returns the color that the queue's consumer asks for, or "".
func (q *Queue) selector() string {
	if c := q.consumer(); c != nil {
		return c.Selector
	}
	return ""
}

// declined returns the messages that the queue's consumer has declined. It is nil unless the consumer has ever declined one.
func (q *Queue) declined() []Seq {
	if c := q.consumer(); c != nil {
		return c.declined
	}
	return nil
}

// hasSelected reports whether the current change gives a message to the queue's consumer with a selector. The search for it takes time,
// and the message is ready until then.
func (q *Queue) hasSelected() bool {
	searches := q.selector() != "" || q.declined() != nil
	return searches && slices.ContainsFunc(q.host.broker.effects.Deliveries, func(d Delivery) bool { return d.Channel == q.consumer().ID })
}

// next returns the message that a taker gets. A color other than "" is the one that its selector asks for.
func (q *Queue) next(color string, declined ...Seq) (e Entry, ok bool) {
	ready := slices.DeleteFunc(q.Ready(), func(e Entry) bool { return color != "" && e.Color != color || slices.Contains(declined, e.Seq) })
	if q.Grouped() {
		return q.nextOfGroups(ready)
	}
	if len(ready) == 0 {
		return e, false
	}
	return q.firstOfRank(ready, ready[0]), true
}

// byTurn orders entries as if a scheduled one had been published when it became due.
func byTurn(a, b Entry) int { return cmp.Or(int(max(a.Seq, a.due)-max(b.Seq, b.due)), bySeq(a, b)) }

// first returns the entry with the earliest turn.
func (q *Queue) first(entries []Entry) Entry {
	e := slices.MinFunc(entries, byTurn)
	due := slices.ContainsFunc(entries, func(e Entry) bool { return e.due != 0 })
	untimed := slices.ContainsFunc(entries, func(e Entry) bool { return e.retried || e.restored || q.rank(e.Message) != q.rank(entries[0].Message) })
	q.host.unspecifiedIf(due && untimed && len(entries) > 1, "a retried or restored message, or one of another priority, may pass one that was scheduled")
	return e
}

// firstOfRank is first among the entries that have the priority of like.
func (q *Queue) firstOfRank(entries []Entry, like Entry) Entry {
	return q.first(slices.DeleteFunc(slices.Clone(entries), func(e Entry) bool { return q.rank(e.Message) != q.rank(like.Message) }))
}

// nextOfGroups returns the oldest message whose group has no other one unacked or waiting for a retry. No test is long enough for a
// group to give up its turn.
func (q *Queue) nextOfGroups(ready []Entry) (e Entry, ok bool) {
	busy := busyGroups(q.All())
	if ready = slices.DeleteFunc(ready, func(e Entry) bool { return busy[e.Group] }); len(ready) == 0 {
		return e, false
	}
	e = q.first(ready)
	others := slices.ContainsFunc(ready, func(other Entry) bool { return other.Group != e.Group })
	q.host.unspecifiedIf(others && q.awaitsDeadLetter(e.Group), "other groups may pass one that waits for its dead letter")
	return e, true
}

// busyGroups returns the groups that have a message unacked or waiting for a retry.
func busyGroups(entries []Entry) map[string]bool {
	busy := map[string]bool{}
	for _, e := range entries {
		if e.Group != "" && (e.held || e.State == Retrying) {
			busy[e.Group] = true
		}
	}
	return busy
}

// awaitsDeadLetter reports whether a message of a group has yet to be dead-lettered. It holds the group until then.
func (q *Queue) awaitsDeadLetter(group string) bool {
	return q.DeadLetters() && group != "" && slices.ContainsFunc(q.host.deaths, func(d death) bool { return d.queue == q && d.Group == group })
}

// noteOrder runs after each dispatch, and records what makes later orders uncertain.
func (q *Queue) noteOrder() {
	for i := range q.Entries {
		e := &q.Entries[i]
		e.rested = !e.held
	}
}

// overflow returns the message that a queue drops when it is too long (LEN-02).
func (q *Queue) overflow() Entry {
	all := slices.DeleteFunc(q.Ready(), q.spares)
	byRank := func(a, b Entry) int { return q.rank(a.Message) - q.rank(b.Message) }
	highest, lowest := slices.MaxFunc(all, byRank), slices.MinFunc(all, byRank) // each is the oldest of its rank
	q.host.unspecifiedIf(q.Grouped() && highest.Seq != lowest.Seq, "a length limit may heed the priorities that groups ignore")
	e := highest
	if policy, _ := q.text("overflow"); policy == "drop-lowest-priority" {
		e = lowest
	}
	return q.firstOfRank(all, e)
}
