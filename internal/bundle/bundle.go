package bundle

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/segment"
)

const (
	format       = 1
	formatErased = 2 // some entries stand for erased messages
	// MaxBytes is the size at which entries are split into bundles. Only a single entry makes a larger one.
	MaxBytes    = 64 << 10
	maxMessages = math.MaxUint16
	maxValues   = math.MaxUint8
)

// Bundle is a view of a bundle. It borrows from its record.
type Bundle struct {
	Stream            segment.QueueID
	First             uint64 // the offset of the first message
	Messages, Entries int
	User              []byte
	// Reference names the publisher, or is empty. LastID is then the publishing id of the last entry.
	Reference []byte
	LastID    uint64
	Body      []byte

	format  uint64
	choices []byte // for each entry the number of its filter value, from 1; empty if no entry has one
	values  []byte // the distinct filter values, each with its length
}

// Of returns the bundle in a record. Errors match [segment.ErrCorrupt].
func Of(r segment.Record) (Bundle, error) {
	p, err := r.Publish()
	if err != nil {
		return Bundle{}, err
	}
	d := uvarint.Reader{Rest: p.Bundle()}
	b := Bundle{
		format: d.Number(formatErased), Messages: int(d.Number(maxMessages)), Entries: int(d.Number(maxMessages)), User: d.Bytes(), Reference: d.Bytes(),
		LastID: d.Number(math.MaxUint64), choices: d.Bytes(), Body: p.Body,
	}
	b.values = d.Rest
	b.Stream, b.First = p.StreamOffsets().First()
	if d.Failed() || b.format < format || b.Entries == 0 || b.Messages < b.Entries || len(b.choices) != 0 && len(b.choices) != b.Entries {
		return Bundle{}, fmt.Errorf("record %d: bad description of a bundle: %w", r.LSN(), segment.ErrCorrupt)
	}
	return b, nil
}

// More returns how many messages a record holds besides its first. That is 0 for all but bundles.
func More(r segment.Record) uint16 {
	if !r.IsBundle() {
		return 0
	}
	b, _ := Of(r) // reading the messages reports a fault
	return uint16(max(b.Messages, 1) - 1)
}

// Filter returns the filter value of an entry, or nil.
func (b *Bundle) Filter(entry int) (value []byte) {
	if entry < len(b.choices) {
		d := uvarint.Reader{Rest: b.values}
		for range b.choices[entry] {
			value = d.Bytes()
		}
	}
	return value
}

// HasAny reports whether an entry has one of the wanted filter values, or none at all if unfiltered is set.
func (b *Bundle) HasAny(wanted []string, unfiltered bool) bool {
	for d := (uvarint.Reader{Rest: b.values}); len(d.Rest) > 0; {
		if slices.Contains(wanted, string(d.Bytes())) {
			return true
		}
	}
	return unfiltered && (len(b.choices) == 0 || slices.Contains(b.choices, 0))
}

// UnfilteredMayContain reports whether an entry without a filter value may contain a text. A compressed one always may.
func (b *Bundle) UnfilteredMayContain(text []byte) bool {
	if len(b.choices) > 0 && !slices.Contains(b.choices, 0) {
		return false
	}
	rest := b.Body
	for i := range b.Entries {
		var entry []byte
		if entry, rest = CutEntry(rest); entry == nil {
			return true
		}
		unfiltered := (len(b.choices) == 0 || b.choices[i] == 0) && !IsErased(entry)
		if unfiltered && (IsSubEntry(entry) && codecOf(entry) != codecNone || bytes.Contains(entry, text)) {
			return true
		}
	}
	return false
}

// Builder makes the descriptions of bundles. The zero value is ready to use.
type Builder struct {
	// Description and Messages are those of the last bundle.
	Description []byte
	Messages    int

	choices []byte
	values  [][]byte
}

// Describe takes as many of the entries as fit in one bundle, at least one. It returns their number and their size.
func (b *Builder) Describe(user, reference string, entries []Entry) (n, size int) {
	b.Messages, b.choices, b.values = 0, b.choices[:0], b.values[:0]
	for ; n < len(entries); n++ {
		e := &entries[n]
		count := Count(e.Data)
		if n > 0 && (size+len(e.Data) > MaxBytes || b.Messages+count > maxMessages || len(b.values) == maxValues) {
			break
		}
		size += len(e.Data)
		b.add(n, e, count)
	}
	b.finish(format, user, reference, entries[:n])
	return n, size
}

// add counts the i-th entry of a bundle, which has some messages.
func (b *Builder) add(i int, e *Entry, messages int) {
	if b.Messages += messages; len(e.Filter) > 0 {
		b.choices = append(append(b.choices, make([]byte, i-len(b.choices))...), b.choose(e.Filter))
	}
}

// finish sets the Description of the entries that were added.
func (b *Builder) finish(format byte, user, reference string, entries []Entry) {
	n := len(entries)
	if len(b.choices) > 0 {
		b.choices = append(b.choices, make([]byte, n-len(b.choices))...)
	}
	d := binary.AppendUvarint(append(b.Description[:0], format), uint64(b.Messages))
	d = uvarint.AppendBytes(uvarint.AppendBytes(binary.AppendUvarint(d, uint64(n)), user), reference)
	d = uvarint.AppendBytes(binary.AppendUvarint(d, entries[n-1].ID), b.choices)
	for _, value := range b.values {
		d = uvarint.AppendBytes(d, value)
	}
	clear(b.values)
	b.Description = d
}

// choose returns the number of a filter value, which it adds if necessary.
func (b *Builder) choose(value []byte) byte {
	for i, known := range b.values {
		if bytes.Equal(known, value) {
			return byte(i + 1)
		}
	}
	b.values = append(b.values, value)
	return byte(len(b.values))
}
