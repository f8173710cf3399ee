package store

import (
	"cmp"
	"maps"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
)

// pinOwner is what the bytes of a pinned record count against. Queue 0 stands for all queues that have no share of their own in a file.
type pinOwner struct {
	purpose pinPurpose
	queue   segment.QueueID
}

type pinPurpose uint8

const (
	forAudit pinPurpose = iota
	forUndo
	forHistory
)

// pinShare is the disk space that one owner's records take in one file.
type pinShare struct {
	pinOwner
	segment.Range // from the first of them to the last
	bytes         int64
	loss          segment.LSN // for an undo, the oldest loss that the share includes; it must be measured again when that ends
}

// from returns the part of a share from a record on, assuming that its records are spread evenly.
func (s pinShare) from(lsn segment.LSN) pinShare {
	if lsn > s.To {
		s.bytes = 0
	} else if lsn > s.From {
		s.bytes, s.From = int64(float64(s.bytes)*float64(s.To+1-lsn)/float64(s.To+1-s.From)), lsn
	}
	return s
}

func totalOf(shares []pinShare) (bytes int64) {
	for i := range shares {
		bytes += shares[i].bytes
	}
	return bytes
}

// tally counts the records of a file that only pins keep.
type tally struct {
	records roaring64.Bitmap
	owners  map[pinOwner]pinShare // with their bytes before compression
}

// maxShares bounds the compactor's memory for each file.
const maxShares = 32

func (t *tally) add(owner pinOwner, r segment.Record) {
	t.records.Add(uint64(r.LSN()))
	t.addShare(pinShare{pinOwner: owner, Range: segment.Range{From: r.LSN(), To: r.LSN()}, bytes: int64(len(r))})
}

func (t *tally) addShare(s pinShare) {
	if t.owners == nil {
		t.owners = make(map[pinOwner]pinShare)
	}
	if sum, ok := t.owners[s.pinOwner]; ok {
		s.From, s.To, s.bytes = min(s.From, sum.From), max(s.To, sum.To), s.bytes+sum.bytes
	}
	t.owners[s.pinOwner] = s
}

func (t *tally) has(lsn segment.LSN) bool { return t.records.Contains(uint64(lsn)) }

// shares divides the bytes that the records take on disk among the largest owners.
func (t *tally) shares(onDisk int64) []pinShare {
	all := slices.SortedFunc(maps.Values(t.owners), func(a, b pinShare) int { return cmp.Compare(b.bytes, a.bytes) })
	scale := float64(onDisk) / float64(max(totalOf(all), 1))
	var few tally
	for i, s := range all {
		if i >= maxShares {
			s.queue = 0
		}
		s.bytes = int64(float64(s.bytes) * scale)
		few.addShare(s)
	}
	return slices.Collect(maps.Values(few.owners))
}

// pinReach says from which record on each owner keeps anything.
type pinReach struct {
	from       map[pinOwner]segment.LSN
	oldestLoss map[segment.QueueID]segment.LSN
}

func reachOf(set *pins.Set) pinReach {
	r := pinReach{make(map[pinOwner]segment.LSN), make(map[segment.QueueID]segment.LSN)}
	extend := func(purpose pinPurpose, id segment.QueueID, from segment.LSN) {
		for _, owner := range []pinOwner{{purpose, id}, {purpose, 0}} {
			r.from[owner] = min(cmp.Or(r.from[owner], from), from)
		}
	}
	extend(forAudit, 0, cmp.Or(set.Audit.Record, set.Undo.Record))
	for _, q := range set.Queues {
		extend(forHistory, q.ID, q.From.Record)
	}
	for l := range set.Active {
		if l.Kind != pins.Restored {
			extend(forUndo, l.Queue, l.Kept().From)
			r.oldestLoss[l.Queue] = cmp.Or(r.oldestLoss[l.Queue], l.Record)
		}
	}
	return r
}

// appendKept appends the parts of some shares that are still pinned.
func (r pinReach) appendKept(dst, shares []pinShare) []pinShare {
	for _, s := range shares {
		from := r.from[s.pinOwner]
		if s = s.from(from); from != 0 && s.bytes > 0 && (s.loss == 0 || s.loss >= r.oldestLoss[s.queue]) {
			dst = append(dst, s)
		}
	}
	return dst
}

// fairLimit returns how many bytes each owner may keep, so that all fit a budget. Only the largest owners lose anything: a small purge
// outlasts a neighbour's huge one.
func fairLimit(byOwner map[pinOwner][]pinShare, budget int64) int64 {
	var totals []int64
	for _, shares := range byOwner {
		totals = append(totals, totalOf(shares))
	}
	slices.Sort(totals)
	left := budget
	for i, total := range totals {
		if limit := left / int64(len(totals)-i); total > limit {
			return limit
		}
		left -= total
	}
	return budget
}

// cutTo returns the record from which on one owner's shares fit a limit, or 0 if all do. It leaves an eighth spare, so that cuts are rare.
func cutTo(shares []pinShare, limit int64) segment.LSN {
	if totalOf(shares) <= limit {
		return 0
	}
	room := limit - limit/8
	for _, s := range slices.Backward(shares) {
		if s.bytes > room {
			return s.To + 1 - segment.LSN(float64(s.To+1-s.From)*float64(room)/float64(s.bytes))
		}
		room -= s.bytes
	}
	return 0
}
