package offsite

import (
	"bytes"
	"encoding/binary"
	"iter"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// ChunkBytes is the size at which a chunk should be uploaded.
const ChunkBytes = 4 << 20

const (
	entryHeaderBytes = 8
	entryBegins      = 1
	entryContinues   = 2
	entryFlagBits    = 2
)

// Chunk is a run of consecutive batches. The zero value is empty.
type Chunk struct {
	First, Last segment.LSN
	LastTime    time.Time // of its last batch

	content []byte
}

// Len returns the chunk's bytes before compression.
func (c *Chunk) Len() int { return len(c.content) }

// Reset empties the chunk. It keeps the memory, unless a very large batch has grown it.
func (c *Chunk) Reset() {
	if cap(c.content) > 3*ChunkBytes {
		c.content = nil
	}
	*c = Chunk{content: c.content[:0]}
}

// Add copies an entry, which must follow the chunk's last.
func (c *Chunk) Add(e wal.Entry) { c.finishEntry(e, append(c.beginEntry(), e.Batch...)) }

// AddNext is like Add for the next entry of a log, and saves a copy. After an error, the chunk is unchanged.
func (c *Chunk) AddNext(from *wal.Entries) error {
	e, extended, err := from.AppendNext(c.beginEntry())
	if err == nil {
		c.finishEntry(e, extended)
	}
	return err
}

// beginEntry returns the content, followed by space for an entry's header.
func (c *Chunk) beginEntry() []byte {
	if len(c.content) > ChunkBytes/32 && cap(c.content) < ChunkBytes { // small steps would leave five times as much garbage
		c.content = append(make([]byte, 0, ChunkBytes+ChunkBytes/4), c.content...)
	}
	return append(c.content, make([]byte, entryHeaderBytes)...)
}

// finishEntry takes the result of beginEntry, to which the entry's batch has been appended.
func (c *Chunk) finishEntry(e wal.Entry, extended []byte) {
	word := uint64(e.FileSize) << entryFlagBits
	if e.Begins {
		word |= entryBegins
	}
	if e.Continues {
		word |= entryContinues
	}
	binary.LittleEndian.PutUint64(extended[len(c.content):], word)
	c.content = extended
	c.extend(Header(e))
}

func (c *Chunk) extend(h segment.BatchHeader) {
	c.Last, c.LastTime = h.Last(), time.UnixMilli(h.Time)
	if c.First == 0 {
		c.First = h.First
	}
}

// Entries yields the chunk's entries, which are valid until Reset.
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
	c, parsed := &Chunk{Last: first - 1, content: content}, 0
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
