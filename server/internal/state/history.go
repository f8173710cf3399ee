package state

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/segment"
)

// History says which records the log must keep although no queue needs them. It follows from the records alone, so all nodes agree on
// it. No node removes a record that it covers, and a restore names no other.
type History struct {
	// Floor is the record from which on everything is kept. It is 0 until the first floor is logged.
	Floor segment.LSN
	// Holds cover the messages that records at or above the floor have removed from queues, so that an undo finds them however old they
	// are. They are ascending and disjoint.
	Holds []Hold
	// Pins keep single records for longer. They do not keep a file from being compacted, so the methods of History ignore them.
	Pins pins.Set
	// Bound overrules the other fields.
	Bound Bound
	// Erasures has the records of the erasures that some member has yet to finish, in ascending order. The slice is immutable.
	Erasures []segment.LSN
	// SettledFrom is the record from which on every settlement is logged, even that of a message which does not outlast a restart. It is 0
	// after the start of a release that did not log those. Only the log tools depend on it.
	SettledFrom segment.LSN
}

// Bound limits the age of the history. The zero value is no limit.
type Bound struct {
	MaxAge int64 // ms
	// Expired is the first record of the oldest file within that age. Earlier files may keep only queued and pinned messages.
	Expired segment.LSN
}

// Hold is a range of the log that is kept until the floor has passed a record.
type Hold struct {
	segment.Range
	By segment.LSN // the last record that removed messages of the range
}

// Floor is the leader's decision to give history up.
type Floor struct {
	Record   segment.LSN     // the new floor
	Released []segment.Range // holds end here early; ascending and disjoint
	Pins     *pins.Change    // or nil
	Bound    *Bound          // or nil, if it stays
	// AsOf, unless 0, makes the decision void if a later record holds any of Released. It is not logged.
	AsOf segment.LSN

	settledFrom segment.LSN // or 0, if it stays
}

// maxHolds bounds the size of a History, which every topology snapshot repeats.
const maxHolds = 64

// Covers reports whether any record of a range must be kept.
func (h *History) Covers(r segment.Range) bool {
	return r.To >= h.Floor || slices.ContainsFunc(h.Holds, func(hold Hold) bool { return hold.From <= r.To && r.From <= hold.To })
}

// CoversAll reports whether all records of a range must be kept.
func (h *History) CoversAll(r segment.Range) bool {
	next := r.From
	for _, hold := range h.Holds {
		if hold.From <= next {
			next = max(next, hold.To+1)
		}
	}
	return next > r.To || next >= h.Floor
}

// Raise applies a decision.
func (h *History) Raise(f Floor) {
	h.Floor, h.SettledFrom = max(h.Floor, f.Record), max(h.SettledFrom, f.settledFrom)
	h.Holds = slices.DeleteFunc(h.Holds, func(hold Hold) bool { return hold.By < h.Floor })
	for _, r := range f.Released {
		h.cut(r)
	}
	if f.Pins != nil {
		h.Pins.Apply(f.Pins)
	}
	if f.Bound != nil {
		if h.Bound = *f.Bound; h.Bound.Expired > 1 {
			h.cut(segment.Range{From: 1, To: h.Bound.Expired - 1})
		}
	}
	h.Pins.Expire(h.Floor, f.Released)
}

func (h *History) clone() History {
	c := *h
	c.Holds = slices.Clone(h.Holds)
	return c
}

func (h *History) isZero() bool {
	return h.Floor == 0 && len(h.Holds) == 0 && h.Pins.IsZero() && h.Bound == Bound{} && len(h.Erasures) == 0 && h.SettledFrom == 0
}

// holdRemoved holds removed messages, except in expired files. Removals that go on could otherwise keep those for ever.
func (h *History) holdRemoved(span segment.Range, by segment.LSN) {
	if span.From = max(span.From, h.Bound.Expired); span.From <= span.To {
		h.hold(Hold{Range: span, By: by})
	}
}

// cut removes a range from the holds, and returns the index at which a hold of that range belongs.
func (h *History) cut(r segment.Range) int {
	first := len(h.Holds)
	for first > 0 && h.Holds[first-1].To >= r.From { // most removals are of recent messages
		first--
	}
	end := first
	for end < len(h.Holds) && h.Holds[end].From <= r.To {
		end++
	}
	if first == end {
		return first
	}
	at, rest := first, make([]Hold, 0, 2)
	if before := h.Holds[first]; before.From < r.From {
		before.To = r.From - 1
		at, rest = at+1, append(rest, before)
	}
	if after := h.Holds[end-1]; after.To > r.To {
		after.From = r.To + 1
		rest = append(rest, after)
	}
	h.Holds = slices.Replace(h.Holds, first, end, rest...)
	return at
}

