package segment

import "encoding/binary"

// EntryFlags describe a record in the footer of its segment, so that compaction can skip dead records without reading them. They are the
// top bits of the record's position. A footer has the same size with or without them, so a leader's batches always fit a follower's segment.
type EntryFlags uint8

const (
	// BeginsBatch marks the first record of a batch.
	BeginsBatch EntryFlags = 1 << iota
	// Local marks a record that matters only while the messages around it are kept: a settle that removes only messages of its own
	// segment, a consumer, or a list of publishers.
	Local
	// Lasting marks a record that may matter without them: other settles, restores, starts, topology, moved copies and unknown kinds.
	Lasting
)

const (
	entryFlagsShift = 29
	maxFlaggedEnd   = 8 << entryFlagsShift // the largest segment whose positions leave room for the flags
)

// entryFlagsOf returns the flags of the sealed record that p begins with, except BeginsBatch. before is the number of records before it
// in its segment.
func entryFlagsOf(p []byte, before int) EntryFlags {
	switch Record(p).Kind() {
	case KindPublish:
		if Record(p).Flags()&FlagMoved == 0 || !isMovedCopy(p[:binary.LittleEndian.Uint32(p[recordLength:])]) {
			return 0
		}
	case KindHorizon, KindTopologySnapshot, KindRouteSet, KindMembers:
		return 0
	case KindConsumer, KindPublishers:
		return Local
	case KindSettle:
		if r := Record(p[:binary.LittleEndian.Uint32(p[recordLength:])]); removesOnlyFrom(r, r.LSN()-LSN(before)) {
			return Local
		}
	}
	return Lasting
}

// isMovedCopy reports whether a move has made a publish. An undo must know that the original has come back that way.
func isMovedCopy(r Record) bool {
	if r.Flags()&FlagMoved == 0 {
		return false
	}
	p, _ := r.Publish() // a malformed one has no link
	link, _ := p.Link()
	return link.Original != 0 && link.Kind != LinkShovel && !link.InBundle
}

func removesOnlyFrom(r Record, base LSN) bool {
	settle, err := r.Settle()
	if err != nil || !settle.Reason.Removes() || settle.Mark == RemovedUndo.Mark() { // the audit trail lists the latter
		return false
	}
	for span := range settle.Ranges() {
		if span.From < base || span.To > r.LSN() {
			return false
		}
	}
	return true
}

// HasFlags reports whether the footer has [EntryFlags]. One that was made from a scan, or by an earlier version, has none.
func (f *Footer) HasFlags() bool { return f.flagBits != 0 }

// Flags returns the flags of record number First+i; i must be below Count.
func (f *Footer) Flags(i int) EntryFlags {
	return EntryFlags(binary.LittleEndian.Uint32(f.table[4*i:]) & f.flagBits >> entryFlagsShift)
}

// AppendFlaggedFooter is AppendFooter with [EntryFlags]. All records must have come through [Offsets.AppendBatch].
func AppendFlaggedFooter(dst []byte, s Summary, offsets *Offsets, sets []uint32, at int64) []byte {
	if s.End > maxFlaggedEnd {
		return AppendFooter(dst, s, offsets, sets, at)
	}
	return appendFooter(dst, s, footerFlagged, sets, at, func(dst []byte) []byte {
		for i := range offsets.n {
			chunk, slot := offsets.chunks[i/offsetsChunk].Load(), i%offsetsChunk
			dst = binary.LittleEndian.AppendUint32(dst, chunk.places[slot]|uint32(chunk.flags[slot])<<entryFlagsShift)
		}
		return dst
	})
}
