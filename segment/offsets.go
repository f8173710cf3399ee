package segment

import (
	"encoding/binary"
	"sync/atomic"
)

const offsetsChunk = 4096

// Offsets finds records of the segment that is being written: record number minus base to place, in
// O(1), by any number of readers while one writer appends.
//
// It is race-free for three reasons. A slot is written once, before the writer publishes the record's number with an
// atomic store of its own. A reader asks only for published numbers. Chunks never move, and the directory has its full
// size from the start.
type Offsets struct {
	chunks []atomic.Pointer[placeChunk]
	n      int // owned by the writer
}

type placeChunk struct {
	places [offsetsChunk]uint32
	flags  [offsetsChunk]EntryFlags
}

// NewOffsets makes a table for a segment of fileSize bytes.
func NewOffsets(fileSize int64) *Offsets {
	most := fileSize/RecordHeaderSize + 1
	return &Offsets{chunks: make([]atomic.Pointer[placeChunk], most/offsetsChunk+1)}
}

// Len is the number of places; for the writer only.
func (o *Offsets) Len() int { return o.n }

// AppendBatch adds the places of the records of a sealed batch, which is written at offset at.
func (o *Offsets) AppendBatch(b *Batch, at int64) {
	begins := BeginsBatch
	for _, built := range b.records {
		chunk, i := o.append(at + int64(built.start))
		if p := b.buf[built.start:]; begins != 0 || Record(p).Kind() != KindPublish { // most records have no flags
			chunk.flags[i], begins = begins|entryFlagsOf(p, o.n-1), 0
		}
	}
}

// AppendPlaces adds places as a scan has found them, in units of eight bytes; 0 = lost.
func (o *Offsets) AppendPlaces(places ...uint32) {
	for _, at := range places {
		o.append(int64(at) << 3)
	}
}

// At returns the place of the i-th record, which must have been published.
func (o *Offsets) At(i int) int64 {
	return int64(o.chunks[i/offsetsChunk].Load().places[i%offsetsChunk]) << 3
}

// append adds a place without flags, and returns where it is stored.
func (o *Offsets) append(offset int64) (*placeChunk, uint) {
	slot := &o.chunks[o.n/offsetsChunk]
	chunk := slot.Load()
	if chunk == nil {
		chunk = new(placeChunk)
		slot.Store(chunk)
	}
	i := uint(o.n) % offsetsChunk
	chunk.places[i] = uint32(offset >> 3)
	o.n++
	return chunk, i
}

// appendTable appends all places as a footer's table.
func (o *Offsets) appendTable(dst []byte) []byte {
	for i := range o.n {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(o.At(i)>>3))
	}
	return dst
}
