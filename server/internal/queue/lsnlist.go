package queue

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// lsnList is a first-in, first-out list of records. Records that are close to each other take a byte or two.
type lsnList struct {
	deltas      []byte
	read, write segment.LSN // the last one popped and the last one pushed
}

func (l *lsnList) empty() bool { return len(l.deltas) == 0 }

func (l *lsnList) push(lsn segment.LSN) {
	l.deltas, l.write = binary.AppendVarint(l.deltas, int64(lsn-l.write)), lsn
}

// front returns the first record. The list must not be empty.
func (l *lsnList) front() segment.LSN {
	delta, _ := binary.Varint(l.deltas)
	return l.read + segment.LSN(delta)
}

// pop removes the first record and returns it.
func (l *lsnList) pop() segment.LSN {
	delta, n := binary.Varint(l.deltas)
	if l.read, l.deltas = l.read+segment.LSN(delta), l.deltas[n:]; len(l.deltas) == 0 {
		l.deltas = nil
	}
	return l.read
}

// lsnHeap is a heap of records with their keys, the oldest first. Package container/heap would allocate for each.
type lsnHeap []keyedLSN

type keyedLSN struct {
	lsn segment.LSN
	key Key
}

func (h *lsnHeap) push(lsn segment.LSN, key Key) {
	*h = append(*h, keyedLSN{lsn, key})
	for all, i := *h, len(*h)-1; i > 0 && all[i].lsn < all[(i-1)/2].lsn; i = (i - 1) / 2 {
		all[i], all[(i-1)/2] = all[(i-1)/2], all[i]
	}
}

// pop removes the oldest record and returns it. The heap must not be empty.
func (h *lsnHeap) pop() keyedLSN {
	const keep = 1024 // the largest capacity that an empty heap keeps
	all, last := *h, len(*h)-1
	oldest := all[0]
	all[0], all = all[last], all[:last]
	for i := 0; 2*i+1 < last; {
		child := 2*i + 1
		if child+1 < last && all[child+1].lsn < all[child].lsn {
			child++
		}
		if all[i].lsn <= all[child].lsn {
			break
		}
		all[i], all[child], i = all[child], all[i], child
	}
	if *h = all; last == 0 && cap(all) > keep {
		*h = nil
	}
	return oldest
}

// keepOnly removes duplicates, and the records for which keep is false.
func (h *lsnHeap) keepOnly(keep func(keyedLSN) bool) {
	kept := slices.DeleteFunc(*h, func(m keyedLSN) bool { return !keep(m) })
	slices.SortFunc(kept, func(a, b keyedLSN) int { return cmp.Compare(a.lsn, b.lsn) }) // a sorted slice is a heap
	*h = slices.Compact(kept)
}
