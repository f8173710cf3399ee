package lookup

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/bits"

	"github.com/FastFilter/xorfilter"

	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// magic ends with the version. A filter of another version counts as missing.
const magic = "MRFILT\x00\x02"

// prefixSize is the length of the magic, and of the head's size and checksum.
const prefixSize = len(magic) + 8

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(data []byte) uint32 { return crc32.Checksum(data, castagnoli) }

// Identity tells a log file from the others that have had its name, in this log or in another.
type Identity [8]uint64

// IdentityOf needs only what opening a log has read.
func IdentityOf(f wal.SegmentInfo) Identity {
	return Identity{
		uint64(f.Base), uint64(f.Last), f.Epoch, uint64(f.End), uint64(f.MinTime.UnixMilli()), uint64(f.MaxTime.UnixMilli()),
		uint64(f.Records), uint64(f.Bytes),
	}
}

func (id Identity) encode() []byte { return uvarint.Append(nil, id[:]...) }

// head lists the rest of a filter.
type head struct {
	File     Identity
	Ends     []segment.LSN // the last record of each part
	Shards   []shard
	Horizons section
}

// section is a range of the bytes after the head.
type section struct {
	at, size int
	sum      uint32
}

// shard is a fuse filter, with its lowest and highest key.
type shard struct {
	section
	low, high Key
	fuse      *xorfilter.BinaryFuse[uint16] // nil until it is read
}

// horizonSpan has the lowest and the highest horizon of a queue in a run of parts.
type horizonSpan struct {
	queue       segment.QueueID
	low, high   segment.LSN
	first, last int
}

func (h *head) encode() []byte {
	data, previous := uvarint.Append(h.File.encode(), uint64(len(h.Ends))), segment.LSN(0)
	for _, end := range h.Ends {
		data, previous = uvarint.Append(data, uint64(end-previous)), end
	}
	data = uvarint.Append(data, uint64(len(h.Shards)))
	for _, s := range h.Shards {
		data = uvarint.Append(data, uint64(s.size), uint64(s.sum), uint64(s.low), uint64(s.high))
	}
	data = uvarint.Append(data, uint64(h.Horizons.size), uint64(h.Horizons.sum))
	prefix := binary.LittleEndian.AppendUint32([]byte(magic), uint32(len(data)))
	return append(binary.LittleEndian.AppendUint32(prefix, checksum(data)), data...)
}

// decodeHead fails unless the head belongs to the file.
func decodeHead(data []byte, file wal.SegmentInfo) (h head, ok bool) {
	h.File = IdentityOf(file)
	data, ok = bytes.CutPrefix(data, h.File.encode())
	r, end, at := uvarint.Reader{Rest: data}, segment.LSN(0), 0
	for range r.Number(anyPart) {
		step := segment.LSN(r.Number(uint64(file.Last - end)))
		end += step
		h.Ends, ok = append(h.Ends, end), ok && step > 0 && end >= file.Base
	}
	nextSection := func() section {
		s := section{at, int(r.Number(uint64(maxBytes - at))), uint32(r.Number(math.MaxUint32))}
		at += s.size
		return s
	}
	for range r.Number(uint64(len(r.Rest) / 4)) {
		h.Shards = append(h.Shards, shard{section: nextSection(), low: Key(r.Number(math.MaxUint64)), high: Key(r.Number(math.MaxUint64))})
	}
	h.Horizons = nextSection()
	return h, ok && r.Complete()
}

func encodeFuse(f *xorfilter.BinaryFuse[uint16]) []byte {
	data := uvarint.Append(nil, f.Seed, uint64(f.SegmentLength), uint64(f.SegmentCount))
	data, _ = binary.Append(data, binary.LittleEndian, f.Fingerprints) // their size is fixed
	return data
}

// decodeFuse returns nil unless every index that the library can compute lies within the fingerprints.
func decodeFuse(data []byte) *xorfilter.BinaryFuse[uint16] {
	r := uvarint.Reader{Rest: data}
	seed, length, count := r.Number(math.MaxUint64), r.Number(maxBytes), r.Number(maxBytes)
	if bits.OnesCount64(length) != 1 || count == 0 || uint64(len(r.Rest)) != 2*length*(count+2) {
		return nil
	}
	f := &xorfilter.BinaryFuse[uint16]{
		Seed: seed, SegmentLength: uint32(length), SegmentLengthMask: uint32(length - 1), SegmentCount: uint32(count),
		SegmentCountLength: uint32(count * length), Fingerprints: make([]uint16, len(r.Rest)/2),
	}
	for i := range f.Fingerprints {
		f.Fingerprints[i] = binary.LittleEndian.Uint16(r.Rest[2*i:])
	}
	return f
}

// encodeHorizons needs the spans ordered by queue.
func encodeHorizons(spans []horizonSpan) (data []byte) {
	previous := segment.QueueID(0)
	for _, s := range spans {
		data = uvarint.Append(data, uint64(s.queue-previous), uint64(s.low), uint64(s.high-s.low), uint64(s.first), uint64(s.last-s.first))
		previous = s.queue
	}
	return data
}

func decodeHorizons(data []byte) (spans []horizonSpan, ok bool) {
	r := uvarint.Reader{Rest: data}
	for s := (horizonSpan{}); len(r.Rest) > 0; spans = append(spans, s) {
		s.queue += segment.QueueID(r.Number(math.MaxUint64))
		s.low = segment.LSN(r.Number(math.MaxUint64))
		s.high = s.low + segment.LSN(r.Number(math.MaxUint64))
		s.first = int(r.Number(anyPart))
		s.last = s.first + int(r.Number(anyPart))
	}
	return spans, !r.Failed()
}