// hold adds a hold that is newer than all others. If there are too many, it merges the neighbours that together are shortest. The
// merged hold keeps some records that need not be kept, and some for longer.
func (h *History) hold(added Hold) {
	at := h.cut(added.Range)
	h.Holds = slices.Insert(h.Holds, at, added)
	for len(h.Holds) > maxHolds {
		best, shortest := 0, ^segment.LSN(0)
		for i := range len(h.Holds) - 1 {
			if length := h.Holds[i+1].To - h.Holds[i].From; length < shortest {
				best, shortest = i, length
			}
		}
		merged, next := &h.Holds[best], h.Holds[best+1]
		merged.To, merged.By = next.To, max(merged.By, next.By)
		h.Holds = slices.Delete(h.Holds, best+1, best+2)
	}
}

// appendTo appends the payload of a topology record. docs/spec/format.md has the layout.
func (f *Floor) appendTo(dst []byte) []byte {
	var released []byte
	for _, r := range f.Released {
		released = appendRange(released, r)
	}
	if f.Bound != nil {
		dst = amqp.AppendInt64Field(amqp.AppendInt64Field(dst, "expired", int64(f.Bound.Expired)), "max_age", f.Bound.MaxAge)
	}
	dst = amqp.AppendTextField(dst, "op", schema.RaiseFloor)
	if f.Pins != nil {
		dst = amqp.AppendTextField(dst, pins.Field, f.Pins.Encode())
	}
	dst = amqp.AppendInt64Field(dst, "record", int64(f.Record))
	if released != nil {
		dst = amqp.AppendTextField(dst, "released", string(released))
	}
	if f.settledFrom != 0 {
		dst = amqp.AppendInt64Field(dst, schema.SettledFrom, int64(f.settledFrom))
	}
	return dst
}

// appendTo appends an entry of a topology snapshot, which replaces the whole History.
func (h *History) appendTo(dst []byte) []byte {
	var holds []byte
	for _, hold := range h.Holds {
		holds = binary.AppendUvarint(appendRange(holds, hold.Range), uint64(hold.By))
	}
	if len(h.Erasures) > 0 {
		var records []byte
		for _, record := range h.Erasures {
			records = appendRange(records, segment.Range{From: record, To: record})
		}
		dst = amqp.AppendTextField(dst, "erasures", string(records))
	}
	dst = amqp.AppendTextField(dst, "holds", string(holds))
	floor := Floor{Record: h.Floor, settledFrom: h.SettledFrom}
	if h.Bound != (Bound{}) {
		floor.Bound = &h.Bound
	}
	if !h.Pins.IsZero() {
		floor.Pins = &pins.Change{Set: h.Pins}
	}
	return floor.appendTo(dst)
}

func appendRange(dst []byte, r segment.Range) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, uint64(r.From)), uint64(r.To-r.From))
}

// apply applies what either appendTo method has encoded. After an error nothing has changed.
func (h *History) apply(t amqp.Table) error {
	f := &schema.Fields{Table: t}
	floor, whole := Floor{Record: segment.LSN(f.Int("record"))}, f.Has("holds")
	floor.settledFrom = segment.LSN(f.OptionalInt(schema.SettledFrom))
	holds, holdsSound := decodeHolds(schema.Optional[string](f, "holds"), true)
	released, releasedSound := decodeHolds(schema.Optional[string](f, "released"), false)
	erasures, erasuresSound := decodeHolds(schema.Optional[string](f, "erasures"), false)
	if f.Has("max_age") {
		floor.Bound = &Bound{MaxAge: max(f.Int("max_age"), 0), Expired: segment.LSN(max(f.Int("expired"), 0))}
	}
	if encoded := schema.Optional[string](f, pins.Field); f.Err == nil {
		floor.Pins, f.Err = pins.Decode(encoded)
	}
	if f.Err == nil && (!holdsSound || !releasedSound || !erasuresSound || floor.Record > math.MaxInt64) {
		f.Err = segment.ErrCorrupt
	}
	if f.Err != nil {
		return fmt.Errorf("history floor: %w", f.Err)
	}
	if whole {
		*h = History{Holds: holds}
		for _, e := range erasures {
			h.Erasures = append(h.Erasures, e.From)
		}
	}
	for _, r := range released {
		floor.Released = append(floor.Released, r.Range)
	}
	h.Raise(floor)
	return nil
}

// decodeHolds decodes ascending, disjoint ranges, each followed by a record if withBy is set.
func decodeHolds(encoded string, withBy bool) (holds []Hold, sound bool) {
	d := uvarint.Reader{Rest: []byte(encoded)}
	next := func() segment.LSN { return segment.LSN(d.Number(math.MaxInt64)) }
	for last := segment.LSN(0); len(d.Rest) > 0; {
		var hold Hold
		hold.From = next()
		if hold.To = hold.From + next(); withBy {
			hold.By = next()
		}
		if hold.From <= last || hold.To > math.MaxInt64 {
			d.Fail()
		}
		holds, last = append(holds, hold), hold.To
	}
	return holds, !d.Failed()
}
