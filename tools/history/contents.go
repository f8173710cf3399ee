package history

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Contents tracks the messages in each queue at a point in the log. Create it with NewContents. It is not safe for concurrent use.
//
// It is only as exact as the log: see [Held.Unknown].
type Contents struct {
	// InLog reports whether the log still has any record of a range; nil means that the log is complete. A restored message whose record is
	// gone has left its queue, even if its settle record is gone too.
	InLog  func(segment.Range) bool
	queues map[segment.QueueID]*Held
	last   *Held // the last record's queue, which the next record usually names too
	sizes  sizes
}

// Held tracks the messages in one queue, and counts its traffic in the records applied so far.
type Held struct {
	ID segment.QueueID
	// Published counts the messages that entered the queue. Left counts those that left it for the first few reasons: see [Held.AllLeft].
	Published uint64
	Left      [segment.SettleTransfer + 1]uint64
	// Horizon is the highest LSN that may have been delivered.
	Horizon segment.LSN

	left       [segment.SettleErase + 1]uint64
	lsns       roaring64.Bitmap
	bundles    []heldBundle // ascending
	sizes      *sizes
	restored   segment.LSN      // the newest message that was restored
	restoredAt segment.LSN      // the record of the last restore
	lately     roaring64.Bitmap // the messages that were restored since the broker's last start
	latelyFrom segment.LSN      // the first record of those restores
	until      segment.LSN      // Hold supplies the messages up to here, so Apply does not add them: see Restore
}

// NewContents returns empty contents.
func NewContents() *Contents {
	return &Contents{queues: make(map[segment.QueueID]*Held), sizes: sizes{chunks: make(map[uint64]*chunk)}}
}

// Apply applies the next record, with the queues of a publish. The topology must have applied it first. An error means that the record is
// malformed and had no effect.
func (c *Contents) Apply(r segment.Record, queues []segment.QueueID, t *Topology) error {
	for _, q := range t.Deleted() { // a snapshot's deletions appear with the record after it
		c.forget(q.ID)
	}
	if t.snapshotEnded {
		for id := range c.queues {
			if !t.has(id) {
				c.forget(id)
			}
		}
	}
	switch r.Kind() {
	case segment.KindPublish, segment.KindErased: // erased entries count until they are settled, or for as long as a stream has them
		return c.publish(r, queues)
	case segment.KindSettle:
		s, err := r.Settle()
		if err != nil {
			return err
		}
		if h := c.find(s.Queue); h != nil {
			h.settle(&s)
		}
	case segment.KindRestore:
		return c.applyRestore(r)
	case segment.KindHorizon:
		at, err := r.Horizon()
		if err != nil {
			return err
		}
		c.held(at.Queue).Horizon = at.LSN
	default:
		if t.Started().LSN == r.LSN() {
			c.restart(t)
		}
	}
	return nil
}

func (c *Contents) publish(r segment.Record, queues []segment.QueueID) error {
	if len(queues) == 0 {
		return nil
	}
	transient := r.Flags()&segment.FlagTransient != 0
	if !transient && r.Kind() == segment.KindPublish {
		p, err := r.Publish()
		if err != nil {
			return err
		}
		header, err := amqp.ParseHeader(p.Header)
		if err != nil {
			return err
		}
		transient = header.DeliveryMode != amqp.Persistent
	}
	lsn, more := r.LSN(), bundle.More(r)
	if c.sizes.full() {
		live := c.union()
		c.sizes.sweep(live)
	}
	c.sizes.put(lsn, uint32(len(r)), transient)
	for _, id := range queues {
		h := c.held(id)
		c.SetBundled(id, lsn, more)
		if h.Published += 1 + uint64(more); lsn > h.until {
			h.lsns.Add(uint64(lsn))
		}
	}
	return nil
}

// applyRestore adds older messages to a queue. If a record's length is no longer known, it uses the size of the body.
func (c *Contents) applyRestore(r segment.Record) error {
	restore, err := r.Restore()
	for m := range restore.Messages.All {
		if c.inLog(m.LSN) {
			size, _ := c.sizes.of(m.LSN)
			c.Hold(restore.Queue, m.LSN, int(max(size, m.Size)), m.Transient)
			c.SetBundled(restore.Queue, m.LSN, m.More)
			h := c.held(restore.Queue)
			h.Published, h.restored, h.restoredAt = h.Published+1+uint64(m.More), max(h.restored, m.LSN), r.LSN()
			h.lately.Add(uint64(m.LSN))
			h.latelyFrom = cmp.Or(h.latelyFrom, r.LSN())
		}
	}
	return err
}

func (c *Contents) inLog(lsn segment.LSN) bool {
	return c.InLog == nil || c.InLog(segment.Range{From: lsn, To: lsn})
}

// Restore initializes a queue from saved state, before later records are applied. until is the last message that had entered the queue, and
// horizon is as in Held. The caller then calls Hold for each message.
func (c *Contents) Restore(id segment.QueueID, until, horizon segment.LSN) {
	h := c.held(id)
	h.until, h.Horizon = max(h.until, until), max(h.Horizon, horizon)
}

// Hold adds a message to a queue that was restored, with the length of its record.
func (c *Contents) Hold(id segment.QueueID, lsn segment.LSN, size int, isTransient bool) {
	c.sizes.put(lsn, uint32(size), isTransient)
	c.held(id).lsns.Add(uint64(lsn))
}

// KeepIndexed removes the messages that an index lacks, although they had entered the queue by its mark.
func (h *Held) KeepIndexed(indexed *Held, mark segment.LSN) {
	gone := roaring64.AndNot(&h.lsns, &indexed.lsns)
	gone.RemoveRange(uint64(mark)+1, math.MaxUint64)
	if h.restoredAt > mark {
		gone.RemoveRange(0, uint64(h.restored)+1)
	}
	h.lsns.AndNot(gone)
}

