package state

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Arrivals remembers which records may be messages of pinned queues, or copies of them. Compaction and a seek then find a quiet queue's
// history without reading the flood around it. They read all messages of a range that is not remembered.
type Arrivals struct {
	watched atomic.Pointer[watchedQueues] // nil if no queue is pinned

	mu struct {
		sync.Mutex                  // a leaf
		runs        []segment.Range // ascending
		forgotten   segment.LSN     // the runs up to here have been dropped
		dropped     int             // their number
		stored      storedArrivals
		uncommitted bool // the index may lack what the last Save has added
	}
}

// watchedQueues is immutable.
type watchedQueues struct {
	since map[segment.QueueID]segment.LSN // arrivals after this record are noted
	hosts map[uint32]bool
}

// maxArrivalRuns limits the runs to 8 MiB.
const maxArrivalRuns = 1 << 19

const copyFlags = segment.FlagDeadLettered | segment.FlagMoved | segment.FlagForwarded

// watch sets the pinned queues. No record after lsn may have been applied.
func (a *Arrivals) watch(queues []pins.Queue, lsn segment.LSN) {
	if len(queues) == 0 {
		a.watched.Store(nil)
		a.mu.Lock()
		defer a.mu.Unlock()
		a.mu.runs, a.mu.forgotten, a.mu.dropped, a.mu.stored.runs = nil, 0, 0, 0
		return
	}
	before := a.watched.Load()
	w := &watchedQueues{since: make(map[segment.QueueID]segment.LSN, len(queues)), hosts: make(map[uint32]bool)}
	for _, q := range queues {
		w.since[q.ID], w.hosts[q.VHost] = lsn, true
		if before != nil && before.has(q.ID) {
			w.since[q.ID] = before.since[q.ID]
		}
	}
	a.watched.Store(w)
}

func (w *watchedQueues) has(id segment.QueueID) bool {
	_, ok := w.since[id]
	return ok
}

// noteBatch notes the messages of a batch that the log has taken. The caller must hold the append lock.
func (a *Arrivals) noteBatch(b *Batch) {
	w := a.watched.Load()
	if w == nil || !w.hosts[b.host.ID] {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	isWatched := func(q *queue.Queue) bool { return w.has(q.ID) }
	for i := range b.publishes {
		if b.Record(i).Flags()&copyFlags != 0 || slices.ContainsFunc(b.publishes[i].queues, isWatched) {
			a.addLocked(b.first + segment.LSN(i))
		}
	}
}

// noteReplayed notes a message in a recovery or on a follower.
func (a *Arrivals) noteReplayed(r segment.Record, queues []segment.QueueID) {
	w := a.watched.Load()
	if w != nil && (r.Flags()&copyFlags != 0 && w.hosts[r.VHost()] || slices.ContainsFunc(queues, w.has)) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.addLocked(r.LSN())
	}
}

func (a *Arrivals) addLocked(lsn segment.LSN) {
	runs := a.mu.runs
	if n := len(runs); n > 0 && lsn <= runs[n-1].To+1 {
		runs[n-1].To = max(runs[n-1].To, lsn)
		return
	}
	if len(runs) == maxArrivalRuns {
		a.mu.forgotten = runs[maxArrivalRuns/2-1].To
		runs, a.mu.dropped = slices.Delete(runs, 0, maxArrivalRuns/2), a.mu.dropped+maxArrivalRuns/2
	}
	a.mu.runs = append(runs, segment.Range{From: lsn, To: lsn})
}

// Within returns ranges that include all messages of some pinned queues within a range, and all copies of their messages. The results
// may overlap, and may exceed that range.
func (a *Arrivals) Within(r segment.Range, queues []pins.Queue) (ranges []segment.Range) {
	a.mu.Lock()
	defer a.mu.Unlock()
	w, oldest := a.watched.Load(), ^segment.LSN(0)
	for _, q := range queues {
		unknown := segment.Range{From: max(q.From.Record, segment.LSN(q.ID), r.From), To: r.To}
		if w != nil && w.has(q.ID) {
			unknown.To = min(r.To, max(w.since[q.ID], a.mu.forgotten))
		}
		if unknown.From <= unknown.To {
			ranges = append(ranges, unknown)
		}
		oldest = min(oldest, unknown.From)
	}
	runs := a.mu.runs
	runs = runs[sort.Search(len(runs), func(i int) bool { return runs[i].To >= oldest }):]
	return append(ranges, runs[:sort.Search(len(runs), func(i int) bool { return runs[i].From > r.To })]...)
}
