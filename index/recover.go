package index

// Recover prepares a queue for service after it was loaded and the log was replayed. Entries in flight are ready again,
// and transient ones are removed. If the last run did not end cleanly, entries up to the horizon come back as
// redelivered, except those in its gaps. It pages in only chunks of which some entries are transient and some are not.
func (q *Queue) Recover(clean bool) {
	q.discardReadySummary()
	// The horizon may have been set ahead: entries that come after this
	// recovery were never delivered.
	if h := min(q.horizon, q.last); !clean && h > q.redeliveredTo {
		q.redeliveredTo = h
		q.dirty = true
	}
	if g := q.gaps; !clean && g != nil {
		g.inRedelivered, q.dirty = g.inHorizon, true
	}
	q.sweep(0, func(c *chunk) (keep, stop bool) {
		if c.transient > 0 && c.transient == c.live && c != q.open {
			q.forget(c)
			return false, false
		}
		if c.transient > 0 && q.touch(c) {
			for w, gone := range c.page.transient {
				q.settleWord(c, w, gone)
			}
		}
		if c.ready < c.live {
			// An entry in flight keeps its bitmaps resident.
			q.forgetHeld(c)
			copy(c.page.ready, c.page.live)
			q.ready += int(c.live - c.ready)
			q.readyBytes += c.liveBytes - c.readyBytes
			c.ready, c.readyBytes = c.live, c.liveBytes
			q.noteDeadline(c, 0, c.leastDeadline)
		}
		return true, false
	})
}
