package index

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Bits of the which byte of stored bitmaps.
const (
	hasLive = 1 << iota
	hasRedelivered
	hasTransient
	hasReturns

	hasKnown = hasLive | hasRedelivered | hasTransient | hasReturns
)

// Bits of the flags of stored entries.
const (
	flagDeadlines = 1 << iota // deadlines follow
	flagWaits
	flagKeys
	flagBundles
	flagConsecutive // each LSN follows the previous one, so their distances are left out

	entriesKnown = flagDeadlines | flagWaits | flagKeys | flagBundles | flagConsecutive
)

// Bits of a directory entry's flags.
const (
	flagBitmaps = 1 << iota // bitmaps are stored
	flagBundled             // the number of bundled messages follows

	flagsKnown = flagBitmaps | flagBundled
)

// slots is the part of a chunk that is stored with its entries.
type slots struct {
	base      segment.LSN
	entries   []entry
	deadlines []int64        // nil = none; else one an entry, 0 = none
	waits     []segment.Wait // likewise
	keys      []uint64       // likewise
	keyRule   uint64
	bundles   []uint16 // nil = none
}

// from returns the slots from one on, as if they were a chunk of their own. They share their columns with s, except the entries.
func (s slots) from(slot int) slots {
	skipped := s.entries[slot].delta
	s.base, s.entries = s.base+segment.LSN(skipped), slices.Clone(s.entries[slot:])
	for i := range s.entries {
		s.entries[i].delta -= skipped
	}
	s.deadlines, s.waits, s.keys, s.bundles = tailOf(s.deadlines, slot), tailOf(s.waits, slot), tailOf(s.keys, slot), tailOf(s.bundles, slot)
	return s
}

func tailOf[T any](column []T, slot int) []T {
	if column == nil {
		return nil
	}
	return column[slot:]
}

// join is the inverse of from. It reports whether the tail fits.
func (s *slots) join(tail *slots) bool {
	n, more := len(s.entries), len(tail.entries)
	skipped := tail.base - s.base
	if tail.base <= s.base+segment.LSN(s.entries[n-1].delta) || skipped > segment.LSN(math.MaxUint32-tail.entries[more-1].delta) || n+more > chunkSlots ||
		s.keys != nil && tail.keys != nil && s.keyRule != tail.keyRule {
		return false
	}
	for _, e := range tail.entries {
		s.entries = append(s.entries, entry{e.delta + uint32(skipped), e.size})
	}
	s.deadlines, s.waits = joined(s.deadlines, n, tail.deadlines, more), joined(s.waits, n, tail.waits, more)
	s.keys, s.bundles = joined(s.keys, n, tail.keys, more), joined(s.bundles, n, tail.bundles, more)
	s.keyRule = cmp.Or(s.keyRule, tail.keyRule)
	return true
}

// joined joins two columns of n and more values. A nil column stands for zeros.
func joined[T any](column []T, n int, tail []T, more int) []T {
	if column == nil && tail == nil {
		return nil
	}
	column = append(column, make([]T, n+more-len(column))...)
	copy(column[n:], tail)
	return column
}

// appendEntries encodes the entries of a chunk.
func appendEntries(dst []byte, s slots) []byte {
	flags := uint64(0)
	if n := len(s.entries); int(s.entries[n-1].delta) == n-1 {
		flags |= flagConsecutive
	}
	if s.deadlines != nil {
		flags |= flagDeadlines
	}
	if s.waits != nil {
		flags |= flagWaits
	}
	if s.keys != nil {
		flags |= flagKeys
	}
	if s.bundles != nil {
		flags |= flagBundles
	}
	dst = binary.AppendUvarint(dst, uint64(s.base))
	dst = binary.AppendUvarint(dst, uint64(len(s.entries)))
	dst = binary.AppendUvarint(dst, flags)
	var last entry
	for i, e := range s.entries {
		if i == 0 {
			dst = binary.AppendUvarint(dst, uint64(e.size))
		} else {
			if flags&flagConsecutive == 0 {
				dst = binary.AppendUvarint(dst, uint64(e.delta-last.delta))
			}
			dst = binary.AppendUvarint(dst, zigzag(int64(e.size)-int64(last.size)))
		}
		last = e
	}
	dst = appendTimes(appendTimes(dst, s.deadlines), s.waits)
	if s.keys != nil {
		dst = binary.LittleEndian.AppendUint64(dst, s.keyRule)
	}
	for _, key := range s.keys {
		dst = binary.LittleEndian.AppendUint64(dst, key)
	}
	for _, more := range s.bundles {
		dst = binary.AppendUvarint(dst, uint64(more))
	}
	return dst
}

