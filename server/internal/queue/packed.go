package queue

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// packed stores a block of old unsettled deliveries in a few bytes each. Tags, positions and LSNs mostly rise by one, so each column stores
// fixed-width deviations from that. Each delivery can be read and settled on its own.
type packed struct {
	tags, positions, lsns, since, sources column

	from []source // indexed by sources

	n, live int
	// held marks the unsettled deliveries. The other bitmaps are nil until a bit is set.
	held, reserved, returned, late, transient bitmap
}

// packedSize is how many deliveries are packed at once.
const packedSize = 1024

type bitmap []uint64

func (b bitmap) has(i int) bool { return b != nil && b[i>>6]&(1<<(i&63)) != 0 }

func (b *bitmap) set(i int, to bool) {
	switch {
	case to && *b == nil:
		*b = make(bitmap, packedSize/64)
		fallthrough
	case to:
		(*b)[i>>6] |= 1 << (i & 63)
	case *b != nil:
		(*b)[i>>6] &^= 1 << (i & 63)
	}
}

// next returns the index of the first unsettled delivery from i on that is not in skip, or p.n. skip may be nil.
func (p *packed) next(i int, skip bitmap) int {
	for ; i < p.n; i = (i | 63) + 1 {
		word := p.held[i>>6]
		if skip != nil {
			word &^= skip[i>>6]
		}
		if word >>= i & 63; word != 0 {
			return i + bits.TrailingZeros64(word)
		}
	}
	return p.n
}

// source has the fields that many deliveries share.
type source struct {
	queue    *Queue
	consumer *Consumer
	level    byte
}

// column stores numbers as their distance from base + slope*i.
type column struct {
	base  uint64
	slope uint64
	width int // bytes of each distance
	data  []byte
}

func (c *column) at(i int) uint64 {
	v := c.base + c.slope*uint64(i)
	switch c.width {
	case 0:
		return v
	case 1:
		return v + uint64(c.data[i])
	case 2:
		return v + uint64(binary.LittleEndian.Uint16(c.data[2*i:]))
	case 4:
		return v + uint64(binary.LittleEndian.Uint32(c.data[4*i:]))
	}
	return v + binary.LittleEndian.Uint64(c.data[8*i:])
}

// newColumn packs values, and overwrites them.
func newColumn(values []uint64, slope uint64) column {
	least := int64(values[0])
	for i := range values {
		values[i] -= slope * uint64(i)
		least = min(least, int64(values[i])) // a requeued entry may have a lower position than its predecessor
	}
	largest := uint64(0)
	for i := range values {
		values[i] -= uint64(least)
		largest = max(largest, values[i])
	}
	c := column{base: uint64(least), slope: slope}
	if largest == 0 {
		return c
	}
	c.width = 1
	for largest>>(8*c.width) != 0 {
		c.width *= 2
	}
	c.data = make([]byte, 0, c.width*len(values))
	for _, v := range values {
		var b [8]byte
		binary.LittleEndian.PutUint64(b[:], v)
		c.data = append(c.data, b[:c.width]...)
	}
	return c
}

// pack packs the deliveries at the given indexes.
func pack(d *deque, places []int) *packed {
	p := &packed{n: len(places), live: len(places), held: make(bitmap, packedSize/64)}
	var scratch [packedSize]uint64
	values := scratch[:len(places)]
	pick := func(slope uint64, of func(u *unsettled) uint64) column {
		for i, place := range places {
			values[i] = of(d.at(place))
		}
		return newColumn(values, slope)
	}
	p.tags = pick(1, func(u *unsettled) uint64 { return uint64(u.tag) })
	p.positions = pick(1, func(u *unsettled) uint64 { return uint64(u.entry.position) })
	p.lsns = pick(1, func(u *unsettled) uint64 { return uint64(u.entry.lsn) })
	p.since = pick(0, func(u *unsettled) uint64 { return uint64(u.since) })
	i := 0 // index of the previous source; consumers mostly take turns
	p.sources = pick(0, func(u *unsettled) uint64 {
		s := source{u.queue, u.consumer, u.entry.level}
		if i < len(p.from) && p.from[i] == s {
			return uint64(i)
		}
		if i++; i < len(p.from) && p.from[i] == s {
			return uint64(i)
		}
		if i = slices.Index(p.from, s); i < 0 {
			i = len(p.from)
			p.from = append(p.from, s)
		}
		return uint64(i)
	})
	p.from = slices.Clip(p.from)
	for i, place := range places {
		u := d.at(place)
		p.held.set(i, true)
		p.store(i, u)
		p.transient.set(i, u.entry.transient)
	}
	return p
}

func (p *packed) first() Tag { return Tag(p.tags.at(0)) }
func (p *packed) last() Tag  { return Tag(p.tags.at(p.n - 1)) }

// unpack returns a delivery that is not settled.
func (p *packed) unpack(i int) unsettled {
	s := &p.from[p.sources.at(i)]
	return unsettled{
		tag: Tag(p.tags.at(i)), queue: s.queue, consumer: s.consumer, since: int64(p.since.at(i)),
		entry: entry{
			position: index.Position(p.positions.at(i)), lsn: segment.LSN(p.lsns.at(i)), level: s.level, transient: p.transient.has(i),
		},
		reserved: p.reserved.has(i), returned: p.returned.has(i), late: p.late.has(i),
	}
}

// store writes back the state of an unpacked delivery.
func (p *packed) store(i int, u *unsettled) {
	if u.queue == nil {
		p.held.set(i, false)
		p.live--
		return
	}
	p.reserved.set(i, u.reserved)
	p.returned.set(i, u.returned)
	p.late.set(i, u.late)
}

// find returns the index of an unsettled delivery, or -1.
func (p *packed) find(tag Tag) int {
	i := 0
	switch {
	case tag < p.first():
		return -1
	case p.tags.width == 0:
		i = int(min(tag-p.first(), packedSize))
	default:
		i = sort.Search(p.n, func(i int) bool { return Tag(p.tags.at(i)) >= tag })
	}
	if i >= p.n || Tag(p.tags.at(i)) != tag || !p.held.has(i) {
		return -1
	}
	return i
}
