package index

import (
	"math"
	"math/bits"

	"github.com/millrace-mq/millrace/segment"
)

// Position names an entry within its queue. It grows from one pushed entry to the next, is never used twice while the store is open,
// and is not dense. 0 names no entry.
type Position uint64

// Item describes a message for Push.
type Item struct {
	LSN         segment.LSN
	Deadline    int64        // milliseconds since 1970; 0 = none
	Wait        segment.Wait // the entry's first wait; 0 = ready at once
	Size        uint32
	Transient   bool // recovery drops the entry
	Redelivered bool

	more uint16 // a bundle's messages after the first; set by Items for Restore
}

// Entry is what a queue knows of one message.
type Entry struct {
	Position    Position
	LSN         segment.LSN
	Deadline    int64        // milliseconds since 1970; 0 = none
	Wait        segment.Wait // the latest wait, which may be over
	Size        uint32
	Returns     uint32 // the count that CountReturn last stored
	Redelivered bool   // a client may have received the message before
	Transient   bool   // recovery drops the entry
}

// Queue is the index of one queue, or of one level of a priority queue: its entries
// in order of arrival, each ready or in flight. It is not safe for concurrent use;
// the lock of its owner guards it, also while Checkpoint.Queue copies it.
//
// Invariants, which Check verifies:
//   - chunks are ordered by LSN, and by number unless some were inserted; the open chunk, if any, is the last
//   - no entry before the cursor is ready; a nil cursor means that nothing is
//     ready and no chunk is open
//   - resident lists every chunk that has a page, once
//
// Delivering, requeuing and settling change bits, and move no entry. So acks can come in any order, and requeued entries need no list of
// their own: a requeue sets the ready bit and moves the cursor back. The price is that a chunk keeps all its slots until its last entry
// is settled.
//
// A checkpoint shares a page's entries instead of copying them, which keeps the time under the owner's lock short. A filled slot must
// therefore not change while a checkpoint may read it. Insert replaces whole chunks, and restart takes a new page if necessary.
//
// Commit runs without the owner's lock, so it cannot mark queues as saved. Instead, queues and chunks remember the generation of the
// checkpoint that copied them, and count as unsaved until the store has committed that generation. A failed checkpoint thus needs no
// rollback: the next one copies the same changes again.
//
// Next, Settle and Requeue may read a page, but return no error. The first failure is kept for Err and stops all further reads, because
// a failing disk is slow and the caller holds a lock. So a false result from Next does not prove that the queue is empty.
type Queue struct {
	store *source
	id    segment.QueueID

	chunks   []*chunk
	open     *chunk // takes pushes; nil = the next push begins one
	next     uint64 // number of the next chunk
	resident []*chunk

	cursor *chunk

	// These fields fit in eight bytes, because a broker may have very many queues.
	clock      uint32 // counts searches, new chunks and page-ins
	cursorWord uint16 // the cursor's ready bitmap is zero before this word
	level      byte   // the priority level; 0 without priorities
	dirty      bool   // the queue has changed since a checkpoint last copied it

	live, ready, bundled  int
	liveBytes, readyBytes int64

	expiry   *expiry   // nil = there were no deadlines
	waits    *waits    // nil = no entry had a wait
	inserted *inserted // nil = chunks are ordered by number, and each entry has one position

	last          segment.LSN // the last LSN pushed
	horizon       segment.LSN
	redeliveredTo segment.LSN // entries up to here are redelivered, whatever their bit says
	gaps          *gaps       // exceptions to those two; nil = there were none

	recent *chunk // the chunk of the last lookup

	// State of checkpoints.
	generation uint64         // the last checkpoint that copied the queue; 0 = none since it was created or loaded
	deleted    *deletedChunks // nil = no chunk has keys to delete

	readFailure *readFailure // nil = the last read did not fail
}

// ID returns the queue's id.
func (q *Queue) ID() segment.QueueID { return q.id }

// Level returns which level of a priority queue this is; 0 if it is not one.
func (q *Queue) Level() byte { return q.level }

func (q *Queue) levelID() levelID { return levelID{q.id, q.level} }

// Ready returns the number of ready entries.
func (q *Queue) Ready() int { return q.ready }

