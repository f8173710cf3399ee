package streamwire

import (
	"encoding/binary"
	"hash/crc32"
)

// Chunk is the header of the consecutive entries in a Deliver frame.
type Chunk struct {
	Entries, Messages int
	Time              int64  // in ms
	First             uint64 // the offset of the first message
	CRC               uint32 // of the entries, with the IEEE polynomial
	Size              int    // of the entries
}

// ChunkHeadSize is the size of an encoded Chunk.
const ChunkHeadSize = 48

const chunkMagic = 0x50

// Put encodes the header into zeroed bytes. The chunk has the epoch 1, and neither a trailer nor a Bloom filter.
func (c *Chunk) Put(head []byte) {
	head[0] = chunkMagic
	binary.BigEndian.PutUint16(head[2:], uint16(c.Entries))
	binary.BigEndian.PutUint32(head[4:], uint32(c.Messages))
	binary.BigEndian.PutUint64(head[8:], uint64(c.Time))
	binary.BigEndian.PutUint64(head[16:], 1)
	binary.BigEndian.PutUint64(head[24:], c.First)
	binary.BigEndian.PutUint32(head[32:], c.CRC)
	binary.BigEndian.PutUint32(head[36:], uint32(c.Size))
}

// Chunk reads the rest of a Deliver frame, after the subscription's id, and verifies its checksum. The entries borrow from the frame.
func (f *Frame) Chunk() (c Chunk, entries []byte) {
	if f.Version > 1 {
		f.Uint64() // the last committed chunk
	}
	magic, _ := f.Uint8(), f.Uint8()
	c.Entries, c.Messages, c.Time, _ = int(f.Uint16()), int(f.Uint32()), int64(f.Uint64()), f.Uint64()
	c.First, c.CRC, c.Size, _ = f.Uint64(), f.Uint32(), int(f.Uint32()), f.Uint64()
	if entries = f.take(c.Size); magic != chunkMagic || crc32.ChecksumIEEE(entries) != c.CRC {
		f.fail()
		return Chunk{}, nil
	}
	return c, entries
}
