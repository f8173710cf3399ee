package queue

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"unsafe"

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
type lsnHeap []keyedRecord

func (h *lsnHeap) push(lsn segment.LSN, key Key) {
	*h = append(*h, keyedRecord{key, lsn})
	for all, i := *h, len(*h)-1; i > 0 && all[i].lsn < all[(i-1)/2].lsn; i = (i - 1) / 2 {
		all[i], all[(i-1)/2] = all[(i-1)/2], all[i]
	}
}

// pop removes the oldest record and returns it. The heap must not be empty.
func (h *lsnHeap) pop() keyedRecord {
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
func (h *lsnHeap) keepOnly(keep func(keyedRecord) bool) {
	kept := slices.DeleteFunc(*h, func(m keyedRecord) bool { return !keep(m) })
	slices.SortFunc(kept, func(a, b keyedRecord) int { return cmp.Compare(a.lsn, b.lsn) }) // a sorted slice is a heap
	*h = slices.Compact(kept)
}

// keyedRecord is a record that is listed under a key.
type keyedRecord struct {
	key Key
	lsn segment.LSN
}

func (r keyedRecord) compare(other keyedRecord) int {
	return cmp.Or(cmp.Compare(r.key, other.key), cmp.Compare(r.lsn, other.lsn))
}

// keyedRecords is a set that is sorted by key and then by LSN. Unlike a map of lists, it is compact if keys are unique, and fast if
// millions of records share one. The zero value is empty.
type keyedRecords struct {
	blocks [][]keyedRecord // none is empty
	len    int
}

// keyedBlock is the most records in a block.
const keyedBlock = 512

// bytes estimates the set's memory.
func (s *keyedRecords) bytes() int64 {
	return int64(len(s.blocks)) * keyedBlock * int64(unsafe.Sizeof(keyedRecord{}))
}

// search returns where r is or belongs.
func (s *keyedRecords) search(r keyedRecord) (block, at int, found bool) {
	if s.len == 0 {
		return 0, 0, false
	}
	block, _ = slices.BinarySearchFunc(s.blocks[:len(s.blocks)-1], r, func(b []keyedRecord, r keyedRecord) int { return b[len(b)-1].compare(r) })
	at, found = slices.BinarySearchFunc(s.blocks[block], r, keyedRecord.compare)
	return block, at, found
}

func (s *keyedRecords) add(r keyedRecord) {
	block, at, found := s.search(r)
	if found {
		return
	}
	if s.len++; s.len == 1 {
		s.blocks = append(s.blocks, nil)
	}
	b := slices.Insert(s.blocks[block], at, r)
	if len(b) == keyedBlock {
		s.blocks = slices.Insert(s.blocks, block+1, append(make([]keyedRecord, 0, keyedBlock), b[keyedBlock/2:]...))
		b = b[:keyedBlock/2]
	}
	s.blocks[block] = b
}

// remove reports whether the set had r.
func (s *keyedRecords) remove(r keyedRecord) bool {
	block, at, found := s.search(r)
	if !found {
		return false
	}
	s.len--
	if s.blocks[block] = slices.Delete(s.blocks[block], at, at+1); len(s.blocks[block]) == 0 {
		s.blocks = slices.Delete(s.blocks, block, block+1)
	}
	return true
}

// after yields the records of a key that follow an LSN, in log order.
func (s *keyedRecords) after(key Key, lsn segment.LSN) iter.Seq[keyedRecord] {
	return func(yield func(keyedRecord) bool) {
		for block, at, _ := s.search(keyedRecord{key, lsn + 1}); block < len(s.blocks); block, at = block+1, 0 {
			for _, r := range s.blocks[block][at:] {
				if r.key != key || !yield(r) {
					return
				}
			}
		}
	}
}
