package forward

import "time"

// slot is a message that the pump holds.
type slot struct {
	Message
	size    int // as counted in backlog.bytes
	arrived time.Time
	taken   bool // by the destination, or dropped
	number  uint64

	// See detour.
	unrouted  bool // it has waited for a route
	overtaken bool // a later message had been taken when it was last sent
}

// footprint is how much memory a message occupies.
func (m *Message) footprint() int {
	return cap(m.Keys) + cap(m.SourceKeys) + cap(m.Header) + cap(m.Body) + cap(m.Consumer) + cap(m.Native) + cap(m.spare)
}

// Reset empties the message and keeps its memory.
func (m *Message) Reset() {
	*m = Message{
		Keys: m.Keys[:0], Header: m.Header[:0], Body: m.Body[:0], Consumer: m.Consumer[:0],
		Native: m.Native[:0], SourceKeys: m.SourceKeys[:0], spare: m.spare[:0],
	}
}

// backlog is a ring of the messages that are received and not yet acknowledged. It reuses their memory.
type backlog struct {
	ring       []*slot
	head, tail uint64 // numbers of the oldest message, and of the next to come
	bytes      int
	maxBytes   int
	lastWait   time.Duration // how long the last released message was held

	free      []*slot
	freeBytes int
}

// newBacklog makes room for one message more than the prefetch. The source is then read even when it may deliver nothing, so its
// failure is noticed.
func newBacklog(prefetch, maxBytes int) backlog {
	return backlog{ring: make([]*slot, prefetch+1), maxBytes: maxBytes}
}

func (b *backlog) at(n uint64) *slot { return b.ring[n%uint64(len(b.ring))] }

func (b *backlog) len() int { return int(b.tail - b.head) }

func (b *backlog) full() bool { return b.len() == len(b.ring) || b.bytes >= b.maxBytes }

// waited is how long the oldest message has been held, or the one before it if that is longer.
func (b *backlog) waited() time.Duration {
	if b.len() == 0 {
		return b.lastWait
	}
	return max(b.lastWait, time.Since(b.at(b.head).arrived))
}

// untaken returns the number of the first message from n on that the destination has not taken, or tail.
func (b *backlog) untaken(n uint64) uint64 {
	for n = max(n, b.head); n < b.tail && b.at(n).taken; {
		n++
	}
	return n
}

// empty returns a slot to receive into.
func (b *backlog) empty() *slot {
	last := len(b.free) - 1
	if last < 0 {
		return new(slot)
	}
	s := b.free[last]
	b.free[last], b.free = nil, b.free[:last]
	b.freeBytes -= s.size
	return s
}

func (b *backlog) push(s *slot) {
	s.size, s.arrived, s.taken = s.footprint(), time.Now(), false
	s.number, s.unrouted = b.tail, false
	b.ring[b.tail%uint64(len(b.ring))] = s
	b.tail++
	b.bytes += s.size
}

// pop releases the oldest message. Its memory is kept for the next unless enough is kept already, or the message used little of it:
// small messages in large buffers would fill the backlog early.
func (b *backlog) pop() {
	const small = 4 << 10
	s := b.at(b.head)
	b.ring[b.head%uint64(len(b.ring))] = nil
	b.head++
	b.bytes -= s.size
	s.size = s.footprint()
	if b.freeBytes+s.size > b.maxBytes/4 || s.size > small+4*(len(s.Header)+len(s.Body)+len(s.Native)) {
		return
	}
	s.Reset()
	b.free = append(b.free, s)
	b.freeBytes += s.size
}
