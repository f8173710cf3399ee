package dedup

import (
	"maps"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// MaxGaps is how many gaps in a producer's sequence are remembered. Beyond that the lowest gap is closed, and its numbers count as seen.
const MaxGaps = 4096

// producers is the window of ByProducer. It remembers the numbers that have arrived and not only the highest, so that a message that
// was nacked or overtaken can still be sent.
type producers struct {
	release func(segment.LSN)
	byName  map[Fingerprint]*producer
	all     []*producer
	bytes   int64 // of the producers

	lifetime int64 // of the latest keys
	nextPass int64
	visited  int // of all, in the current pass
	peak     int // the most producers since byName was made
}

type producer struct {
	name            Fingerprint
	expires         int64
	first           firstMessage
	kept, transient sequences
	records         []segment.LSN // those that hold kept, ascending
}

func (p *producer) bytes() int64 {
	return 224 + p.kept.bytes() + p.transient.bytes() + 8*int64(cap(p.records))
}

func (w *producers) Has(k Key, now int64, _ int) bool { return w.has(k, now, 0) }

func (w *producers) has(k Key, now, heldSince int64) bool {
	p := w.byName[k.Fingerprint]
	return p != nil && p.expires > now && (p.kept.has(k.Value, heldSince) || k.Transient && p.transient.has(k.Value, heldSince))
}

func (w *producers) Grows(k Key) bool { return w.byName[k.Fingerprint] == nil }

// Consolidate lets a record replace the earlier ones of its producer, if they are many for what they hold. Otherwise the log would keep
// every record of a producer that never pauses. The record stays valid if others are added before it.
func Consolidate(window Window, r *Record, now int64) {
	w, ok := window.(*producers)
	if !ok {
		return
	}
	if p := w.byName[r.Keys[0].Fingerprint]; p != nil && p.expires > now && len(p.records) > 0 && 4*len(p.records) >= p.kept.size() && r.Logged() {
		r.Seen, r.Replaces = p.kept.appendTo(r.Seen[:0]), p.records[len(p.records)-1]
	}
}

func (w *producers) Add(r *Record, lsn segment.LSN, at int64) {
	name := r.Keys[0].Fingerprint
	p := w.byName[name]
	if p == nil {
		p = &producer{name: name}
		w.byName[name], w.all = p, append(w.all, p)
		w.peak = max(w.peak, len(w.all))
	} else {
		w.bytes -= p.bytes()
	}
	if p.expires <= at {
		w.releaseUpTo(p, lsn)
		p.kept, p.transient = sequences{}, sequences{}
		p.first = firstOf(r)
	}
	p.expires = max(p.expires, at+r.Lifetime)
	p.kept.addSeen(r, at)
	for _, k := range r.Keys {
		if k.Transient {
			p.transient.receive(Span{k.Value, k.Value}, at)
		} else {
			p.kept.receive(Span{k.Value, k.Value}, at)
		}
	}
	w.releaseUpTo(p, r.Replaces)
	if r.Logged() {
		p.records = append(p.records, lsn)
	}
	w.bytes += p.bytes()
	if w.nextPass == 0 || r.Lifetime < w.lifetime {
		w.nextPass = at + sweepInterval(r.Lifetime)
	}
	w.lifetime = r.Lifetime
}

func (w *producers) releaseUpTo(p *producer, last segment.LSN) (n int) {
	for ; n < len(p.records) && p.records[n] <= last; n++ {
		w.release(p.records[n])
	}
	p.records = slices.Delete(p.records, 0, n)
	return n
}

func (w *producers) Sweep(now int64) int64 {
	closed := w.byName == nil
	if now < w.nextPass && !closed {
		return w.nextPass
	}
	for work := 0; w.visited < len(w.all); work++ {
		if work >= sweepStep {
			return now
		}
		p, last := w.all[w.visited], len(w.all)-1
		if p.expires > now && !closed {
			w.visited++
			continue
		}
		w.bytes -= p.bytes()
		work += w.releaseUpTo(p, ^segment.LSN(0))
		delete(w.byName, p.name)
		w.all[w.visited], w.all[last] = w.all[last], nil
		w.all = w.all[:last]
	}
	if w.visited, w.nextPass = 0, 0; len(w.all) == 0 {
		return 0
	}
	if len(w.all) < w.peak/4 && len(w.all) <= 16*sweepStep { // a map never shrinks
		w.byName, w.all, w.peak = maps.Collect(maps.All(w.byName)), slices.Clone(w.all), len(w.all)
	}
	w.nextPass = now + sweepInterval(w.lifetime)
	return w.nextPass
}

func (w *producers) Close() { w.byName, w.visited = nil, 0 }

func (w *producers) Bytes() int64 { return windowBytes + w.bytes }

// spans is a set of sequence numbers. Its elements ascend, and neither overlap nor touch.
type spans []Span

// reaching returns the index of the first span that ends at n or later.
func (s spans) reaching(n int64) int {
	if len(s) == 0 || s[len(s)-1].To < n {
		return len(s)
	}
	return sort.Search(len(s), func(i int) bool { return s[i].To >= n })
}

func (s spans) has(n int64) bool {
	i := s.reaching(n)
	return i < len(s) && s[i].From <= n
}

func (s *spans) add(added Span) {
	all := *s
	first := all.reaching(added.From - 1)
	end := first
	for ; end < len(all) && all[end].From-1 <= added.To; end++ {
		added = Span{min(added.From, all[end].From), max(added.To, all[end].To)}
	}
	*s = slices.Replace(all, first, end, added)
}
