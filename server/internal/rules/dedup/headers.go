package dedup

import (
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// headers is the window of ByCachedHeader and ByQueuedHeader. It keeps its keys in order of arrival, each with an end of its own.
type headers struct {
	release func(segment.LSN)
	owner   Owner
	queued  bool // the rule is ByQueuedHeader

	byKey map[Fingerprint]header
	peak  int       // the most keys that byKey has had
	order []arrival // oldest first; the keys of one record are neighbours
	added uint64    // the number of the latest key

	// Sweep removes keys from the front of order. A long-lived key can keep dead ones behind it, so a full pass begins whenever order has
	// doubled. During a pass, order[kept:visited] is a gap.
	kept, visited int
	passing       bool
	afterPass     int   // the length of order after the last pass, or less
	pause         int64 // until the next Sweep of a queued window; it grows while nothing changes
}

type header struct {
	number uint64
	end    int64 // its expiry time, or 0 for none. With ByQueuedHeader, the LSN of its message
}

type arrival struct {
	key    Fingerprint
	number uint64
	record segment.LSN // 0 if the record is not logged
}

const (
	headerBytes  = 64 // a key in byKey
	arrivalBytes = 32
	maxPause     = 600_000
)

func (w *headers) Has(k Key, now int64, pending int) bool {
	return w.has(k.Fingerprint, now, pending) || k.Transient && w.has(k.stored(), now, pending)
}

func (w *headers) has(f Fingerprint, now int64, pending int) bool {
	h, ok := w.byKey[f]
	if size := w.size(); !ok || size > 0 && w.added-h.number+uint64(pending) >= uint64(size) {
		return false
	}
	return w.lives(h, now)
}

func (w *headers) size() int {
	if w.queued {
		return 0
	}
	return w.owner.CacheSize()
}

func (w *headers) lives(h header, now int64) bool {
	if w.queued {
		return w.owner.Contains(segment.LSN(h.end))
	}
	return h.end == 0 || h.end > now
}

func (w *headers) Grows(Key) bool { return w.size() == 0 || len(w.order) < w.size() }

func (w *headers) Add(r *Record, lsn segment.LSN, at int64) {
	record := lsn
	if !r.Logged() {
		record = 0
	}
	for _, k := range r.Keys {
		w.added++
		h := header{number: w.added}
		if w.queued {
			h.end = int64(lsn) - int64(k.Distance)
		} else if k.Value > 0 {
			h.end = at + k.Value
		}
		w.byKey[k.stored()] = h
		w.order = append(w.order, arrival{k.stored(), w.added, record})
	}
	w.peak, w.pause = max(w.peak, len(w.byKey)), 0
	if size := w.size(); size > 0 {
		w.endPass()
		for n := len(r.Keys) + sweepStep; n > 0 && w.evicted(size); n-- {
			w.pop()
		}
	}
}

// evicted reports whether the oldest key is beyond the size of the cache.
func (w *headers) evicted(size int) bool {
	return size > 0 && len(w.order) > 0 && w.added-w.order[0].number >= uint64(size)
}

// pop removes the oldest key. No pass is under way.
func (w *headers) pop() {
	a := w.order[0]
	w.order = w.order[1:]
	w.forget(a)
	if a.record != 0 && (len(w.order) == 0 || w.order[0].record != a.record) {
		w.release(a.record)
	}
}

func (w *headers) forget(a arrival) {
	if w.byKey[a.key].number == a.number {
		delete(w.byKey, a.key)
	}
}

func (w *headers) needs(a arrival, now int64) bool {
	h := w.byKey[a.key]
	return h.number == a.number && w.lives(h, now)
}

func (w *headers) Sweep(now int64) int64 {
	if w.passing {
		w.pass(now)
		return now
	}
	size := w.size()
	for n := 0; len(w.order) > 0 && (w.evicted(size) || !w.needs(w.order[0], now)); n++ {
		if n == sweepStep {
			return now
		}
		w.pop()
		w.pause = 0
	}
	w.afterPass = min(w.afterPass, len(w.order))
	if w.passing = size == 0 && len(w.order) > 2*w.afterPass+64; w.passing {
		return now
	}
	if len(w.byKey) < w.peak/4 && len(w.byKey) <= 16*sweepStep { // a map never shrinks
		w.byKey, w.order, w.peak = maps.Collect(maps.All(w.byKey)), slices.Clone(w.order), len(w.byKey)
	}
	return w.nextSweep(now)
}

func (w *headers) nextSweep(now int64) int64 {
	if len(w.order) == 0 {
		return 0
	}
	if w.queued {
		w.pause = min(max(2*w.pause, minSweep), maxPause)
		return now + w.pause
	}
	if end := w.byKey[w.order[0].key].end; end != 0 {
		return max(end, now+minSweep)
	}
	return now + maxLifetime
}

// pass visits some more keys, and drops the dead ones.
func (w *headers) pass(now int64) {
	for end := min(w.visited+sweepStep, len(w.order)); w.visited < end; w.visited++ {
		a := w.order[w.visited]
		if w.needs(a, now) {
			w.order[w.kept] = a
			w.kept++
			continue
		}
		w.forget(a)
		before := w.kept > 0 && w.order[w.kept-1].record == a.record
		after := w.visited+1 < len(w.order) && w.order[w.visited+1].record == a.record
		if a.record != 0 && !before && !after {
			w.release(a.record)
		}
	}
	if w.visited == len(w.order) {
		w.endPass()
	}
}

func (w *headers) endPass() {
	if w.passing {
		w.order = slices.Delete(w.order, w.kept, w.visited)
		w.kept, w.visited, w.passing, w.afterPass = 0, 0, false, len(w.order)
	}
}

func (w *headers) Close() {
	w.endPass()
	w.byKey, w.peak = nil, 0
}

func (w *headers) Bytes() int64 {
	return windowBytes + int64(w.peak)*headerBytes + int64(cap(w.order))*arrivalBytes
}
