package amqp010

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// MaxRanges is the number of ranges that an encoded sequence set can hold.
const MaxRanges = 0xffff / 8

// Before reports whether command id a precedes b. Ids wrap around, so the answer is meaningful for ids less than 2³¹ apart.
func Before(a, b uint32) bool { return int32(a-b) < 0 }

// Range is the command ids from First to Last, both included. It may wrap around.
type Range struct {
	First, Last uint32
}

// Contains reports whether the range has the id.
func (r Range) Contains(id uint32) bool { return id-r.First <= r.Last-r.First }

// SequenceSet is a set of command ids. A peer's ranges may overlap, be in any order and cover billions of ids: use [SequenceSet.Within]
// before iterating over them.
type SequenceSet []Range

// SetOf returns the set of the ids.
func SetOf(ids ...uint32) (s SequenceSet) {
	for _, id := range ids {
		s = s.Add(id)
	}
	return s
}

// Add returns the set with the id appended. Consecutive ids share a range.
func (s SequenceSet) Add(id uint32) SequenceSet {
	if n := len(s); n > 0 && s[n-1].Last+1 == id {
		s[n-1].Last = id
		return s
	}
	return append(s, Range{id, id})
}

// Contains reports whether the set has the id.
func (s SequenceSet) Contains(id uint32) bool {
	return slices.ContainsFunc(s, func(r Range) bool { return r.Contains(id) })
}

// Within returns the ids of s that are among the count ids from first on. The ranges of the result are in order, and neither overlap nor
// touch. Its cost depends only on the number of ranges.
func (s SequenceSet) Within(first, count uint32) SequenceSet {
	if count == 0 {
		return nil
	}
	var offsets SequenceSet // from first
	for _, r := range s {
		from, to := r.First-first, r.Last-first
		if from > to { // the range contains first
			offsets = append(offsets, Range{0, min(to, count-1)})
			to = count - 1
		}
		if from < count {
			offsets = append(offsets, Range{from, min(to, count-1)})
		}
	}
	slices.SortFunc(offsets, func(a, b Range) int { return cmp.Compare(a.First, b.First) })
	merged := offsets[:0]
	for _, r := range offsets {
		if n := len(merged); n > 0 && r.First <= merged[n-1].Last+1 {
			merged[n-1].Last = max(merged[n-1].Last, r.Last)
		} else {
			merged = append(merged, r)
		}
	}
	for i, r := range merged {
		merged[i] = Range{r.First + first, r.Last + first}
	}
	return merged
}

func (s SequenceSet) append(dst []byte) []byte {
	s = s[:min(len(s), MaxRanges)]
	dst = binary.BigEndian.AppendUint16(dst, uint16(8*len(s)))
	for _, r := range s {
		dst = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(dst, r.First), r.Last)
	}
	return dst
}

func decodeSet(b []byte) (SequenceSet, error) {
	if len(b)%8 != 0 {
		return nil, errSetSize
	}
	s := slices.Grow(SequenceSet(nil), len(b)/8)
	for ; len(b) > 0; b = b[8:] {
		r := Range{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
		if Before(r.Last, r.First) {
			return nil, errRange
		}
		s = append(s, r)
	}
	return s, nil
}
