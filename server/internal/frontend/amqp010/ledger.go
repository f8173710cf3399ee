package amqp010

import (
	"cmp"
	"slices"
	"sort"
	"unsafe"
)

// run is transfers of the server with consecutive ids, whose references are consecutive too.
type run struct {
	id   uint64        // of the first. The wire has the low 32 bits
	ref  uint64        // of the first: a delivery tag or a record number, depending on the ledger
	of   *subscription // nil where it does not matter
	n    uint32
	size uint32 // of each, as sent; 0 where it does not matter
}

const runBytes = int(unsafe.Sizeof(run{}))

func (r *run) end() uint64 { return r.id + uint64(r.n) }

// cut removes the first n transfers and returns them.
func (r *run) cut(n uint64) (front run) {
	front = *r
	front.n = uint32(n)
	r.id, r.ref, r.n = r.id+n, r.ref+n, r.n-uint32(n)
	return front
}

// span is the ids from one up to, but without, another.
type span struct{ from, to uint64 }

// ledger says what the ids of transfers stand for. Its runs are in order and do not overlap. The time of an operation depends on the
// number of runs and spans, never on that of ids.
type ledger []run

// add appends a run that is later than all others.
func (l *ledger) add(r run) {
	const longest = 1 << 30
	if n := len(*l); n > 0 {
		if last := &(*l)[n-1]; last.end() == r.id && last.ref+uint64(last.n) == r.ref && last.of == r.of && last.size == r.size && last.n < longest {
			last.n += r.n
			return
		}
	}
	*l = append(*l, r)
}

// insert adds runs of any age. It reorders them.
func (l *ledger) insert(runs []run) {
	if len(runs) == 0 {
		return
	}
	byID := func(a, b run) int { return cmp.Compare(a.id, b.id) }
	i := l.search(slices.MinFunc(runs, byID).id)
	runs = append(runs, (*l)[i:]...)
	slices.SortFunc(runs, byID)
	*l = (*l)[:i]
	for _, r := range runs {
		l.add(r)
	}
}

// search returns the index of the first run that ends after id.
func (l ledger) search(id uint64) int {
	return sort.Search(len(l), func(i int) bool { return l[i].end() > id })
}

// find appends the transfers that the spans cover, which must be in order and must not overlap.
func (l ledger) find(dst []run, spans []span) []run {
	for _, p := range spans {
		for _, r := range l[l.search(p.from):] {
			if r.id >= p.to {
				break
			}
			r.cut(max(p.from, r.id) - r.id)
			dst = append(dst, r.cut(min(p.to, r.end())-r.id))
		}
	}
	return dst
}

// take is find, and removes what it finds.
func (l *ledger) take(dst []run, spans []span) []run {
	before := len(dst)
	if dst = l.find(dst, spans); len(dst) == before {
		return dst
	}
	var few [2]run
	taken, kept, first := dst[before:], few[:0], l.search(dst[before].id)
	end := first
	for ; len(taken) > 0; end++ {
		r := (*l)[end]
		for ; len(taken) > 0 && taken[0].id < r.end(); taken = taken[1:] {
			if taken[0].id > r.id {
				kept = append(kept, r.cut(taken[0].id-r.id))
			}
			r.cut(uint64(taken[0].n))
		}
		if r.n > 0 {
			kept = append(kept, r)
		}
	}
	l.replace(first, end, kept)
	return dst
}

// replace puts runs in the place of those from first up to end. Clients mostly settle their oldest transfers, so it moves the shorter side.
func (l *ledger) replace(first, end int, runs []run) {
	const few = 64
	switch shift := end - first - len(runs); {
	case shift == len(*l) && cap(*l) > few:
		*l = nil
	case shift > 0 && first < len(*l)-end:
		copy((*l)[shift:], (*l)[:first])
		copy((*l)[first+shift:], runs)
		*l = (*l)[shift:]
	default:
		*l = slices.Replace(*l, first, end, runs...)
	}
}

// dropFirst forgets the oldest transfer.
func (l *ledger) dropFirst() {
	(*l)[0].cut(1)
	if (*l)[0].n == 0 {
		*l = (*l)[1:]
	}
}

// dropAll forgets the transfers of a subscription, and returns their number.
func (l *ledger) dropAll(u *subscription) (n int) {
	*l = slices.DeleteFunc(*l, func(r run) bool {
		if r.of == u {
			n += int(r.n)
		}
		return r.of == u
	})
	return n
}
