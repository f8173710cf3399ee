package store

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
)

// pinOwner is what the bytes of a pinned record count against.
type pinOwner struct {
	purpose pinPurpose
	queue   segment.QueueID // 0 stands for all queues of the account that have no share of their own in a file
	account account         // set only for queue 0
}

func undoOf(id segment.QueueID) pinOwner    { return pinOwner{purpose: forUndo, queue: id} }
func historyOf(id segment.QueueID) pinOwner { return pinOwner{purpose: forHistory, queue: id} }

// rest returns the owner that stands in for o where o has no share of its own.
func (o pinOwner) rest(accounts accounts) pinOwner {
	return pinOwner{purpose: o.purpose, account: accounts.of(o)}
}

// pinCosts is what a pass knows about the pins. It is immutable.
type pinCosts struct {
	shares   []pinShare // in log order
	accounts accounts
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

// These bound the compactor's memory. The files of a log divide maxShares among them.
const (
	maxShares          = 256 << 10
	leastSharesPerFile = 32
)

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

// shares divides the bytes that the records take on disk among their owners. Beyond the most largest, each account has one share.
func (t *tally) shares(onDisk int64, most int, of accounts) []pinShare {
	all := slices.SortedFunc(maps.Values(t.owners), func(a, b pinShare) int { return cmp.Compare(b.bytes, a.bytes) })
	scale := float64(onDisk) / float64(max(totalOf(all), 1))
	var few tally
	for i, s := range all {
		if i >= most {
			s.pinOwner = s.rest(of)
		}
		s.bytes = int64(float64(s.bytes) * scale)
		few.addShare(s)
	}
	return slices.Collect(maps.Values(few.owners))
}

// pinReach says within which records each owner keeps anything.
type pinReach struct {
	spans      map[pinOwner]segment.Range
	oldestLoss map[segment.QueueID]segment.LSN
}

func reachOf(set *pins.Set, of accounts) pinReach {
	r := pinReach{make(map[pinOwner]segment.Range), make(map[segment.QueueID]segment.LSN)}
	extend := func(owner pinOwner, from, to segment.LSN) {
		for _, owner := range []pinOwner{owner, owner.rest(of)} {
			span := r.spans[owner]
			r.spans[owner] = segment.Range{From: min(cmp.Or(span.From, from), from), To: max(span.To, to)}
		}
	}
	extend(pinOwner{purpose: forAudit}, cmp.Or(set.Audit.Record, set.Undo.Record), claims.End)
	for _, q := range set.Queues {
		extend(historyOf(q.ID), q.From.Record, claims.End)
	}
	for l := range set.Active {
		if l.Kind != pins.Restored {
			extend(undoOf(l.Queue), l.Kept().From, l.Span.To)
			r.oldestLoss[l.Queue] = cmp.Or(r.oldestLoss[l.Queue], l.Record)
		}
	}
	return r
}

// appendKept appends the parts of some shares that are still pinned.
func (r pinReach) appendKept(dst, shares []pinShare) []pinShare {
	for _, s := range shares {
		from := r.spans[s.pinOwner].From
		if s = s.from(from); from != 0 && s.bytes > 0 && (s.loss == 0 || s.loss >= r.oldestLoss[s.queue]) {
			dst = append(dst, s)
		}
	}
	return dst
}

// guess returns the shares of a file in which each owner's records are as frequent as in one that has been weighed.
func (r pinReach) guess(f, weighed *logFile) (shares []pinShare) {
	length := func(r segment.Range) float64 { return float64(r.To - r.From + 1) }
	for _, s := range weighed.notes.pinned {
		there, found := intersect(r.spans[s.pinOwner], weighed.records())
		if here, ok := intersect(r.spans[s.pinOwner], f.records()); ok && found {
			shares = append(shares, pinShare{pinOwner: s.pinOwner, Range: here, bytes: int64(float64(s.bytes) * length(here) / length(there))})
		}
	}
	if total, dead := totalOf(shares), f.size-f.needed; total > dead {
		for i := range shares {
			shares[i].bytes = int64(float64(shares[i].bytes) * float64(dead) / float64(total))
		}
	}
	return shares
}

// fairLimits returns how many bytes each owner may keep, so that all fit a budget. The largest virtual hosts lose first, within each its
// largest users, and within each user the largest owners. So a small purge outlasts a neighbour's huge one, however that is spread.
func fairLimits(totals map[pinOwner]int64, of accounts, budget int64) map[pinOwner]int64 {
	hosts, users, owners := make(map[uint32]int64), make(map[uint32]map[account]int64), make(map[account]map[pinOwner]int64)
	for owner, bytes := range totals {
		a := of.of(owner)
		if users[a.vhost] == nil {
			users[a.vhost] = make(map[account]int64)
		}
		if owners[a] == nil {
			owners[a] = make(map[pinOwner]int64)
		}
		hosts[a.vhost] += bytes
		users[a.vhost][a] += bytes
		owners[a][owner] = bytes
	}
	limits := make(map[pinOwner]int64, len(totals))
	for host, budget := range divide(hosts, budget) {
		for user, budget := range divide(users[host], budget) {
			maps.Insert(limits, divide(owners[user], budget))
		}
	}
	return limits
}

// divide yields each key's part of a budget. Only the largest get less than their totals, and they get equal parts.
func divide[K comparable](totals map[K]int64, budget int64) iter.Seq2[K, int64] {
	level := budget
	for i, total := range slices.Sorted(maps.Values(totals)) {
		if part := budget / int64(len(totals)-i); total > part {
			level = part
			break
		}
		budget -= total
	}
	return func(yield func(K, int64) bool) {
		for key, total := range totals {
			if !yield(key, min(total, level)) {
				return
			}
		}
	}
}

// cutTo returns the record from which on one owner's shares fit a limit, or 0 if all do.
func cutTo(shares []pinShare, limit int64) segment.LSN {
	for _, s := range slices.Backward(shares) {
		if s.bytes > limit {
			return s.To + 1 - segment.LSN(float64(s.To+1-s.From)*float64(limit)/float64(s.bytes))
		}
		limit -= s.bytes
	}
	return 0
}