// appendTimes encodes each deadline or wait by its distance from the one before, plus
// one: 0 stands for none. They are not negative, so this fits.
func appendTimes[T ~int64](dst []byte, times []T) []byte {
	last := T(0)
	for _, at := range times {
		if at == 0 {
			dst = append(dst, 0)
			continue
		}
		dst = binary.AppendUvarint(dst, zigzag(int64(at-last))+1)
		last = at
	}
	return dst
}

func decodeTimes[T ~int64](d *decoder, n int) []T {
	times, last := make([]T, n), int64(0)
	for i := range times {
		step := d.uvarint()
		if step == 0 {
			continue
		}
		last += unzigzag(step - 1) // what overflows is negative
		if last <= 0 || last == noDeadline {
			d.fault("deadline out of range")
			break
		}
		times[i] = T(last)
	}
	return times
}

// waits reads the waits of n entries.
func (d *decoder) waits(n int) []segment.Wait {
	waits := decodeTimes[segment.Wait](d, n)
	if slices.ContainsFunc(waits, func(w segment.Wait) bool { return w.Kind() > segment.WaitParked }) {
		d.fault("unknown kind of wait")
	}
	return waits
}

// keys reads the rule and the keys of n entries.
func (d *decoder) keys(s *slots, n int) {
	raw := d.bytes(8 * (1 + n))
	if raw == nil {
		return
	}
	s.keyRule, s.keys = binary.LittleEndian.Uint64(raw), make([]uint64, n)
	for i := range s.keys {
		s.keys[i] = binary.LittleEndian.Uint64(raw[8*(1+i):])
	}
}

// decodeEntries is the inverse of appendEntries, and joins the tails that follow: see sealTail. It allocates in proportion to one chunk.
func decodeEntries(key, payload []byte) (slots, error) {
	d := decoder{rest: payload}
	s := d.slots()
	for len(d.rest) > 0 {
		d.bytes(crcLen)
		if tail := d.slots(); d.bad == "" && !s.join(&tail) {
			d.fault("appended entries do not fit")
		}
	}
	if err := d.finish(key); err != nil {
		return slots{}, err
	}
	return s, nil
}

func (d *decoder) slots() slots {
	base := segment.LSN(d.uvarint())
	n := d.bounded(chunkSlots, "number of entries")
	flags := d.bounded(entriesKnown, "flags")
	if n == 0 || base == 0 {
		d.fault("no entries")
	}
	if d.bad == "" && uint64(len(d.rest)) < n+n*(flags&flagDeadlines) { // an entry and a deadline each take a byte or more
		d.fault("payload too short")
	}
	if d.bad != "" {
		return slots{}
	}
	s := slots{base: base}
	last := d.entries(&s, int(n), flags&flagConsecutive != 0)
	if flags&flagDeadlines != 0 && d.bad == "" {
		s.deadlines = decodeTimes[int64](d, int(n))
	}
	if flags&flagWaits != 0 && d.bad == "" {
		s.waits = d.waits(int(n))
	}
	if flags&flagKeys != 0 && d.bad == "" {
		d.keys(&s, int(n))
	}
	if flags&flagBundles != 0 && d.bad == "" {
		s.bundles = make([]uint16, n)
		for i := range s.bundles {
			s.bundles[i] = uint16(d.bounded(math.MaxUint16, "size of a bundle"))
		}
	}
	if uint64(base) > math.MaxUint64-last {
		d.fault("LSN out of range")
	}
	return s
}

