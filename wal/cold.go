package wal

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// A goroutine that waits for the disk in a page fault keeps its processor, and Go does not know. Two consumers of an old backlog could so
// stop a broker on two CPUs. In a system call it loses the processor to others. So a part of a sealed file that the kernel does not
// have is brought in by a call before it is read. To make that call for parts that it has would slow a drain by a tenth.

// warmParts has a bit for each part of a file that was found in memory, or brought there, since its pages were last released.
type warmParts [4]atomic.Uint64

// coldRounds make a second of reading. The kernel reads ahead, so most parts of a cold file are found in memory.
const coldRounds = int32(time.Second / releaseEvery)

// Cold reports whether the record given last is in a file that comes from the disk. After Release it is false.
func (v *View) Cold() bool { return v.current != nil && v.current.coldFor.Load() > 0 }

// warm is called before the bytes from one offset to another are read. The caller holds a lease.
func (s *segmentFile) warm(from, to int64) {
	shift := max(bits.Len64(uint64(s.size-1)/uint64(64*len(s.warmed))), 18)
	for part := max(from, 0) >> shift; part <= min(to, s.size-1)>>shift; part++ { // a damaged table may name any place
		if word, bit := &s.warmed[part>>6], uint64(1)<<(part&63); word.Load()&bit == 0 {
			// The gap before the footer was never written, so it tells nothing that it is missing.
			if end := (part + 1) << shift; s.mapping.BringIn(part<<shift, end) && end <= s.end.Load() {
				s.coldFor.Store(coldRounds)
			}
			word.Or(bit)
		}
	}
}

// forgetWarm is called by the page releaser, when the file was read since its last round.
func (s *segmentFile) forgetWarm() {
	for i := range s.warmed {
		s.warmed[i].Store(0)
	}
	if s.coldFor.Load() > 0 {
		s.coldFor.Add(-1)
	}
}
