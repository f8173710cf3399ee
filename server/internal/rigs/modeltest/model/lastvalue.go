package model

import "slices"

// keepsLastValue reports whether the queue has a last-value key, which is always the color. Groups override it.
func (q *Queue) keepsLastValue() bool {
	_, ok := q.text("last-value-key")
	return ok && !q.Grouped()
}

// dropReplaced drops each message that has had a newer one of its color. One that a consumer holds is dropped when it comes back. A
// scheduled message takes no part until it is due.
func (q *Queue) dropReplaced() {
	if !q.keepsLastValue() {
		return
	}
	values := slices.DeleteFunc(q.All(), func(e Entry) bool { return e.Color == "" || e.State == Scheduled })
	for _, e := range values {
		newer := slices.DeleteFunc(slices.Clone(values), func(other Entry) bool {
			return other.Color != e.Color || other.replaced || other.Seq == e.Seq || q.first([]Entry{e, other}).Seq != e.Seq
		})
		if len(newer) == 0 && !e.replaced {
			continue
		}
		expires := q.expires(e.Message) || slices.ContainsFunc(newer, func(other Entry) bool { return q.expires(other.Message) })
		// Messages that become ready together need not do so at the same instant.
		certain := e.held || e.replaced || e.State != "" || slices.ContainsFunc(newer, func(other Entry) bool { return other.rested })
		q.host.unspecifiedIf(expires || q.exceeds(0) && !q.rejects() || !certain && q.receiver() != nil, "a replacement races with something else")
		if e.held {
			q.entry(e.Seq).replaced = true
			continue
		}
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