// entries reads n entries and returns the delta of the last.
func (d *decoder) entries(s *slots, n int, consecutive bool) uint64 {
	entries := make([]entry, n)
	delta, size := uint64(0), int64(d.bounded(math.MaxUint32, "size"))
	entries[0].size = uint32(size)
	for i := 1; i < len(entries); i++ {
		step := uint64(1)
		if !consecutive {
			step = d.bounded(math.MaxUint32, "LSN delta")
		}
		delta += step
		size += unzigzag(d.bounded(math.MaxUint32<<1, "size delta"))
		if step == 0 || delta > math.MaxUint32 {
			d.fault("LSNs do not grow within 32 bits")
		}
		if size < 0 || size > math.MaxUint32 {
			d.fault("size out of range")
		}
		if d.bad != "" {
			break
		}
		entries[i] = entry{delta: uint32(delta), size: uint32(size)}
	}
	s.entries = entries
	return delta
}

// bitmaps is the stored part of a page's bitmaps, and of the counts that change with
// them. Nil stands for all live, none redelivered, none transient, none returned.
type bitmaps struct {
	n                            int
	live, redelivered, transient []uint64
	returns                      []returned // in order of slots
}

func (b *bitmaps) each(fn func(bit byte, words *[]uint64)) {
	fn(hasLive, &b.live)
	fn(hasRedelivered, &b.redelivered)
	fn(hasTransient, &b.transient)
}

func appendBitmaps(dst []byte, b bitmaps) []byte {
	dst = binary.AppendUvarint(dst, uint64(b.n))
	at := len(dst)
	dst = append(dst, 0)
	b.each(func(bit byte, words *[]uint64) {
		if *words == nil {
			return
		}
		dst[at] |= bit
		for _, w := range (*words)[:wordsFor(b.n)] {
			dst = binary.LittleEndian.AppendUint64(dst, w)
		}
	})
	if len(b.returns) > 0 {
		dst[at] |= hasReturns
		dst = appendReturns(dst, b.returns)
	}
	return dst
}

func decodeBitmaps(key, payload []byte) (bitmaps, error) {
	d := decoder{rest: payload}
	b := bitmaps{n: int(d.bounded(chunkSlots, "number of slots"))}
	if b.n == 0 {
		d.fault("no slots")
	}
	var which byte
	if p := d.bytes(1); p != nil {
		which = p[0]
	}
	if which&^hasKnown != 0 {
		d.fault("unknown bitmap")
	}
	b.each(func(bit byte, words *[]uint64) {
		if which&bit == 0 {
			return
		}
		raw := d.bytes(8 * wordsFor(b.n))
		if raw == nil {
			return
		}
		*words = make([]uint64, wordsFor(b.n))
		for i := range *words {
			(*words)[i] = binary.LittleEndian.Uint64(raw[8*i:])
		}
		if tail := b.n % 64; tail != 0 && (*words)[len(*words)-1]>>tail != 0 {
			d.fault("bits behind the last slot")
		}
	})
	if which&hasReturns != 0 {
		b.returns = d.returns(b.n)
	}
	if err := d.finish(key); err != nil {
		return bitmaps{}, err
	}
	return b, nil
}

func appendDirectory(dst []byte, c *chunkImage) []byte {
	dst = binary.AppendUvarint(dst, uint64(c.base))
	dst = binary.AppendUvarint(dst, uint64(c.last-c.base))
	dst = binary.AppendUvarint(dst, uint64(c.lowest-c.base))
	dst = binary.AppendUvarint(dst, uint64(c.n))
	dst = binary.AppendUvarint(dst, uint64(c.live))
	dst = binary.AppendUvarint(dst, uint64(c.transient))
	dst = binary.AppendUvarint(dst, uint64(c.liveBytes))
	least := uint64(0) // none
	if c.leastDeadline != noDeadline {
		least = uint64(c.leastDeadline)
	}
	dst = binary.AppendUvarint(dst, least)
	flags := uint64(0)
	if c.hasBitmaps {
		flags |= flagBitmaps
	}
	if c.bundled > 0 {
		return binary.AppendUvarint(binary.AppendUvarint(dst, flags|flagBundled), uint64(c.bundled))
	}
	return binary.AppendUvarint(dst, flags)
}

