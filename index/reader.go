package index

import (
	"fmt"
	"math/bits"

	"github.com/millrace-mq/millrace/segment"
)

// Reader is a place in a queue from which its entries are read in their order. They stay as they are, so a queue has any number of
// readers. The zero value is before the first entry. It borrows the entries of one chunk: those of the queue itself where they are
// resident, else a copy that evicts no other chunk.
type Reader struct {
	next    segment.LSN // the first record that was not passed
	base    segment.LSN
	entries []entry  // of a chunk, those that were not passed
	of      *chunk   // whose entries they are; nil if they are a copy
	number  uint64   // of that chunk: numbering restarts when a chunk runs empty
	bundles []uint16 // beside entries, or nil
	inside  uint16   // how many messages of the next entry were passed
}

// ReadFrom returns a place before the first entry whose LSN is at least lsn.
func ReadFrom(lsn segment.LSN) Reader { return Reader{next: lsn} }

// ReadInside returns a place after the first messages of a bundle.
func ReadInside(lsn segment.LSN, messages int) Reader {
	return Reader{next: lsn, inside: uint16(messages)}
}

// Inside returns how many messages of the next record were passed.
func (r *Reader) Inside() int { return int(r.inside) }

// Next is the first record that was not passed.
func (r *Reader) Next() segment.LSN { return r.next }

// Read passes the next entry, be it settled or not, if its LSN is not above upTo. It fails when the disk does; see Err.
func (q *Queue) Read(r *Reader, upTo segment.LSN) (lsn segment.LSN, size uint32, ok bool) {
	lsn, size, messages := q.ReadMessages(r, upTo, true)
	return lsn, size, messages > 0
}

// ReadMessages is like Read, and returns how many messages it has passed. Unless whole is set, it passes only one message of a bundle, and
// returns their average size.
func (q *Queue) ReadMessages(r *Reader, upTo segment.LSN, whole bool) (lsn segment.LSN, size uint32, messages int) {
	if len(r.entries) == 0 || r.of != nil && r.of.number != r.number {
		if r.next > upTo || !q.fill(r) {
			return 0, 0, 0
		}
	}
	e := r.entries[0]
	lsn = r.base + segment.LSN(e.delta)
	if lsn > upTo {
		return 0, 0, 0
	}
	if messages = 1; r.bundles != nil {
		more := r.bundles[0]
		if whole {
			messages += int(more)
		} else if e.size /= uint32(more) + 1; r.inside < more {
			r.next, r.inside = lsn, r.inside+1
			return lsn, e.size, 1
		}
		r.bundles = r.bundles[1:]
	}
	r.entries, r.next, r.inside = r.entries[1:], lsn+1, 0
	return lsn, e.size, messages
}

// fill gives a reader the entries of the next chunk that has some for it.
func (q *Queue) fill(r *Reader) bool {
	c := q.open
	if c == nil || r.next < c.base { // else it is at the end, as most readers are
		i := q.firstReaching(r.next)
		if i == len(q.chunks) {
			return false
		}
		c = q.chunks[i]
	}
	if r.next > c.last || c.n == 0 {
		return false
	}
	loaded, err := q.aside(c)
	if err != nil {
		q.failed(err)
		return false
	}
	slot := loaded.search(r.next)
	*r = Reader{next: r.next, inside: r.inside, base: c.base, entries: loaded.page.entries[slot:c.n]}
	if bundles := loaded.page.bundles(); bundles != nil {
		r.bundles = bundles[slot:c.n]
	}
	if loaded == c {
		r.of, r.number = c, c.number
	}
	return true
}

// aside returns the chunk if it is loaded, else a copy that is. After a failed read nothing is read until Retry.
func (q *Queue) aside(c *chunk) (*chunk, error) {
	if c.loaded() {
		return c, nil
	}
	if q.readFailure != nil {
		return nil, q.readFailure.err
	}
	return q.copied(c)
}