// InFlight returns the number of live entries that are not ready, including those that Waiting counts.
func (q *Queue) InFlight() int { return q.live - q.ready }

// ReadyBytes returns the sum of the sizes of the ready entries.
func (q *Queue) ReadyBytes() int64 { return q.readyBytes }

// LiveBytes returns the sum of the sizes of all entries, ready or in flight.
func (q *Queue) LiveBytes() int64 { return q.liveBytes }

// Last returns the LSN that was pushed last.
func (q *Queue) Last() segment.LSN { return q.last }

// Err returns why a chunk that is paged out could not be read. From then on calls that need the disk do nothing until
// Retry is called. The owner must rebuild the view if the error matches ErrCorrupt.
func (q *Queue) Err() error {
	if q.readFailure == nil {
		return nil
	}
	return q.readFailure.err
}

// Head returns the lowest LSN that is live, ready or in flight.
func (q *Queue) Head() (segment.LSN, bool) {
	if q.live == 0 {
		return 0, false
	}
	return q.chunks[0].lowestLive(), true
}

// Horizon returns the LSN given to SetHorizon last.
func (q *Queue) Horizon() segment.LSN { return q.horizon }

// SetHorizon notes that entries up to h may be handed to a client: a recovery that
// is not clean brings them back as redelivered. The last call counts, be it lower: the
// log has its horizons in the order of the decisions.
func (q *Queue) SetHorizon(h segment.LSN) {
	if h != q.horizon {
		q.horizon = h
		q.dirty = true
	}
}

// Push appends a ready entry. A negative deadline is none. An LSN that is not above the last pushed one is
// ignored, which makes a replay idempotent; the position is 0 then.
func (q *Queue) Push(it Item) Position {
	lsn, size := it.LSN, it.Size
	if lsn <= q.last {
		return 0
	}
	c := q.open
	if c == nil || int(c.n) == len(c.page.entries) || lsn-c.base > math.MaxUint32 {
		c = q.makeRoom(lsn)
	}
	p, slot := c.page, int(c.n)
	p.entries[slot] = entry{delta: uint32(lsn - c.base), size: size}
	word, bit := slot>>6, uint64(1)<<(slot&63)
	p.live[word] |= bit
	p.ready[word] |= bit
	if it.Transient {
		setBit(&p.transient, p.live, slot)
		c.transient++
	}
	if it.Redelivered {
		setBit(&p.redelivered, p.live, slot)
	}
	if it.Deadline != 0 || p.optional != nil {
		q.setDeadline(c, slot, it.Deadline)
	}
	c.n++
	c.live++
	c.ready++
	c.liveBytes += int64(size)
	c.readyBytes += int64(size)
	c.last = lsn
	q.live++
	q.ready++
	q.liveBytes += int64(size)
	q.readyBytes += int64(size)
	q.last = lsn
	q.dirty = true
	if it.Wait != 0 {
		q.pushWait(c, slot, it.Wait)
	}
	return c.position(slot)
}

func (q *Queue) pushWait(c *chunk, slot int, w segment.Wait) {
	if q.live == 1 {
		q.makeWaits().latestDue = 0
	}
	q.setWait(c, slot, w)
	q.hold(c, slot)
}

// makeRoom returns an open chunk with a free slot that can hold lsn.
func (q *Queue) makeRoom(lsn segment.LSN) *chunk {
	c, slots := q.open, minSlots
	switch {
	case c == nil:
	case c.live == 0:
		// The queue ran empty: the page serves again under a new number, so
		// that a queue that keeps up never grows beyond its first page.
		q.restart(c, lsn)
		return c
	case lsn-c.base <= math.MaxUint32 && c.n < chunkSlots:
		c.page.grow(min(2*len(c.page.entries), chunkSlots))
		return c
	default:
		// A backlog will fill the next chunk too, a moving window will not.
		for slots < int(c.live) {
			slots *= 4
		}
	}
	c = new(chunk)
	*c = newChunk(q.next, lsn, newPage(slots))
	q.next++
	q.clock++
	c.touched = q.clock
	q.open = c
	q.chunks = append(q.chunks, c)
	q.resident = append(q.resident, c)
	if q.cursor == nil {
		q.cursor, q.cursorWord = c, 0
	}
	q.trim()
	return c
}

