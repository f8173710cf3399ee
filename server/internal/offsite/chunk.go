package offsite

import (
	"bytes"
	"encoding/binary"
	"iter"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// A group puts one chunk at a time, so these sizes and the bucket's latency limit its rate.
const (
	chunkStoredBytes = 12 << 20  // after compression; it limits the broker's memory
	chunkRawBytes    = 16 << 20  // before compression; it limits a restore's memory
	pieceBytes       = 512 << 10 // compressed at a time
)

const (
	entryHeaderBytes = 8
	entryBegins      = 1
	entryContinues   = 2
	entryFlagBits    = 2
)

// extent says which records a chunk has.
type extent struct {
	First, Last segment.LSN
	LastTime    time.Time // of its last batch
}

// ChunkBuilder compresses consecutive batches for [Group.PutChunk]. The zero value is empty.
type ChunkBuilder struct {
	extent
	Stored  int64 // the object's size, once PutChunk has succeeded
	encoder encoder
	piece   []byte // the entries that the encoder lacks
}

// Full reports whether further entries belong in the next chunk.
func (c *ChunkBuilder) Full() bool {
	return len(c.encoder.buf)+len(c.piece) >= chunkStoredBytes || c.encoder.raw+len(c.piece) >= chunkRawBytes
}

// Reset empties the chunk. It keeps the memory, unless a very large batch has grown it.
func (c *ChunkBuilder) Reset() {
	if cap(c.piece) > chunkStoredBytes {
		c.piece = nil
	}
	*c = ChunkBuilder{encoder: encoder{buf: c.encoder.buf[:0]}, piece: c.piece[:0]}
}

// Add copies an entry, which must follow the chunk's last.
func (c *ChunkBuilder) Add(e wal.Entry) { c.finishEntry(e, append(c.beginEntry(), e.Batch...)) }

// AddNext is like Add for the next entry of a log, and saves a copy. After an error, the chunk is unchanged.
func (c *ChunkBuilder) AddNext(from *wal.Entries) error {
	e, extended, err := from.AppendNext(c.beginEntry())
	if err == nil {
		c.finishEntry(e, extended)
	}
	return err
}

// beginEntry returns the piece, followed by space for an entry's header.
func (c *ChunkBuilder) beginEntry() []byte { return append(c.piece, make([]byte, entryHeaderBytes)...) }

// finishEntry takes the result of beginEntry, to which the entry's batch has been appended.
func (c *ChunkBuilder) finishEntry(e wal.Entry, extended []byte) {
	word := uint64(e.FileSize) << entryFlagBits
	if e.Begins {
		word |= entryBegins
	}
	if e.Continues {
		word |= entryContinues
	}
	binary.LittleEndian.PutUint64(extended[len(c.piece):], word)
	c.extend(Header(e))
	if c.piece = extended; len(c.piece) < pieceBytes {
		return
	}
	if len(c.encoder.buf) > pieceBytes && cap(c.encoder.buf) < chunkStoredBytes { // small steps would leave five times as much garbage
		c.encoder.buf = append(make([]byte, 0, chunkStoredBytes+3*pieceBytes), c.encoder.buf...)
	}
	c.encoder.write(c.piece)
	c.piece = c.piece[:0]
}

func (c *extent) extend(h segment.BatchHeader) {
	c.Last, c.LastTime = h.Last(), time.UnixMilli(h.Time)
	if c.First == 0 {
		c.First = h.First
	}
}

// Chunk is a downloaded run of consecutive batches.
type Chunk struct {
	extent
	content []byte
}

// Bytes returns the size of the chunk in memory.
func (c *Chunk) Bytes() int64 { return int64(len(c.content)) }

// Entries yields the chunk's entries.
func (c *Chunk) Entries() iter.Seq[wal.Entry] {
	return func(yield func(wal.Entry) bool) {
		for rest := c.content; len(rest) > entryHeaderBytes; {
			word, batch := binary.LittleEndian.Uint64(rest), rest[entryHeaderBytes:]
			h, ok := segment.PeekBatch(batch, 0, segment.BatchEpoch(batch, 0))
			if !ok || !yield(wal.Entry{
				Batch: batch[:h.Length:h.Length], Begins: word&entryBegins != 0, Continues: word&entryContinues != 0,
				FileSize: int64(word >> entryFlagBits),
			}) {
				return
			}
			rest = batch[h.Length:]
		}
	}
}

// parseChunk reports false unless the content consists of consecutive batches from record first on.
func parseChunk(content []byte, first segment.LSN) (*Chunk, bool) {
	c, parsed := &Chunk{extent{Last: first - 1}, content}, 0
	for e := range c.Entries() {
		h := Header(e)
		if h.First != c.Last+1 {
			return nil, false
		}
		c.extend(h)
		parsed += entryHeaderBytes + h.Length
	}
	return c, parsed > 0 && parsed == len(content)
}

// Header returns the batch header of an entry from a log or a chunk.
func Header(e wal.Entry) segment.BatchHeader {
	h, _ := segment.PeekBatch(e.Batch, 0, segment.BatchEpoch(e.Batch, 0))
	return h
}

// SameBatch reports whether two entries have the same records, which include their numbers and times. It ignores the batch headers,
// because each node writes its own epoch and sync watermark there.
func SameBatch(a, b wal.Entry) bool {
	const at = segment.BatchHeaderSize
	return min(len(a.Batch), len(b.Batch)) > at && bytes.Equal(a.Batch[at:], b.Batch[at:])
}
