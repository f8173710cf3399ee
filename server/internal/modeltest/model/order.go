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
func (q *Queue) Reorders() bool {
	return q.Grouped() || slices.ContainsFunc(q.Entries, func(e Entry) bool { return e.due != 0 })
}

// ignoresDueTimes reports whether messages that were scheduled keep their places in the log.
func (q *Queue) ignoresDueTimes() bool {
	return q.Grouped() || q.keepsLastValue() || q.selector() != ""
}

// selector returns the color that the queue's consumer asks for, or "".
func (q *Queue) selector() string {
	if c := q.consumer(); c != nil {
		return c.Selector
	}
	return ""
}

// hasSelected reports whether the current change gives a message to the queue's consumer with a selector. The search for it takes time,
// and the message is ready until then.
func (q *Queue) hasSelected() bool {
	return q.selector() != "" && slices.ContainsFunc(q.host.broker.effects.Deliveries, func(d Delivery) bool { return d.Channel == q.consumer().ID })
}

// next returns the message that a taker gets. A color other than "" is the one that its selector asks for.
func (q *Queue) next(color string) (e Entry, ok bool) {
	ready := slices.DeleteFunc(q.Ready(), func(e Entry) bool { return color != "" && e.Color != color })
	if q.Grouped() {
		q.host.unspecifiedIf(color != "", "a policy has given groups to a queue with a selector")
		return q.nextOfGroups(ready)
	}
	if len(ready) == 0 {
		return e, false
	}
	if q.ignoresDueTimes() {
		return ready[0], true
	}
	first := func(place func(Entry) Seq) Entry {
		return slices.MinFunc(ready, func(a, b Entry) int {
			return cmp.Or(q.rank(b.Message)-q.rank(a.Message), int(place(a)-place(b)))
		})
	}
	e = first(func(e Entry) Seq { return max(e.Seq, e.due) })
	other := first(func(e Entry) Seq {
		if e.Delivered || e.mayIgnoreDue || e.restored {
			return e.Seq
		}
		return max(e.Seq, e.due)
	})
	q.host.unspecifiedIf(other.Seq != e.Seq, "a message that was scheduled may be back at its place in the log")
	restored := slices.ContainsFunc(ready, func(e Entry) bool { return e.restored && e.due == 0 })
	q.host.unspecifiedIf(restored && ready[0].Seq != e.Seq, "a restored message may come before or after one that was scheduled")
	return e, true
}

// nextOfGroups returns the oldest message whose group has no other one unacked or waiting for a retry. No test is long enough for a
// group to give up its turn.
func (q *Queue) nextOfGroups(ready []Entry) (e Entry, ok bool) {
	busy := map[string]bool{}
	for _, e := range q.All() {
		if e.Group != "" && (e.held || e.State == Retrying) {
			busy[e.Group] = true
		}
	}
	if ready = slices.DeleteFunc(ready, func(e Entry) bool { return busy[e.Group] }); len(ready) == 0 {
		return e, false
	}
	e = slices.MinFunc(ready, bySeq)
	others := slices.ContainsFunc(ready, func(other Entry) bool { return other.Group != e.Group })
	q.host.unspecifiedIf(others && q.awaitsDeadLetter(e.Group), "other groups may pass one that waits for its dead letter")
	return e, true
}

// awaitsDeadLetter reports whether a message of a group has yet to be dead-lettered. It holds the group until then.
func (q *Queue) awaitsDeadLetter(group string) bool {
	_, letters := q.text("dead-letter-exchange")
	return letters && group != "" && slices.ContainsFunc(q.host.deaths, func(d death) bool { return d.queue == q && d.message.Group == group })
}

// noteOrder runs after each dispatch, and records what makes later orders uncertain.
func (q *Queue) noteOrder() {
	for i := range q.Entries {
		e := &q.Entries[i]
		e.mayIgnoreDue, e.rested = e.mayIgnoreDue || q.ignoresDueTimes(), !e.held
	}
}

// overflow returns the message that a queue drops when it is too long (LEN-02).
func (q *Queue) overflow() Entry {
	scheduled := q.WaitingFor(Scheduled)
	all := slices.SortedFunc(slices.Values(append(q.Ready(), scheduled...)), bySeq)
	byRank := func(a, b Entry) int { return q.rank(a.Message) - q.rank(b.Message) }
	highest, lowest := slices.MaxFunc(all, byRank), slices.MinFunc(all, byRank) // each is the oldest of its rank
	q.host.unspecifiedIf(q.Grouped() && highest.Seq != lowest.Seq, "a length limit may heed the priorities that groups ignore")
	e := highest
	if policy, _ := q.text("overflow"); policy == "drop-lowest-priority" {
		e = lowest
	}
	q.host.unspecifiedIf(e.due != 0 && len(all) > 1 && !q.ignoresDueTimes(), "a message that was scheduled may be as old as its due time")
	return e
}
