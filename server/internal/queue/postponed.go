package queue

// A message that cannot be read from disk is postponed: it stays in flight without a consumer, and is ready again later. That is not
// logged, so after a restart it is ready at once.

// postponed is the part of a queue that has these messages, the earliest first.
type postponed []postponedBatch

// postponedBatch holds messages that become ready again at the same time. A queue has at most one batch for each second.
type postponedBatch struct {
	until int64 // ms
	list  entryList
}

// unreadWait is how long a message is postponed, in ms. The disk may be repaired meanwhile.
const unreadWait = 30_000

// add postpones an unreadable entry. That does not count as a failed delivery.
func (p *postponed) add(q *Queue, e entry) {
	if !q.deleted {
		p.rescanLater(q)
		(*p)[len(*p)-1].list.add(entryKind{level: e.level}, e.position)
	}
}

// rescanLater makes sure that a batch ends after unreadWait. Groups and selectors then rescan all messages.
func (p *postponed) rescanLater(q *Queue) {
	const batchSpan = 1000 // ms
	until := q.agenda.now() + unreadWait
	if n := len(*p); n == 0 || until-(*p)[n-1].until > batchSpan {
		*p = append(*p, postponedBatch{until: until})
	}
	q.agenda.schedule(q)
}

// endDue requeues the batches whose time has come, within the turn's budget.
func (p *postponed) endDue(q *Queue, now int64) {
	ended := false
	for len(*p) > 0 && (*p)[0].until <= now && q.spendBudget() {
		list := &(*p)[0].list
		if list.count > 0 {
			kind, at := list.front()
			l := q.lanes.of(kind.level)
			q.waits.retractDue(l)
			l.Requeue(at)
			q.waits.listIfDue(l, at)
			list.drop()
		}
		if list.count == 0 {
			*p = (*p)[1:]
		}
		ended = true
	}
	if ended {
		q.stats.changing()
		q.rescan()
		q.agenda.schedule(q)
		q.wake()
	}
}

// nextTime returns when the first batch ends. There must be one.
func (p *postponed) nextTime() int64 { return (*p)[0].until }
