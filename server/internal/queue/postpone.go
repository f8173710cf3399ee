package queue

// A message that the disk fails to read is postponed: it stays in flight for a while, held by nobody, and is then ready again. That is
// not in the log, so after a restart it is ready at once.

// postponed is a batch of messages that are ready again at the same time. A queue has one for each second at most.
type postponed struct {
	until int64 // ms
	list  deathList
}

// unreadWait is how long a message is postponed, in ms: somebody may mend the disk.
const unreadWait = 30_000

// postpone returns an entry that could not be read. No consumer has failed, so that does not count.
func (q *Queue) postpone(e entry) {
	if !q.deleted {
		q.rescanLater()
		q.postponed[len(q.postponed)-1].list.add(deathKind{level: e.level}, e.position)
	}
}

// rescanLater makes sure that a batch ends after unreadWait. Its end has groups and selectors look at all messages again.
func (q *Queue) rescanLater() {
	const batchSpan = 1000 // ms
	until := q.agenda.now() + unreadWait
	if n := len(q.postponed); n == 0 || until-q.postponed[n-1].until > batchSpan {
		q.postponed = append(q.postponed, postponed{until: until})
	}
	q.agenda.schedule(q)
}

// endPostponed makes the messages ready that have been postponed long enough, as many as this turn permits.
func (q *Queue) endPostponed(now int64) {
	ended := false
	for len(q.postponed) > 0 && q.postponed[0].until <= now && q.mayGoOn() {
		list := &q.postponed[0].list
		if list.count > 0 {
			kind, at := list.front()
			l := q.lanes.of(kind.level)
			q.waits.retractDue(l)
			l.Requeue(at)
			q.waits.listIfDue(l, at)
			list.drop()
		}
		if list.count == 0 {
			q.postponed = q.postponed[1:]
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
