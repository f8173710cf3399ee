package queue

import (
	"encoding/binary"
	"fmt"
	"math"
	"sort"

	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/segment"
)

// Removal lists the messages that a purge or a deletion removed, so that it can be undone. Settle records cannot tell that, because
// compaction drops them. A backlog without gaps takes a few bytes per 4,096 messages.
type Removal struct {
	Messages int
	// AsOf is a record: all messages up to it had entered the queue.
	AsOf segment.LSN
	// MinPriority is that of the queue's rules. It is not encoded, so the caller sets it before it calls Has.
	MinPriority byte

	restored                    segment.LSN // runs up to here span no other records; later runs span none that were routed to their lane
	maxPriority, normalPriority byte
	lanes                       map[byte]*removedLane // by level
}

type removedLane struct {
	reached segment.LSN
	runs    []segment.Range
}

// maxRemovalBytes bounds a record, and the time to make it with the state lock held: two million runs.
const maxRemovalBytes = 4 << 20

// Removal encodes all messages, for a deletion. applied is the last applied record. It returns nil if the messages are too scattered, or
// the index cannot be read. docs/spec/format.md has the layout.
func (q *Queue) Removal(applied segment.LSN) []byte {
	return q.removal(true, q.Ready()+q.Unsettled()+q.Waiting().Total(), EveryRecord, applied)
}

// PurgeRemoval is Removal for the messages up to a record that are ready after PreparePurge.
func (q *Queue) PurgeRemoval(upTo segment.LSN) []byte {
	return q.removal(false, q.Purgeable(upTo), upTo, 0)
}

func (q *Queue) removal(unsettled bool, n int, upTo, applied segment.LSN) (encoded []byte) {
	put := func(numbers ...uint64) {
		for _, n := range numbers {
			encoded = binary.AppendUvarint(encoded, n)
		}
	}
	put(uint64(n), uint64(max(applied, q.lanes.lastPushed())), uint64(q.restores.Last()), uint64(q.rules.MaxPriority), uint64(q.normalPriority()))
	for l := range q.lanes.each {
		put(uint64(l.Level()), uint64(l.reached))
		var last segment.LSN
		if !l.Runs(unsettled, q.restores.Last(), func(r segment.Range) bool {
			if r.To = min(r.To, upTo); r.From <= r.To {
				put(uint64(r.From-last), uint64(r.To-r.From))
				last = r.To
			}
			return len(encoded) < maxRemovalBytes
		}) {
			return nil
		}
		put(0)
	}
	return encoded
}

// RemovalOf encodes a list of records, in ascending order, of a queue without priorities. It returns nil if they are too scattered.
func RemovalOf(records []segment.LSN) []byte {
	newest := uint64(records[len(records)-1])
	encoded := uvarint.Append(nil, uint64(len(records)), newest, newest, 0, 0, 0, 0)
	for last := segment.LSN(0); len(records) > 0; {
		n := 1
		for n < len(records) && records[n] == records[0]+segment.LSN(n) {
			n++
		}
		if encoded = uvarint.Append(encoded, uint64(records[0]-last), uint64(n-1)); len(encoded) >= maxRemovalBytes {
			return nil
		}
		last, records = records[n-1], records[n:]
	}
	return uvarint.Append(encoded, 0)
}

// DecodeRemoval reads what [Queue.Removal] has encoded.
func DecodeRemoval(p []byte) (*Removal, error) {
	d := uvarint.Reader{Rest: p}
	next := func(limit segment.LSN) segment.LSN { return segment.LSN(d.Number(uint64(limit))) }
	r := &Removal{
		Messages: int(next(math.MaxInt)), AsOf: next(math.MaxInt64), restored: next(math.MaxInt64),
		maxPriority: byte(next(math.MaxUint8)), normalPriority: byte(next(math.MaxUint8)), lanes: make(map[byte]*removedLane),
	}
	for len(d.Rest) > 0 {
		level, l := byte(next(math.MaxUint8)), &removedLane{reached: next(math.MaxInt64)}
		var last segment.LSN
		for gap := next(r.AsOf); gap > 0; gap = next(r.AsOf - last) {
			from := last + gap
			last = from + next(r.AsOf-from)
			l.runs = append(l.runs, segment.Range{From: from, To: last})
		}
		r.lanes[level] = l
	}
	if d.Failed() {
		return nil, fmt.Errorf("list of removed messages: %w", segment.ErrCorrupt)
	}
	return r, nil
}

// First returns the oldest message, or the record after AsOf if there are none.
func (r *Removal) First() segment.LSN {
	first := r.AsOf + 1
	for _, l := range r.lanes {
		if len(l.runs) > 0 {
			first = min(first, l.runs[0].From)
		}
	}
	return first
}

// Last returns the newest message, or 0 if there are none.
func (r *Removal) Last() (last segment.LSN) {
	for _, l := range r.lanes {
		if len(l.runs) > 0 {
			last = max(last, l.runs[len(l.runs)-1].To)
		}
	}
	return last
}

// Runs yields ranges that cover the messages, in no order.
func (r *Removal) Runs(yield func(segment.Range) bool) {
	for _, l := range r.lanes {
		for _, run := range l.runs {
			if !yield(run) {
				return
			}
		}
	}
}

// ExactTo returns the record up to which the runs span no other records. Later messages name the queue in their own records.
func (r *Removal) ExactTo() segment.LSN { return r.restored }

// Has reports whether a message is among them, and whether it may have been delivered. routed says that its record names the queue.
func (r *Removal) Has(m *segment.Restored, routed bool) (has, delivered bool) {
	message := messageOf(m)
	l := r.lanes[levelOf(&message, r.MinPriority, r.maxPriority, r.normalPriority)]
	if l == nil || !routed && m.LSN > r.restored {
		return false, false
	}
	i := sort.Search(len(l.runs), func(i int) bool { return l.runs[i].To >= m.LSN })
	return i < len(l.runs) && l.runs[i].From <= m.LSN, m.LSN <= l.reached
}