func (h *Held) settle(s *segment.Settle) {
	if !s.Reason.Removes() {
		return
	}
	left := uint64(0)
	for at := range s.Ranges() {
		if len(h.bundles) > 0 {
			left += h.dropBundles(at)
		}
		if at.From == at.To {
			if h.lsns.CheckedRemove(uint64(at.From)) {
				left++
			}
			continue
		}
		left += h.between(at.From, at.To)
		h.lsns.RemoveRange(uint64(at.From), uint64(at.To)+1)
	}
	if int(s.Reason) < len(h.left) && s.Cause() != segment.RemovedToCold {
		h.left[s.Reason] += left
		copy(h.Left[:], h.left[:])
	}
}

// AllLeft returns how many messages left the queue, indexed by settle reason.
func (h *Held) AllLeft() []uint64 { return h.left[:] }

// between counts the entries from one record to another.
func (h *Held) between(from, to segment.LSN) uint64 {
	n := h.lsns.Rank(uint64(to))
	if from > 0 {
		n -= h.lsns.Rank(uint64(from) - 1)
	}
	return n
}

// restart drops transient messages. Transient queues are deleted by records of their own.
func (c *Contents) restart(t *Topology) {
	for id, lsn := range c.Fleeting(t) {
		c.queues[id].lsns.Remove(uint64(lsn))
	}
	for _, h := range c.queues {
		h.lately.Clear()
		h.latelyFrom = 0
	}
}

// Fleeting yields the transient messages that a restart drops, with their queues.
func (c *Contents) Fleeting(t *Topology) iter.Seq2[segment.QueueID, segment.LSN] {
	return func(yield func(segment.QueueID, segment.LSN) bool) {
		for id, h := range c.queues {
			if q := t.Queue(id); q != nil && q.survives() {
				continue
			}
			for lsn := range h.LSNs() {
				if h.IsTransient(lsn) && !t.KeepsTransient(id, lsn) && !yield(id, lsn) {
					return
				}
			}
		}
	}
}

func (c *Contents) forget(id segment.QueueID) {
	delete(c.queues, id)
	c.last = nil
}

func (c *Contents) find(id segment.QueueID) *Held {
	if c.last == nil || c.last.ID != id {
		if h := c.queues[id]; h != nil {
			c.last = h
		} else {
			return nil
		}
	}
	return c.last
}

func (c *Contents) held(id segment.QueueID) *Held {
	if h := c.find(id); h != nil {
		return h
	}
	h := &Held{ID: id, sizes: &c.sizes}
	c.queues[id], c.last = h, h
	return h
}

// Queue returns a queue's contents, which are empty if the queue is unknown or deleted. The next Apply may change the result.
func (c *Contents) Queue(id segment.QueueID) *Held {
	if h := c.queues[id]; h != nil {
		return h
	}
	return &Held{ID: id, sizes: &c.sizes}
}

// Queues yields the contents of all queues, including empty ones, ordered by id.
func (c *Contents) Queues() iter.Seq[*Held] {
	return func(yield func(*Held) bool) {
		for _, h := range c.sorted() {
			if !yield(h) {
				return
			}
		}
	}
}

func (c *Contents) sorted() []*Held {
	return slices.SortedFunc(maps.Values(c.queues), func(a, b *Held) int { return cmp.Compare(a.ID, b.ID) })
}

// Count returns the number of messages in the queue.
func (h *Held) Count() uint64 { return h.lsns.GetCardinality() + h.bundled(h.bundles) }

// Delivered returns how many of the messages may have been delivered.
func (h *Held) Delivered() uint64 { return h.lsns.Rank(uint64(h.Horizon)) }

// Ends returns the oldest and the newest message, or zeros if the queue is empty.
func (h *Held) Ends() (oldest, newest segment.LSN) {
	if h.lsns.IsEmpty() {
		return 0, 0
	}
	return segment.LSN(h.lsns.Minimum()), segment.LSN(h.lsns.Maximum())
}

// Contains reports whether the queue holds the message.
func (h *Held) Contains(lsn segment.LSN) bool { return h.lsns.Contains(uint64(lsn)) }

// LSNs yields the queue's messages in publish order. Changes during the iteration do not affect it.
func (h *Held) LSNs() iter.Seq[segment.LSN] { return each(h.lsns.Clone()) }

func each(b *roaring64.Bitmap) iter.Seq[segment.LSN] {
	return func(yield func(segment.LSN) bool) {
		var some [256]uint64
		many := b.ManyIterator()
		for n := many.NextMany(some[:]); n > 0; n = many.NextMany(some[:]) {
			for _, lsn := range some[:n] {
				if !yield(segment.LSN(lsn)) {
					return
				}
			}
		}
	}
}

// Bytes returns the total length of the queue's records, including headers and bodies.
func (h *Held) Bytes() uint64 {
	total := uint64(0)
	for lsn := range each(&h.lsns) {
		size, _ := h.sizes.of(lsn)
		total += uint64(size)
	}
	return total
}

// IsTransient reports whether a message that the queue holds is transient.
func (h *Held) IsTransient(lsn segment.LSN) bool {
	_, transient := h.sizes.of(lsn)
	return transient
}

// Transient returns the number of transient messages.
func (h *Held) Transient() uint64 {
	total := uint64(0)
	for lsn := range each(&h.lsns) {
		if _, transient := h.sizes.of(lsn); transient {
			total++
		}
	}
	return total
}
