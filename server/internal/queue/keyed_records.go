package queue

import (
	"cmp"
	"iter"
	"slices"
	"unsafe"

	"github.com/millrace-mq/millrace/segment"
)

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