// restart turns the open chunk, all of whose entries are settled, into a new one.
func (q *Queue) restart(c *chunk, lsn segment.LSN) {
	p := c.page
	if c.generation != never {
		q.deleted = q.deleted.with(c.number)
		if c.generation > q.store.committed.Load() {
			p = newPage(len(p.entries)) // a checkpoint may be reading the entries
		}
	}
	p.redelivered, p.transient = nil, nil
	if p.optional != nil {
		p.optional.returns, p.optional.held, p.optional.bundles = nil, nil, nil // deadlines stay: every push writes its own
		clear(p.optional.waits[:min(int(c.n), len(p.optional.waits))])
		clear(p.optional.keys[:min(int(c.n), len(p.optional.keys))])
	}
	touched := c.touched
	*c = newChunk(q.next, lsn, p)
	c.touched = touched
	q.next++
	if q.cursor == c {
		q.cursorWord = 0
	}
}

// Next takes the lowest ready entry: it is in flight from now on.
func (q *Queue) Next() (e Entry, ok bool) {
	c, slot, ok := q.seek()
	if ok {
		q.take(&e, c, slot)
	}
	return e, ok
}

// take reads a ready entry, which is in flight from then on.
func (q *Queue) take(e *Entry, c *chunk, slot int) {
	q.read(e, c, slot)
	c.page.ready[slot>>6] &^= 1 << (slot & 63)
	c.ready--
	c.readyBytes -= int64(e.Size)
	q.ready--
	q.readyBytes -= int64(e.Size)
	if q.waits != nil {
		q.noteReady(c, slot, -1)
	}
}

// Peek returns the entry that Next would take, and leaves it ready.
func (q *Queue) Peek() (e Entry, ok bool) {
	c, slot, ok := q.seek()
	if ok {
		q.read(&e, c, slot)
	}
	return e, ok
}

// seek moves the cursor to the lowest ready entry and loads its chunk.
func (q *Queue) seek() (*chunk, int, bool) {
	if q.ready == 0 {
		return nil, 0, false
	}
	for {
		c := q.cursor
		if c.ready > 0 {
			if !c.loaded() && !q.load(c) {
				return nil, 0, false
			}
			ready := c.page.ready
			for w := int(q.cursorWord); w < len(ready); w++ {
				if ready[w] != 0 {
					q.cursorWord = uint16(w)
					return c, w<<6 + bits.TrailingZeros64(ready[w]), true
				}
			}
		}
		// Something is ready, and nothing is before the cursor: there is a next one.
		q.cursor, q.cursorWord = q.chunks[q.indexOf(c.number)+1], 0
	}
}

// read fills a zero Entry. It is not returned: copies of it are what Next would take
// most of its time for.
func (q *Queue) read(e *Entry, c *chunk, slot int) {
	p := c.page
	e.Position = c.position(slot)
	e.LSN = c.lsn(slot)
	e.Size = p.entries[slot].size
	e.Redelivered = e.LSN <= q.redeliveredTo && (q.gaps == nil || !contain(q.gaps.inRedelivered, e.LSN, e.LSN)) || testBit(p.redelivered, slot)
	e.Transient = testBit(p.transient, slot)
	if p.optional != nil {
		p.optional.read(e, slot)
		if e.Redelivered && q.neverDelivered(e.Wait) {
			e.Redelivered = testBit(p.redelivered, slot)
		}
	}
}

// Settle removes an entry, ready or in flight. It reports whether the entry was live. One that cannot be read from the
// disk is taken for live, and removed when it can.
func (q *Queue) Settle(p Position) bool {
	c, slot := q.locate(p)
	if c == nil {
		return q.postpone(p, false)
	}
	if !testBit(c.page.live, slot) {
		return false
	}
	w, bit := slot>>6, uint64(1)<<(slot&63)
	size := int64(c.page.entries[slot].size)
	if c.page.ready[w]&bit != 0 {
		c.page.ready[w] &^= bit
		c.ready--
		c.readyBytes -= size
		q.ready--
		q.readyBytes -= size
		if q.waits != nil {
			q.noteReady(c, slot, -1)
		}
	} else if c.page.optional != nil {
		q.unhold(c, slot)
	}
	if t := c.page.transient; t != nil && t[w]&bit != 0 {
		t[w] &^= bit
		c.transient--
	}
	if c.bundled > 0 {
		q.addBundled(c, -int(c.page.more(slot)))
	}
	c.page.live[w] &^= bit
	c.live--
	c.liveBytes -= size
	c.bitsDirty = true
	q.live--
	q.liveBytes -= size
	q.dirty = true
	if c.live == 0 && c != q.open {
		q.drop(c)
	}
	return true
}

