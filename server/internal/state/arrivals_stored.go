package state

import (
	"maps"
	"math"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/segment"
)

// The index stores the arrivals as samples, because older versions ignore those and losing them only costs reads. All values are uvarints:
//
//	head     the checkpoint's mark, the last forgotten record, and the numbers of dropped and of present runs
//	queues   each watched queue, and the record after which it has been watched
//	a piece  for each of its runs, the distance from the previous one and the length less one

const (
	headKey, queuesKey, firstPieceKey = 0, 1, 2

	runsPerPiece = 1024
	pieces       = maxArrivalRuns / runsPerPiece // their keys are used in a ring
)

func arrivalsKey(id int) index.ObjectKey { return index.ObjectKey{Kind: 'a', ID: uint64(id)} }

func pieceKey(run int) index.ObjectKey { return arrivalsKey(firstPieceKey + run/runsPerPiece%pieces) }

// storedArrivals says what the index has.
type storedArrivals struct {
	exist   bool
	watched *watchedQueues
	runs    int // these first ones, including the dropped, can no longer change
}

// Committed notes that the index has what the last Save has added.
func (a *Arrivals) Committed() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.uncommitted = false
}

// Save adds the changes to a checkpoint, or everything if the previous checkpoint has failed.
func (a *Arrivals) Save(ck *index.Checkpoint, mark segment.LSN) {
	a.mu.Lock()
	defer a.mu.Unlock()
	w, stored, runs := a.watched.Load(), &a.mu.stored, a.mu.runs
	if a.mu.uncommitted {
		*stored = storedArrivals{exist: true}
	}
	a.mu.uncommitted = true
	if w == nil {
		for id := 0; id < firstPieceKey+pieces && stored.exist; id++ {
			ck.PutSamples(arrivalsKey(id), nil)
		}
		*stored = storedArrivals{}
		return
	}
	ck.PutSamples(arrivalsKey(headKey), uvarint.Append(nil, uint64(mark), uint64(a.mu.forgotten), uint64(a.mu.dropped), uint64(len(runs))))
	if stored.watched == nil || stored.watched != w && !maps.Equal(stored.watched.since, w.since) {
		var value []byte
		for id, since := range w.since {
			value = uvarint.Append(value, uint64(id), uint64(since))
		}
		ck.PutSamples(arrivalsKey(queuesKey), value)
	}
	for from := max(stored.runs-a.mu.dropped, 0) / runsPerPiece * runsPerPiece; from < len(runs); from += runsPerPiece {
		var value []byte
		last := segment.LSN(0)
		for _, r := range runs[from:min(from+runsPerPiece, len(runs))] {
			value, last = uvarint.Append(value, uint64(r.From-last), uint64(r.To-r.From)), r.To
		}
		ck.PutSamples(pieceKey(a.mu.dropped+from), value)
	}
	*stored = storedArrivals{true, w, a.mu.dropped + max(len(runs)-1, 0)}
}

// Load takes the arrivals from an index, after its pins and before any record is replayed. It ignores them unless they are whole, and as of
// the index's mark.
func (a *Arrivals) Load(ix *index.Store) {
	open := func(key index.ObjectKey) *uvarint.Reader {
		value, _ := ix.Samples(key) // the reader fails without one
		return &uvarint.Reader{Rest: value}
	}
	record := func(r *uvarint.Reader) segment.LSN { return segment.LSN(r.Number(math.MaxInt64)) }
	head, w := open(arrivalsKey(headKey)), a.watched.Load()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.stored.exist = len(head.Rest) > 0
	mark, forgotten, dropped, count := record(head), record(head), int(head.Number(math.MaxInt64/2)), int(head.Number(maxArrivalRuns))
	if w == nil || !head.Complete() || mark != ix.Mark() {
		return
	}
	runs := make([]segment.Range, 0, count)
	for len(runs) < count {
		piece, last := open(pieceKey(dropped+len(runs))), segment.LSN(0)
		for range min(runsPerPiece, count-len(runs)) {
			from := last + record(piece)
			last = from + record(piece)
			runs = append(runs, segment.Range{From: from, To: last})
		}
		if !piece.Complete() {
			return
		}
	}
	loaded := &watchedQueues{since: maps.Clone(w.since), hosts: w.hosts}
	for queues := open(arrivalsKey(queuesKey)); len(queues.Rest) > 0; {
		if id, since := segment.QueueID(record(queues)), record(queues); !queues.Failed() && w.has(id) {
			loaded.since[id] = min(since, w.since[id])
		}
	}
	a.watched.Store(loaded)
	a.mu.runs, a.mu.forgotten, a.mu.dropped, a.mu.stored.runs = runs, forgotten, dropped, dropped+max(count-1, 0)
}
