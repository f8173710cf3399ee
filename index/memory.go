package index

import "unsafe"

// Memory estimates the bytes that the queue's entries take: its directory and its resident pages.
func (q *Queue) Memory() int64 {
	bytes := int64(len(q.chunks)) * int64(unsafe.Sizeof(chunk{})+8)
	if q.level != 0 {
		bytes += int64(unsafe.Sizeof(*q)) // entries create levels
	}
	for _, c := range q.resident {
		if c.page != nil {
			bytes += c.page.memory()
		}
	}
	return bytes
}

func (p *page) memory() int64 {
	words := len(p.entries) + len(p.live) + len(p.ready) + len(p.redelivered) + len(p.transient) + len(p.deadlines())
	words += len(p.waits()) + len(p.keys()) + len(p.bundles())/4
	if held := p.held(); held != nil {
		words += int(unsafe.Sizeof(*held))/8 + 2*len(held.slots[0])
	}
	return int64(int(unsafe.Sizeof(*p)) + 8*words + 4*len(p.returns()))
}

// PageOut frees all pages that a checkpoint has stored. It seals the open chunk however small that is, which costs a directory entry.
func (q *Queue) PageOut() {
	committed := q.store.committed.Load()
	q.dropEmptyOpen()
	if c := q.open; c != nil && c.stored(committed) {
		q.open = nil
	}
	q.evict(func(c *chunk) bool { return c.stored(committed) })
}

// Pager bounds the entries that a group of queues has read from the disk. Each queue keeps only a few pages, but a client can touch
// thousands of queues between two checkpoints. The queues of a Pager must share one lock. The zero value has no bound.
type Pager struct {
	// Limit returns the bound in bytes, or 0 if there is none.
	Limit func() int64

	source source
	pages  []pagedIn // oldest first
	bytes  int64
}

// source is where a queue reads its pages from. It holds the pager too, so that a Queue needs no further field.
type source struct {
	*Store
	pager *Pager // nil if the queue has none
}

type pagedIn struct {
	chunk *chunk
	of    levelID
	bytes int64
}

// Add puts a queue under the pager's bound, with the levels that are created from it later.
func (p *Pager) Add(q *Queue) {
	if p.source.Store != q.store.Store {
		p.source = source{q.store.Store, p}
	}
	q.store = &p.source
}

// roomForWaits returns how many chunks a queue may keep because their waits end soon. p may be nil.
func (p *Pager) roomForWaits() int {
	const chunkBytes = 16 * chunkSlots // entries and waits
	if p != nil && p.Limit != nil {
		if limit := p.Limit(); limit > 0 {
			return int(min(limit/2/chunkBytes, mostKeptSoon))
		}
	}
	return mostKeptSoon
}

// note records that a chunk was paged in, and drops the entries that were paged in first if they exceed the bound.
func (p *Pager) note(q *Queue, c *chunk) {
	if p == nil || p.Limit == nil {
		return
	}
	limit, committed := p.Limit(), q.store.committed.Load()
	if limit == 0 {
		p.pages, p.bytes = nil, 0
		return
	}
	bytes := c.page.memory()
	p.pages, p.bytes = append(p.pages, pagedIn{c, q.levelID(), bytes}), p.bytes+bytes
	for len(p.pages) > 0 && (p.bytes > limit || !p.pages[0].chunk.loaded()) {
		oldest := p.pages[0]
		p.pages[0] = pagedIn{}
		p.pages, p.bytes = p.pages[1:], p.bytes-oldest.bytes
		// The caller may be using other chunks of its own queue, which trims them itself.
		if oldest.of != q.levelID() && oldest.chunk.loaded() && oldest.chunk.stored(committed) {
			oldest.chunk.dropEntries()
		}
	}
}
