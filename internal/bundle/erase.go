package bundle

import (
	"encoding/binary"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// An erased message of a bundle gives way to a sub-entry with the codec codecErased, which only counts offsets. It is filled with zeros to
// the length that the message had, so that the stream's size does not depend on whether a node has read the record before or after.

// IsErased reports whether an entry stands for erased messages.
func IsErased(entry []byte) bool { return IsSubEntry(entry) && codecOf(entry) == codecErased }

// HasErased reports whether some of the bundle's messages are erased.
func (b *Bundle) HasErased() bool { return b.format == formatErased }

// Affected returns the offsets of all messages that an erasure of some would remove: a compressed sub-entry can only go as a whole. Both
// lists ascend. It leaves out the messages that are erased already.
func (b *Bundle) Affected(offsets []uint64) (all []uint64) {
	b.eachPart(offsets, func(part []byte, first uint64, _ int, hit bool) {
		for i := 0; hit && i < Count(part); i++ {
			all = append(all, first+uint64(i))
		}
	})
	return all
}

// eachPart calls visit for each entry, or for each of its messages if it is an uncompressed sub-entry with one of the offsets. hit says
// that the part has one, and is not erased yet.
func (b *Bundle) eachPart(offsets []uint64, visit func(part []byte, first uint64, entry int, hit bool)) {
	next := b.First
	hits := func(part []byte) bool {
		i, _ := slices.BinarySearch(offsets, next)
		return i < len(offsets) && offsets[i] < next+uint64(Count(part)) && !IsErased(part)
	}
	rest := b.Body
	for i := range b.Entries {
		var entry []byte
		if entry, rest = CutEntry(rest); entry == nil {
			return
		}
		if hits(entry) && IsSubEntry(entry) && codecOf(entry) == codecNone {
			entry = entry[subEntryHead:]
		}
		for part, more := CutEntry(entry); part != nil; part, more = CutEntry(more) {
			visit(part, next, i, hits(part))
			next += uint64(Count(part))
		}
	}
}

// Erase returns a bundle without the messages that [Bundle.Affected] lists, and without their filter values. If there are none, it
// returns r itself.
func Erase(r segment.Record, offsets []uint64) (segment.Record, error) {
	b, err := Of(r)
	if err != nil || len(b.Affected(offsets)) == 0 {
		return r, err
	}
	var entries []Entry
	length, lastErased := 0, 0
	b.eachPart(offsets, func(part []byte, _ uint64, entry int, hit bool) {
		e := Entry{ID: b.LastID, Data: part, Filter: b.Filter(entry)}
		if hit {
			e.Data, e.Filter, lastErased = erasedEntry(Count(part), 0), nil, len(entries)
		}
		entries, length = append(entries, e), length+len(e.Data)
	})
	entries[lastErased].Data = erasedEntry(Count(entries[lastErased].Data), max(len(b.Body)-length, 0))
	var builder Builder
	var body []byte
	for i := range entries {
		builder.add(i, &entries[i], Count(entries[i].Data))
		body = append(body, entries[i].Data...)
	}
	builder.finish(formatErased, string(b.User), string(b.Reference), entries)
	return r.WithBody(builder.Description, body), nil
}

func erasedEntry(messages, padding int) []byte {
	entry := make([]byte, subEntryHead+padding)
	entry[0] = 0x80 | codecErased<<4
	binary.BigEndian.PutUint16(entry[1:], uint16(messages))
	binary.BigEndian.PutUint32(entry[subEntryHead-4:], uint32(padding))
	return entry
}
