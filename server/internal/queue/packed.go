package queue

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// packed is some hundred unsettled deliveries of a channel in a few bytes each. A consumer without a limit may hold
// millions: what it got long ago is kept so. Tags, positions and LSNs mostly count up, so of each only the distance
// from that is kept, in as many bytes as the largest needs; each can be read and settled without the others.
type packed struct {
	tags, positions, lsns, since, sources column

	from []source // where they came from

	n, live int
	// held says which are not settled. The others are rare, nil for none.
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

// source is what many deliveries have in common.
type source struct {
	queue    *Queue
	consumer *Consumer
	level    byte
}

// column is numbers near base + slope*i.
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

// newColumn packs numbers, which it changes.
func newColumn(values []uint64, slope uint64) column {
	least := int64(values[0])
	for i := range values {
		values[i] -= slope * uint64(i)
		least = min(least, int64(values[i])) // positions that came back may be below those before them
	}
	most := uint64(0)
	for i := range values {
		values[i] -= uint64(least)
		most = max(most, values[i])
	}
	c := column{base: uint64(least), slope: slope}
	if most == 0 {
		return c
	}
	c.width = 1
	for most>>(8*c.width) != 0 {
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

// pack packs deliveries, which stand at these places.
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
	i := 0 // of the last one's source: consumers mostly take turns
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

// store notes what has become of a delivery.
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

// find returns the place of a delivery that is not settled, or -1.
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