// Requeue makes an entry in flight ready again, at its place and redelivered from
// now on. Any other position is ignored. One that cannot be read from the disk follows when it can.
func (q *Queue) Requeue(p Position) { q.requeue(p, true) }

// PutBack is Requeue for an entry that was not delivered: its redelivered flag stays as it was.
func (q *Queue) PutBack(p Position) { q.requeue(p, false) }

func (q *Queue) requeue(p Position, redelivered bool) {
	c, slot := q.locate(p)
	if c == nil {
		q.postpone(p, true)
		return
	}
	if !testBit(c.page.live, slot) || testBit(c.page.ready, slot) {
		return
	}
	q.unhold(c, slot)
	size := int64(c.page.entries[slot].size)
	c.page.ready[slot>>6] |= 1 << (slot & 63)
	if redelivered {
		setBit(&c.page.redelivered, c.page.live, slot)
	}
	c.ready++
	c.readyBytes += size
	c.bitsDirty = true
	q.ready++
	q.readyBytes += size
	q.dirty = true
	if q.waits != nil {
		q.noteReady(c, slot, 1)
	}
	if w := uint16(slot >> 6); q.cursor == nil || c.base < q.cursor.base || c == q.cursor && w < q.cursorWord {
		q.cursor, q.cursorWord = c, w
	}
	if deadlines := c.page.deadlines(); deadlines != nil {
		q.noteDeadline(c, slot, deadlines[slot])
	}
}

// CountReturn changes the count in Entry.Returns of an entry in flight and returns the new one, 0 for any other
// position. The caller decides what it counts; the count must not become 0. Checkpoints store the count.
func (q *Queue) CountReturn(p Position, change func(returns uint32) uint32) uint32 {
	c, slot := q.locate(p)
	if c == nil || !testBit(c.page.live, slot) || testBit(c.page.ready, slot) {
		return 0
	}
	c.bitsDirty = true
	q.dirty = true
	return c.page.countReturn(slot, change)
}

// Find returns the position of the live entry with the given LSN.
func (q *Queue) Find(lsn segment.LSN) (Position, bool) {
	i := q.firstReaching(lsn)
	if i == len(q.chunks) || q.chunks[i].base > lsn {
		return 0, false
	}
	c := q.chunks[i]
	if !q.touch(c) {
		return 0, false
	}
	slot := c.search(lsn)
	if c.lsn(slot) != lsn || !testBit(c.page.live, slot) {
		return 0, false
	}
	return c.position(slot), true
}

// locate returns the loaded chunk and the slot of a position, or nil.
func (q *Queue) locate(p Position) (*chunk, int) {
	number, slot := uint64(p)>>chunkShift, int(p&chunkMask)
	c := q.recent
	if c == nil || c.number != number {
		if lsn, moved := q.movedTo(p); moved {
			now, _ := q.Find(lsn)
			return q.locate(now)
		}
		i := q.indexOf(number)
		if i == len(q.chunks) || q.chunks[i].number != number {
			return nil, 0
		}
		c = q.chunks[i]
	}
	if slot >= int(c.n) || !q.touch(c) {
		return nil, 0
	}
	return c, slot
}

// touch loads a chunk if need be and counts it as used.
func (q *Queue) touch(c *chunk) bool {
	if q.recent != c {
		q.recent = c
		q.clock++
		c.touched = q.clock
	}
	return c.loaded() || q.load(c)
}

// Transient returns the number of live entries that a restart would remove. It visits every chunk.
func (q *Queue) Transient() (n int) {
	for _, c := range q.chunks {
		n += int(c.transient)
	}
	return n
}
