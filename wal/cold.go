package wal

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// A goroutine that waits for the disk in a page fault keeps its processor, and Go does not know. Two consumers of an old backlog could
// stop a broker on two CPUs that way. In a system call the goroutine gives up its processor. So a part of a file that is not cached
// is brought in by a call before it is read. Making that call for cached parts too would slow a drain by a tenth.

// warmParts has a bit for each part of a file that was found in memory, or brought there, since its pages were last released.
type warmParts [4]atomic.Uint64

func (w *warmParts) has(part int64) bool { return part >= 0 && w[part>>6].Load()&(1<<(part&63)) != 0 }
func (w *warmParts) add(part int64)      { w[part>>6].Or(1 << (part & 63)) }

func (w *warmParts) clear() {
	for i := range w {
		w[i].Store(0)
	}
}

// coldRounds make a second of reading. The kernel reads ahead, so most parts of a cold file are found in memory.
const coldRounds = int32(time.Second / releaseEvery)

// Cold reports whether the record given last is in a file that comes from the disk. After Release it is false.
func (v *View) Cold() bool { return v.current != nil && v.current.coldFor.Load() > 0 }

// partShift is the base 2 logarithm of the size of the file's parts.
func (s *segmentFile) partShift() int {
	return max(bits.Len64(uint64(s.size-1)/uint64(64*len(s.warmed))), 18)
}

// cached reports whether the parts that hold a range of records are in memory. The caller holds a lease.
func (s *segmentFile) cached(from, to int64) bool {
	shift := s.partShift()
	for part := from >> shift; part <= (to-1)>>shift; part++ {
		if s.warmed.has(part) {
			continue
		}
		if !s.mapping.Cached(part<<shift, min((part+1)<<shift, s.end.Load())) {
			return false
		}
		s.warmed.add(part)
		s.seen.add(part)
	}
	return true
}

// warmTable is called before a footer's entry for the i-th record is read. It reads no records. The caller holds a lease.
func (s *segmentFile) warmTable(f *segment.Footer, i int) {
	if s.tableWarmed.has(f.EntryOffset(i) >> s.partShift()) {
		return
	}
	part, r := s.tablePart(f, i)
	r.fetch()
	s.tableWarmed.add(part)
}

// tablePart returns the part that has a footer's entry for the i-th record. The pages include the first entry of the next part, which
// tells where this part's last record ends.
func (s *segmentFile) tablePart(f *segment.Footer, i int) (part int64, pages pageRange) {
	shift := s.partShift()
	part = f.EntryOffset(i) >> shift
	return part, s.pages(max(part<<shift, f.EntryOffset(0)), (part+1)<<shift+1)
}

// warm is called before the bytes from one offset to another are read. It reports whether it has waited for the disk. The caller holds a
// lease.
func (s *segmentFile) warm(from, to int64) (waited bool) {
	shift := s.partShift()
	for part := max(from, 0) >> shift; part <= min(to, s.size-1)>>shift; part++ { // a damaged table may name any place
		if !s.warmed.has(part) {
			waited = s.warmPart(part, shift) || waited
		}
	}
	return waited
}

func (s *segmentFile) warmPart(part int64, shift int) (waited bool) {
	if s.coldFor.Load() > 0 {
		s.readCold.Add(1 << shift)
		if _, alone := s.device().ReadLimit(); alone || s.warmed.has(part-1) && s.warmed.has(part-2) {
			s.readFarAhead(!alone)
		}
	}
	again := s.demand.brought.has(part) // asked first, because another reader may be bringing it in too
	// The gap before the footer was never written, so it means nothing that it is not cached.
	end := (part + 1) << shift
	if waited = s.readPart(s.pages(part<<shift, end)) && end <= s.end.Load(); waited {
		s.coldFor.Store(coldRounds)
		if again {
			s.demand.rereads.Add(1)
		}
	}
	s.demand.brought.add(part)
	s.warmed.add(part)
	s.seen.add(part)
	return waited
}

// readPart reads pages unless they are cached, and reports whether it had to. The kernel may read ahead, if the disk has time for that.
func (s *segmentFile) readPart(r pageRange) (missed bool) {
	if r.cached() {
		return false
	}
	switch _, alone := s.device().ReadLimit(); {
	case alone:
		r.read()
	case s.farAhead.Load():
		s.device().Read(farAheadBytes/pace.ReadBytes, r.await)
	default:
		s.device().Read(r.reads(), r.await)
	}
	return true
}

// device returns the disk that holds the file.
func (s *segmentFile) device() *pace.Disk {
	d := s.onDevice.Load()
	if d == nil {
		d = pace.On(s.path)
		s.onDevice.Store(d)
	}
	return d
}

// farAheadBytes is what the kernel reads at once for readFarAhead.
const farAheadBytes = 2 * hugePage

// readFarAhead asks the kernel for huge pages, or withdraws that. From Linux 5.18 on it then reads 4 MiB at a time, in the background
// and whatever the device's read-ahead is set to. That suits a file that is read in order, and would waste the disk otherwise.
// MADV_WILLNEED reads ahead too, but in small pages, which take six times the CPU time.
func (s *segmentFile) readFarAhead(on bool) {
	if s.farAhead.Load() == on || s.farAhead.Swap(on) == on {
		return
	}
	if on {
		s.wasFarAhead.Store(true)
	}
	platform.PreferHugePages(s.mapping.Bytes(), on) // a kernel without huge pages reads ahead as usual
}

// forgetWarm is called by the page releaser, when the file was read since its last round.
func (s *segmentFile) forgetWarm() {
	s.warmed.clear()
	s.tableWarmed.clear()
	s.demand.bulk.Store(false)
}
