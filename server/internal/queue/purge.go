package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Purge removes every message that is ready or waits, and returns how many there were (QUEUE-14).
func (q *Queue) Purge() int {
	q.PreparePurge()
	before := q.lanes.ready()
	q.removeReady()
	n := before - q.lanes.ready()
	q.stats.changing().Purged += uint64(n)
	return n
}

// heldByOthers returns what is in flight if there are several lanes, in its order: the ranges that a lane's index gives are free of
// its own messages in flight, but not of those of other lanes. It is false if the index cannot be read.
func (q *Queue) heldByOthers() (held []segment.LSN, ok bool) {
	if q.lanes.more == nil || q.lanes.inFlight() == 0 || !q.Durable {
		return nil, true
	}
	for lane := range q.lanes.each {
		if held, ok = lane.Held(held); !ok {
			return nil, false
		}
	}
	slices.Sort(held)
	return held, true
}

// notePurged notes for the log what a range has of purged messages.
func (q *Queue) notePurged(from, to segment.LSN, held []segment.LSN) {
	if !q.Durable {
		return
	}
	q.agenda.note(q)
	i, _ := slices.BinarySearch(held, from)
	for ; i < len(held) && held[i] <= to; i++ {
		if from < held[i] {
			q.journal.addRange(from, held[i]-1, segment.SettlePurge)
		}
		from = held[i] + 1
	}
	if from <= to {
		q.journal.addRange(from, to, segment.SettlePurge)
	}
}