// decodeDirectory returns a chunk that is paged out and wholly ready.
func decodeDirectory(number uint64, key, payload []byte) (*chunk, error) {
	d := decoder{rest: payload}
	c := &chunk{number: number}
	c.base = segment.LSN(d.uvarint())
	span := d.bounded(math.MaxUint32, "span of LSNs")
	c.last = c.base + segment.LSN(span)
	c.lowest = c.base + segment.LSN(d.bounded(span, "lowest LSN"))
	c.n = uint16(d.bounded(chunkSlots, "number of slots"))
	c.live = uint16(d.bounded(uint64(c.n), "number of live entries"))
	c.transient = uint16(d.bounded(uint64(c.live), "number of transient entries"))
	c.liveBytes = int64(d.bounded(uint64(c.live)*math.MaxUint32, "live bytes"))
	c.leastDeadline = int64(d.bounded(noDeadline-1, "least deadline"))
	if c.leastDeadline == 0 {
		c.leastDeadline = noDeadline
	}
	flags := d.bounded(flagsKnown, "flags")
	if c.hasBitmaps = flags&flagBitmaps != 0; flags&flagBundled != 0 {
		if c.bundled = int32(d.bounded(uint64(c.live)*math.MaxUint16, "bundled messages")); c.bundled == 0 {
			d.fault("no bundled messages")
		}
	}
	if c.base == 0 || c.last < c.base || uint64(c.n) > span+1 {
		d.fault("LSNs out of range")
	}
	if c.live == 0 || (c.live < c.n || c.transient > 0) && !c.hasBitmaps {
		d.fault("counts contradict each other")
	}
	if err := d.finish(key); err != nil {
		return nil, err
	}
	c.ready, c.readyBytes, c.due, c.savedN = c.live, c.liveBytes, c.leastDeadline, c.n
	return c, nil
}

// meta is the stored state of a queue without its chunks.
type meta struct {
	last          segment.LSN
	horizon       segment.LSN
	redeliveredTo segment.LSN
	next          uint64
	chunks        uint64
	live          uint64
	liveBytes     uint64
	latestDue     uint64 // at least 1 if an entry may have a wait; otherwise 0, which is stored only before gaps
	gaps          segment.Gaps
}

func (m *meta) each(fn func(*uint64)) {
	fn((*uint64)(&m.last))
	fn((*uint64)(&m.horizon))
	fn((*uint64)(&m.redeliveredTo))
	fn(&m.next)
	fn(&m.chunks)
	fn(&m.live)
	fn(&m.liveBytes)
}

func appendMeta(dst []byte, m meta) []byte {
	m.each(func(v *uint64) { dst = binary.AppendUvarint(dst, *v) })
	if m.latestDue != 0 || m.gaps != "" {
		dst = binary.AppendUvarint(dst, m.latestDue)
	}
	return append(dst, m.gaps...)
}

func decodeMeta(key, payload []byte) (meta, error) {
	d := decoder{rest: payload}
	var m meta
	m.each(func(v *uint64) { *v = d.uvarint() })
	if len(d.rest) > 0 {
		if m.latestDue = d.bounded(segment.MaxWaitTime, "due time"); m.latestDue == 0 && len(d.rest) == 0 {
			d.fault("due time out of range")
		}
		if m.gaps, d.rest = segment.Gaps(d.rest), nil; !m.gaps.Valid() {
			d.fault("malformed gaps")
		}
	}
	if m.next == 0 || m.next > maxNumber {
		d.fault("next chunk number out of range")
	}
	if m.redeliveredTo > m.last {
		d.fault("redelivered beyond the last entry")
	}
	return m, d.finish(key)
}
