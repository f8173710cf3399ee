package segment

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/segment/crc"
)

// A publish to streams states the offset that it has in each of them, so that the loss of other records cannot change it. The offsets
// stand before the rest of the route: the byte routeOffsets, their length in bytes as a uvarint, and for each stream its id as a uvarint
// and the offset as a u64. The offset has a fixed size because it is filled in last, when the record's place in the log is certain.
const (
	routeOffsets = 3
	offsetSize   = 8
)

// StreamOffsets are the offsets that a publish states, in the order of its route. They are borrowed from the record.
type StreamOffsets struct{ rest []byte }

// StreamOffsets returns the message's offsets in streams. Records of older versions state none.
func (p Publish) StreamOffsets() StreamOffsets {
	offsets, _, _ := cutOffsets(p.Route)
	return StreamOffsets{offsets}
}

// First returns the first stream and the offset in it. The stream is 0 if there is none.
func (o StreamOffsets) First() (stream QueueID, offset uint64) {
	id, _ := binary.Uvarint(o.rest)
	offset, _ = o.Seek(QueueID(id))
	return QueueID(id), offset
}

// Seek returns the offset in a stream, and moves past it. Streams must be asked for in the order of the route.
func (o *StreamOffsets) Seek(stream QueueID) (offset uint64, ok bool) {
	for rest := o.rest; len(rest) > 0; {
		id, used := binary.Uvarint(rest)
		if used <= 0 || len(rest)-used < offsetSize {
			break
		}
		offset, rest = binary.LittleEndian.Uint64(rest[used:]), rest[used+offsetSize:]
		if QueueID(id) == stream {
			o.rest = rest
			return offset, true
		}
	}
	return 0, false
}

// patchFrom is the size of a body from which patching a checksum is faster than hashing the body.
const patchFrom = 512

// SetStreamOffsets fills in the offsets of the publish at a place, one for each of its [PublishHead.Streams]. It runs under the append
// lock, so it patches the checksum instead of hashing a large body again.
func (b *Batch) SetStreamOffsets(place int, offsets []uint64) {
	record := b.Record(place)
	p, _ := record.Publish() // built by this batch
	if len(p.Body) < patchFrom {
		p.StreamOffsets().fill(offsets)
		b.records[place].crc = checksum(record[recordTime:])
		return
	}
	head := record[recordTime : RecordHeaderSize+publishFixed+len(p.Route)]
	before := checksum(head)
	p.StreamOffsets().fill(offsets)
	b.records[place].crc ^= crc.Castagnoli.Shift(before^checksum(head), len(record)-recordTime-len(head))
}

func (o StreamOffsets) fill(offsets []uint64) {
	room := o.rest
	for _, offset := range offsets {
		_, used := binary.Uvarint(room)
		binary.LittleEndian.PutUint64(room[used:], offset)
		room = room[used+offsetSize:]
	}
}

// appendOffsets begins a route with room for the offsets in some streams.
func appendOffsets(dst []byte, streams []QueueID) []byte {
	if len(streams) == 0 {
		return dst
	}
	var id [binary.MaxVarintLen64]byte
	size := 0
	for _, q := range streams {
		size += binary.PutUvarint(id[:], uint64(q)) + offsetSize
	}
	dst = binary.AppendUvarint(append(dst, routeOffsets), uint64(size))
	for _, q := range streams {
		dst = binary.LittleEndian.AppendUint64(binary.AppendUvarint(dst, uint64(q)), 0)
	}
	return dst
}

// cutOffsets splits a route into its offsets, if it has any, and its queues. It skips the description of a bundle.
func cutOffsets(route []byte) (offsets, queues []byte, ok bool) {
	if offsets, queues, ok = cutPart(route, routeOffsets); offsets != nil {
		_, queues, ok = cutPart(queues, routeBundle)
	}
	return offsets, queues, ok
}

// cutPart splits off a part that has a length, if the route begins with one of that kind. ok is false if the part exceeds the route.
func cutPart(route []byte, kind byte) (part, rest []byte, ok bool) {
	if len(route) == 0 || route[0] != kind {
		return nil, route, true
	}
	size, used := binary.Uvarint(route[1:])
	if used <= 0 || size > uint64(len(route)-1-used) {
		return nil, route, false
	}
	route = route[1+used:]
	return route[:size], route[size:], true
}
