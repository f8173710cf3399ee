package index

import "github.com/millrace-mq/millrace/segment"

// A length limit tells ready entries apart by the waits that they have had. Changes of single entries keep the following summary up to
// date. Bulk changes discard it, and the next question rebuilds it.

// waitedReady summarizes the ready entries of a queue that has had waits.
type waitedReady struct {
	counted bool // retried and bytes are valid
	retried int
	bytes   int64
	// FirstUnscheduled finds nothing before these records, with and without the retried entries.
	unscheduledFrom, untriedFrom segment.LSN
}

// noteReady is called when an entry becomes ready (change is 1) or stops being ready (-1).
func (q *Queue) noteReady(c *chunk, slot, change int) {
	r, w := &q.waits.ready, c.page.wait(slot)
	if w.Retried() {
		r.retried += change
		r.bytes += int64(change) * int64(c.page.entries[slot].size)
	}
	if change > 0 && w.Kind() != segment.WaitScheduled {
		if r.unscheduledFrom = min(r.unscheduledFrom, c.lsn(slot)); !w.Retried() {
			r.untriedFrom = min(r.untriedFrom, c.lsn(slot))
		}
	}
}

func (q *Queue) discardReadySummary() {
	if q.waits != nil {
		q.waits.ready = waitedReady{}
	}
}

// ReadyRetried returns the number and the sizes of the ready entries whose waits are [segment.Wait.Retried].
func (q *Queue) ReadyRetried() (entries int, bytes int64) {
	if q.waits == nil {
		return 0, 0
	}
	r := &q.waits.ready
	if r.counted {
		return r.retried, r.bytes
	}
	r.retried, r.bytes = 0, 0
	for _, c := range q.chunks {
		if c.ready == 0 || !c.loaded() && !c.hasBitmaps || !q.touch(c) || c.page.waits() == nil {
			continue
		}
		for slot := range int(c.n) {
			if testBit(c.page.ready, slot) {
				q.noteReady(c, slot, 1)
			}
		}
	}
	r.counted = q.Err() == nil
	return r.retried, r.bytes
}

// FirstUnscheduled returns the lowest ready entry that was not scheduled, and leaves it ready. With untried it also skips the entries
// whose waits are [segment.Wait.Retried].
func (q *Queue) FirstUnscheduled(untried bool) (Entry, bool) {
	if q.waits == nil {
		return q.Peek()
	}
	from := &q.waits.ready.unscheduledFrom
	if untried {
		from = &q.waits.ready.untriedFrom
	}
	for {
		e, state := q.Seek(*from, StateReady)
		if state == 0 || e.Wait.Kind() != segment.WaitScheduled && (!untried || !e.Wait.Retried()) {
			return e, state != 0
		}
		*from = e.LSN + 1
	}
}
