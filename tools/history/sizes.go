package history

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
)

// sizes stores the length and the transient flag of each record that a queue may hold, in four bytes. A chunk is freed once no queue holds
// any of its records.
type sizes struct {
	chunks map[uint64]*chunk // by LSN / perChunk
	at     uint64            // the key of latest
	latest *chunk
	kept   int // chunks that the last sweep left
}

const (
	perChunk  = 1024
	transient = 1 << 31 // a flag bit above any record length
	fewChunks = 4096    // 16 MiB are not worth a sweep
)

type chunk [perChunk]uint32

func (s *sizes) put(lsn segment.LSN, size uint32, isTransient bool) {
	number := uint64(lsn) / perChunk
	if s.latest == nil || s.at != number {
		if s.latest = s.chunks[number]; s.latest == nil {
			s.latest = new(chunk)
			s.chunks[number] = s.latest
		}
		s.at = number
	}
	if isTransient {
		size |= transient
	}
	s.latest[lsn%perChunk] = size
}

// of returns the length of a record that a queue holds.
func (s *sizes) of(lsn segment.LSN) (size uint32, isTransient bool) {
	number := uint64(lsn) / perChunk
	if s.latest == nil || s.at != number {
		found := s.chunks[number]
		if found == nil {
			return 0, false
		}
		s.at, s.latest = number, found
	}
	size = s.latest[lsn%perChunk]
	return size &^ transient, size&transient != 0
}

// full reports whether the number of chunks has doubled since the last sweep, which keeps the cost of sweeps low.
func (s *sizes) full() bool { return len(s.chunks) >= max(fewChunks, 2*s.kept) }

// sweep frees the chunks that have no live record.
func (s *sizes) sweep(live *roaring64.Bitmap) {
	kept := make(map[uint64]*chunk)
	for it := live.Iterator(); it.HasNext(); {
		number := it.PeekNext() / perChunk
		if found := s.chunks[number]; found != nil {
			kept[number] = found
		}
		it.AdvanceIfNeeded((number + 1) * perChunk)
	}
	s.chunks, s.kept, s.latest = kept, len(kept), nil
}
