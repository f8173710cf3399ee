package model

import "slices"

// keepsLastValue reports whether the queue has a last-value key, which is always the color. Groups override it.
func (q *Queue) keepsLastValue() bool {
	_, ok := q.text("last-value-key")
	return ok && !q.Grouped()
}

// dropReplaced drops each ready message that has a newer ready one of its color.
func (q *Queue) dropReplaced() {
	if !q.keepsLastValue() {
		return
	}
	ready := q.Ready()
	for _, e := range ready {
		newer := slices.DeleteFunc(slices.Clone(ready), func(other Entry) bool {
			return other.Color != e.Color || e.Color == "" || other.Seq == e.Seq || q.first([]Entry{e, other}).Seq != e.Seq
		})
		if len(newer) == 0 {
			continue
		}
		// Messages that become ready together need not do so at the same instant.
		certain := slices.ContainsFunc(newer, func(other Entry) bool { return other.rested })
		expires := q.expires(e.Message) || slices.ContainsFunc(newer, func(other Entry) bool { return q.expires(other.Message) })
		q.host.unspecifiedIf(expires || q.exceeds(0) && !q.rejects() || !certain && q.receiver() != nil, "a replacement races with something else")
		q.remove(e.Seq)
		q.noteRemoval(Replacement, e)
	}
}

type lastValue struct{ queue, color string }

// lastValues returns the values that no returning dead letter may replace.
func (h *Host) lastValues() map[lastValue]bool {
	values := map[lastValue]bool{}
	for name, q := range h.Queues {
		if q.keepsLastValue() {
			for _, e := range q.All() {
				values[lastValue{name, e.Color}] = e.Color != ""
			}
		}
	}
	return values
}
