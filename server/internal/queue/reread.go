package queue

// Reread lets the queue read its index again after it has failed to, which Err tells of, and hands out what it finds.
func (q *Queue) Reread() {
	failed := false
	for lane := range q.lanes.each {
		failed = lane.Retry() || failed
	}
	if failed {
		if q.stream != nil {
			q.stream.reread()
		}
		q.rescan()
		q.agenda.schedule(q)
		q.wake()
	}
}
