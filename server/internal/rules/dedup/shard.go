package dedup

import (
	"math"
	"math/bits"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// slot is a key of 80 bits and its expiry time.
type slot struct {
	high, low uint32 // the hash
	extra     uint16
	ticks     uint16 // see shard.expiry; 0 if the slot is free
}

const slotBytes = int64(unsafe.Sizeof(slot{}))

func (e slot) hash() uint64 { return uint64(e.high)<<32 | uint64(e.low) }

// shard is a node of a binary trie over the first bits of hashes. A leaf is a table with linear probing whose keys are sorted, so a miss is
// quick even when it is 90% full, and a rebuild is one sequential copy. Leaves are small enough to be rebuilt under the owner's lock.
type shard struct {
	halves *[2]shard // nil for a leaf
	depth  uint8     // the number of bits that all its hashes share

	// A tick is 2^shift ms, and at most 1/8192 of the longest remaining lifetime. Expiry times are rounded up to ticks.
	shift uint8
	base  int64 // the time of tick 0

	slots  []slot
	homes  int // the slots at which a search can begin; the others take the overflow
	used   int
	mapped *mapping // nil if the slots are on Go's heap
}

const (
	maxShardKeys = 1 << 15
	maxLoad      = 90 // percent
	initialLoad  = 78
	spareSlots   = 8
)

func (s *shard) leaf(hash uint64) *shard {
	for s.halves != nil {
		s = &s.halves[hash<<s.depth>>63]
	}
	return s
}

func (s *shard) expiry(e slot) int64 { return s.base + int64(e.ticks)<<s.shift }

// ticks converts a time after base. The result may be too large for a slot.
func (s *shard) ticks(at int64) int64 { return (at - s.base + 1<<s.shift - 1) >> s.shift }

func (s *shard) home(e slot) int {
	home, _ := bits.Mul64(e.hash()<<s.depth, uint64(s.homes))
	return int(home)
}

// search returns the index of a key, or where it would be inserted.
func (s *shard) search(e slot) (i int, found bool) {
	hash := e.hash()
	for i = s.home(e); i < len(s.slots); i++ {
		at := s.slots[i]
		if at.ticks == 0 || at.hash() > hash {
			break
		}
		if at.hash() == hash && at.extra == e.extra {
			return i, true
		}
	}
	return i, false
}

// insert adds a key or renews it. It returns false if the shard must be rebuilt first.
func (s *shard) insert(e slot, expires, now int64) bool {
	ticks := max(s.ticks(expires), 1)
	if ticks > math.MaxUint16 {
		return false
	}
	e.ticks = uint16(ticks)
	i, found := s.search(e)
	if found {
		s.slots[i] = e
		return true
	}
	expired := max((now-s.base)>>s.shift, 0) // slots with up to so many ticks can be overwritten
	end := i
	for end < len(s.slots) && int64(s.slots[end].ticks) > expired {
		end++
	}
	if end == len(s.slots) {
		return false
	}
	if s.slots[end].ticks == 0 {
		if s.used*100 >= s.homes*maxLoad {
			return false
		}
		s.used++
	}
	copy(s.slots[i+1:end+1], s.slots[i:end])
	s.slots[i] = e
	return true
}

// shiftFor returns the shift at which a lifetime takes at most a quarter of the ticks.
func shiftFor(lifetime int64) uint8 { return uint8(max(bits.Len64(uint64(max(lifetime, 0)))-14, 0)) }

// live counts the keys that have not expired, and returns the latest expiry time.
func (s *shard) live(now int64) (n int, latest int64) {
	for _, e := range s.slots {
		if at := s.expiry(e); e.ticks != 0 && at > now {
			n, latest = n+1, max(latest, at)
		}
	}
	return n, latest
}

// rebuild drops the expired keys of a leaf and resizes or splits it. Unless expires is 0, it makes room for a key with that expiry time.
// It returns the change in bytes.
func (s *shard) rebuild(now, expires int64) (grown int64) {
	old := *s
	defer old.free()
	grown = -int64(cap(old.slots)) * slotBytes
	live, latest := old.live(now)
	*s = shard{depth: old.depth}
	if live == 0 && expires == 0 {
		return grown
	}
	latest = max(latest, expires)
	if live <= maxShardKeys {
		return grown + s.fill(&old, old.slots, now, latest)
	}
	middle := 0
	for old.slots[middle].ticks == 0 || old.slots[middle].hash()<<s.depth>>63 == 0 {
		if middle++; middle == len(old.slots) {
			break
		}
	}
	s.halves = &[2]shard{{depth: s.depth + 1}, {depth: s.depth + 1}}
	return grown + s.halves[0].fill(&old, old.slots[:middle], now, latest) + s.halves[1].fill(&old, old.slots[middle:], now, latest)
}

// fill gives an empty leaf the live keys among some slots of another, and returns its bytes.
func (s *shard) fill(from *shard, slots []slot, now, latest int64) int64 {
	live := func(e slot) bool { return e.ticks != 0 && from.expiry(e) > now }
	for _, e := range slots {
		if live(e) {
			s.used++
		}
	}
	s.shift = shiftFor(latest - now)
	s.base = now >> s.shift << s.shift // aligned, so that rounding does not add up over rebuilds
	s.homes = s.used*100/initialLoad + spareSlots
	end := 0
	for _, e := range slots {
		if live(e) {
			end = max(end, s.home(e)) + 1
		}
	}
	s.allocate(max(end, s.homes) + spareSlots + s.homes/256)
	next := 0
	for _, e := range slots {
		if live(e) {
			next = max(next, s.home(e))
			e.ticks = uint16(s.ticks(from.expiry(e)))
			s.slots[next] = e
			next++
		}
	}
	return int64(cap(s.slots)) * slotBytes
}

// mapping is memory outside Go's heap. The garbage collector lets the heap grow to twice its live size, which would double the cost of a
// large window.
type mapping struct {
	data    []byte
	cleanup runtime.Cleanup // for a window that is dropped without Close
}

// minMapped is the size from which slots are mapped.
const minMapped = 64 << 10

func (s *shard) allocate(n int) {
	if size := n * int(slotBytes); size >= minMapped {
		if data, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|platform.MapPopulate); err == nil {
			s.mapped = &mapping{data: data}
			s.mapped.cleanup = runtime.AddCleanup(s.mapped, unmap, data)
			s.slots = unsafe.Slice((*slot)(unsafe.Pointer(&data[0])), n)
			return
		}
	}
	s.slots = make([]slot, n)
}

// free unmaps the slots of a shard and all below it, which must not be used again.
func (s *shard) free() {
	if s.halves != nil {
		s.halves[0].free()
		s.halves[1].free()
	} else if m := s.mapped; m != nil {
		m.cleanup.Stop()
		unmap(m.data)
	}
}

func unmap(data []byte) { _ = unix.Munmap(data) } // a failure only leaks the memory
