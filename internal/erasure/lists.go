package erasure

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// listEntries limits a packed list, so that a large set can be divided among records.
const listEntries = 8192

// Lists divides the set into lists for [segment.AppendErased], which takes each number once. That is one list, unless the set comes from
// several histories.
func (s *Set) Lists() (lists [][]segment.Erased) {
	all, n := s.All(), 0
	for i, e := range all {
		if n++; i == 0 || all[i-1].LSN != e.LSN {
			n = 0
		}
		if n == len(lists) {
			lists = append(lists, nil)
		}
		lists[n] = append(lists[n], e)
	}
	return lists
}

// Packed is a set in little space: a series of lists, each after its length. Two of them are united by joining them.
type Packed []byte

// Pack returns the packed set.
func (s *Set) Pack() (p Packed) {
	for _, list := range s.Lists() {
		for some := range slices.Chunk(list, listEntries) {
			encoded := segment.AppendErased(nil, some)
			p = append(binary.AppendUvarint(p, uint64(len(encoded))), encoded...)
		}
	}
	return p
}

// cut returns the first list, and the others.
func (p Packed) cut() (list []byte, rest Packed, ok bool) {
	size, used := binary.Uvarint(p)
	if used <= 0 || size > uint64(len(p)-used) {
		return nil, nil, false
	}
	return p[used:][:size], p[used+int(size):], true
}

// Split returns whole lists of at least some bytes, unless there are fewer, and the others.
func (p Packed) Split(bytes int) (first, rest Packed) {
	for rest = p; len(rest) > 0 && len(p)-len(rest) < bytes; {
		_, rest, _ = rest.cut() // Unpack reports a malformed one
	}
	return p[:len(p)-len(rest)], rest
}

// Unpack returns the set.
func (p Packed) Unpack() (*Set, error) {
	var all []segment.Erased
	for len(p) > 0 {
		encoded, rest, ok := p.cut()
		list, err := segment.DecodeErased(encoded, math.MaxInt64)
		if !ok || err != nil {
			return nil, fmt.Errorf("the lists of erased messages: %w", segment.ErrCorrupt)
		}
		all, p = append(all, list...), rest
	}
	return (*Set)(nil).With(all), nil
}
