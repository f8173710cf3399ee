package load

import (
	"iter"
	"math/bits"
	"slices"
)

// maxFew is how many numbers a sparse track lists in a chunk, before it takes a bitmap. Each queue of a recording may get a tiny share of the
// messages, and bitmaps would then grow with queues times messages.
const maxFew = chunkSize / 32

// addFew is add for a chunk of a sparse track that has no bitmap yet.
func (t *track) addFew(c *chunk, sequence uint64) bool {
	at, found := slices.BinarySearch(c.few, uint16(sequence))
	if found {
		return false
	}
	c.few, c.came, t.end = slices.Insert(c.few, at, uint16(sequence)), c.came+1, max(t.end, sequence+1)
	if c.came == maxFew {
		c.seen = new([chunkWords]uint64)
		for _, n := range c.few {
			c.seen[n/64] |= 1 << (n % 64)
		}
		c.few = nil
	}
	return true
}

// all yields the track's sequence numbers in order.
func (t *track) all() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range t.chunks {
			if !t.chunks[i].each(uint64(i)*chunkSize, yield) {
				return
			}
		}
	}
}

func (c *chunk) each(base uint64, yield func(uint64) bool) bool {
	for _, n := range c.few {
		if !yield(base + uint64(n)) {
			return false
		}
	}
	for i := 0; i < chunkWords && c.came > len(c.few); i++ {
		word := ^uint64(0)
		if c.seen != nil {
			word = c.seen[i]
		}
		for ; word != 0; word &= word - 1 {
			if !yield(base + uint64(i*64+bits.TrailingZeros64(word))) {
				return false
			}
		}
	}
	return true
}
