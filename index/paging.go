package index

import (
	"errors"
	"fmt"
)

// keepTouched is how many recently used chunks stay resident besides the open one and
// the cursor's. Acknowledgements trail the cursor, and those of several consumers
// interleave.
const keepTouched = 4

// keepTouchedWaiting replaces keepTouched while entries wait. Their waits end in any order, and each then needs its chunk three times.
const keepTouchedWaiting = 128

// If the waits of many chunks end in turn, a queue would read a chunk for each entry. So it keeps the chunks that it will soon need again.
const (
	neededSoon    = 5000 // ms until the next wait of the chunk ends
	reloadedOften = 4    // times that a chunk has been read while it has due entries
	mostKeptSoon  = 4096 // chunks of a queue, 256 MiB; the queue's Pager may permit fewer
)

// sealIdle is the number of slots from which on an idle queue's open chunk is sealed.
const sealIdle = 256

// readFailure is the state of a queue after a failed read.
type readFailure struct {
	err       error
	rebuilds  uint64 // value of the store's counter at the failure
	postponed []postponed
}

// postponed is a settlement or requeue of an entry that could not be read.
type postponed struct {
	position Position
	requeue  bool // else it was settled
}

// load pages a chunk in. After a failure nothing is read until Retry: the caller holds locks, and a read from a failing disk takes
// long.
func (q *Queue) load(c *chunk) bool {
	if q.readFailure != nil {
		return false
	}
	listed := c.page != nil
	if err := q.store.loadPage(q.levelID(), c); err != nil {
		q.failed(fmt.Errorf("%v chunk %d: %w", q.levelID(), c.number, err))
		return false
	}
	if !listed {
		q.resident = append(q.resident, c)
	}
	if held := c.page.held(); held != nil {
		held.loads++
	}
	q.clock++
	c.touched = q.clock
	q.trim()
	q.store.pager.note(q, c)
	return true
}

// failed notes a failed read.
func (q *Queue) failed(err error) {
	if q.readFailure == nil {
		q.readFailure = &readFailure{err: err, rebuilds: q.store.rebuilds.Load()}
		q.store.readFailed.Store(true)
	}
}

// Retry lets the queue read from the disk again after a failed read, and reports whether there was one. After damage it works only once
// the store was rebuilt: see Store.MarkRebuilt.
func (q *Queue) Retry() bool {
	failed := q.readFailure
	if failed == nil || errors.Is(failed.err, ErrCorrupt) && failed.rebuilds == q.store.rebuilds.Load() {
		return false
	}
	q.readFailure = nil
	for _, p := range failed.postponed { // postponed once more if they still cannot be read
		if p.requeue {
			q.Requeue(p.position)
		} else {
			q.Settle(p.position)
		}
	}
	return true
}

// postpone notes a settlement or requeue if its entry is unavailable because of a failed read, and reports whether that is so.
func (q *Queue) postpone(p Position, requeue bool) bool {
	number := uint64(p) >> chunkShift
	i := q.indexOf(number)
	_, moved := q.movedTo(p)
	if q.readFailure == nil || !moved && (i == len(q.chunks) || q.chunks[i].number != number || q.chunks[i].loaded()) {
		return false
	}
	q.readFailure.postponed = append(q.readFailure.postponed, postponed{p, requeue})
	return true
}

// TakeReadFailed reports whether a read of a queue has failed since the last call. The caller calls Queue.Retry after a pause.
func (s *Store) TakeReadFailed() bool { return s.readFailed.Swap(false) }

// trim pages out chunks that are stored and not in use.
func (q *Queue) trim() {
	committed, keep, room := q.store.committed.Load(), uint32(keepTouched), 0
	if n, _ := q.Waiting(statesTimed | StateDue); n > 0 {
		keep, room = keepTouchedWaiting, q.store.pager.roomForWaits()
	}
	q.evict(func(c *chunk) bool {
		if room > 0 && q.needsSoon(c) {
			room--
			return false
		}
		return c != q.cursor && c != q.recent && q.clock-c.touched >= keep && c.stored(committed)
	})
}

// needsSoon reports whether a loaded chunk has been read for its waits, and would soon be read again.
func (q *Queue) needsSoon(c *chunk) bool {
	held := c.page.held()
	if held == nil || held.loads == 0 || !c.loaded() {
		return false
	}
	due, _ := held.count(StateDue)
	return c.wakeTime() <= q.waits.wokenAt+neededSoon || due > 0 && held.loads >= reloadedOften
}

// pageOutIdle pages out all stored chunks of a queue that did not change since the last
// checkpoint. It seals the open chunk first if that is large enough. Sealing small ones
// would leave a slow queue with a chunk for each message.
func (q *Queue) pageOutIdle() {
	committed := q.store.committed.Load()
	if c := q.open; c != nil && c.n >= sealIdle && c.stored(committed) {
		q.open = nil
	}
	q.evict(func(c *chunk) bool { return c.stored(committed) })
	if len(q.resident) == 0 {
		q.resident = nil
	}
}

// evict pages the chosen chunks out as far as that loses nothing, and takes those
// without a page off the resident list.
func (q *Queue) evict(chosen func(*chunk) bool) {
	kept := q.resident[:0]
	for _, c := range q.resident {
		if c.page != nil && c != q.open && chosen(c) {
			c.pageOut()
		}
		if c.page != nil {
			kept = append(kept, c)
		}
	}
	clear(q.resident[len(kept):])
	q.resident = kept
}
