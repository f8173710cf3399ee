package queue

import "sort"

// deque is a ring buffer of unsettled deliveries in tag order. Tags are consecutive unless no-ack deliveries lie between them, so a lookup
// is usually one subtraction.
type deque struct {
	ring  []unsettled // its length is a power of two
	head  int         // the oldest
	count int
	live  int // not yet settled
}

// An empty ring larger than maxIdleRing is freed, so that one burst does not keep its memory for ever.
const (
	minRing     = 16
	maxIdleRing = 4096
)

func (d *deque) len() int { return d.count }

func (d *deque) at(i int) *unsettled { return &d.ring[(d.head+i)&(len(d.ring)-1)] }

func (d *deque) front() *unsettled { return d.at(0) }

func (d *deque) push(u unsettled) {
	if d.count == len(d.ring) {
		if d.live < d.count && d.live <= d.count/2 {
			d.compact()
		} else {
			d.grow()
		}
	}
	d.count++
	d.live++
	*d.at(d.count - 1) = u
}

// pop removes the oldest, which must be settled.
func (d *deque) pop() {
	*d.front() = unsettled{}
	d.head = (d.head + 1) & (len(d.ring) - 1)
	d.count--
	if d.count == 0 && len(d.ring) > maxIdleRing {
		d.ring, d.head = nil, 0
	}
}

// trim drops settled deliveries from the front.
func (d *deque) trim() {
	for d.count > 0 && d.front().queue == nil {
		d.pop()
	}
}

// find returns the delivery with the tag if it is outstanding, nil otherwise.
func (d *deque) find(tag Tag) *unsettled {
	if u := d.search(tag); u != nil && u.outstanding() {
		return u
	}
	return nil
}

func (d *deque) search(tag Tag) *unsettled {
	if d.count == 0 || tag < d.front().tag {
		return nil
	}
	i := int(min(tag-d.front().tag, Tag(d.count-1)))
	if d.at(i).tag == tag {
		return d.at(i)
	}
	// Tags have gaps, so the delivery is at or before index i.
	i = sort.Search(i+1, func(i int) bool { return d.at(i).tag >= tag })
	if i == d.count || d.at(i).tag != tag {
		return nil
	}
	return d.at(i)
}

// compact removes the settled deliveries, so that one old unsettled delivery does not make the ring grow.
func (d *deque) compact() {
	kept := 0
	for i := range d.count {
		if u := d.at(i); u.queue != nil {
			*d.at(kept) = *u
			kept++
		}
	}
	for i := kept; i < d.count; i++ {
		*d.at(i) = unsettled{}
	}
	d.count = kept
}

func (d *deque) grow() {
	ring := make([]unsettled, max(minRing, 2*len(d.ring)))
	for i := range d.count {
		ring[i] = *d.at(i)
	}
	d.ring, d.head = ring, 0
}