// copied returns a copy of a chunk with its page.
func (q *Queue) copied(c *chunk) (*chunk, error) {
	copied := *c
	if c.page != nil {
		page := *c.page
		copied.page = &page
	}
	if err := q.store.loadPage(q.levelID(), &copied); err != nil {
		return nil, fmt.Errorf("%v chunk %d: %w", q.levelID(), c.number, err)
	}
	return &copied, nil
}

// Count returns how many entries, settled ones too, have LSNs between from and to, both included. Those of chunks that are gone
// do not count. A live bundle counts with all its messages.
func (q *Queue) Count(from, to segment.LSN) (n int, err error) {
	for i := q.firstReaching(from); i < len(q.chunks) && q.chunks[i].base <= to; i++ {
		c := q.chunks[i]
		if from <= c.base && c.last <= to {
			n += int(c.n) + int(c.bundled)
			continue
		}
		loaded, err := q.aside(c)
		if err != nil {
			return 0, err
		}
		end := int(c.n)
		if to < c.last {
			end = loaded.search(to + 1)
		}
		begin := loaded.search(from)
		n += end - begin + loaded.page.bundledIn(begin, end)
	}
	return n, nil
}

// Skip returns the LSN of the entry that has n others, settled ones too, between it and the record from, which counts with them.
// If there are fewer, it is the one after the last. Bundles count as in Count.
func (q *Queue) Skip(from segment.LSN, n uint64) (segment.LSN, error) {
	for i := q.firstReaching(from); i < len(q.chunks); i++ {
		c := q.chunks[i]
		if all := uint64(c.n) + uint64(c.bundled); from <= c.base && n >= all {
			n -= all
			continue
		}
		loaded, err := q.aside(c)
		if err != nil {
			return 0, err
		}
		begin := loaded.search(from)
		for ; c.bundled > 0 && begin < int(c.n); begin++ {
			messages := uint64(1 + loaded.page.bundledIn(begin, begin+1))
			if n < messages {
				return loaded.lsn(begin), nil
			}
			n -= messages
		}
		if left := uint64(int(c.n) - begin); n >= left {
			n -= left
			continue
		}
		return loaded.lsn(begin + int(n)), nil
	}
	return max(q.last+1, from), nil
}

// Prefix returns the last LSN of the fewest oldest live entries that have at least so many bytes together. ok is false unless others
// follow on them.
func (q *Queue) Prefix(bytes int64) (to segment.LSN, ok bool, err error) {
	if q.liveBytes < bytes {
		return 0, false, nil
	}
	for i, c := range q.chunks {
		if c.liveBytes < bytes || c.live == 0 {
			bytes -= c.liveBytes
			continue
		}
		loaded, err := q.aside(c)
		if err != nil {
			return 0, false, err
		}
		for w, rest := range loaded.page.live {
			for ; rest != 0; rest &= rest - 1 {
				slot := w<<6 + bits.TrailingZeros64(rest)
				if to != 0 {
					return to, true, nil
				}
				if bytes -= int64(loaded.page.entries[slot].size); bytes <= 0 {
					to = loaded.lsn(slot)
				}
			}
		}
		for _, later := range q.chunks[i+1:] {
			if later.live > 0 {
				return to, to != 0, nil
			}
		}
		return 0, false, nil
	}
	return 0, false, nil
}

// SizeUpTo returns the messages and the bytes of a queue's live entries up to a record. Bundles count as in Count.
func (q *Queue) SizeUpTo(to segment.LSN) (messages, bytes int64, err error) {
	for _, c := range q.chunks {
		if c.base > to {
			break
		}
		if c.live == 0 {
			continue
		}
		if c.last <= to && int(c.live) == int(c.n) {
			messages, bytes = messages+int64(c.n)+int64(c.bundled), bytes+c.liveBytes
			continue
		}
		loaded, err := q.aside(c)
		if err != nil {
			return 0, 0, err
		}
		for slot := 0; slot < int(c.n) && loaded.lsn(slot) <= to; slot++ {
			if loaded.page.live[slot>>6]>>(slot&63)&1 != 0 {
				messages, bytes = messages+1+int64(loaded.page.bundledIn(slot, slot+1)), bytes+int64(loaded.page.entries[slot].size)
			}
		}
	}
	return messages, bytes, nil
}
