package wal

import (
	"cmp"
	"container/list"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// cachedBytes bounds the decompressed blocks that a log keeps for a few readers. Those that views hold come on top; see
// viewBlocks for their bound.
const cachedBytes = 16 << 20

// growthLasts is how long a cache stays larger than cachedBytes. Growing again costs each reader one more decompression.
const growthLasts = 10 * time.Second

// blockCache keeps the blocks of old-generation files that were used last. With more readers than blocks, each message would cost a
// block's decompression. So the cache grows whenever it is asked for a block that it has just evicted.
type blockCache struct {
	decoder   *segment.OldDecoder
	maxGrowth int // bytes; set before the first use

	mu struct { // a leaf; not held while a block is read
		sync.Mutex
		blocks map[blockKey]*list.Element // of *cachedBlock
		used   list.List                  // the last used first
		bytes  int

		growth  int         // bytes allowed beyond cachedBytes
		evicted [256]uint32 // a ring of the checksums of blocks
		next    uint8       // in evicted
	}
}

// blockKey identifies a block by its entry in the file's tables, for these may be rebuilt. Files are told apart by
// identity: another file may get the same name.
type blockKey struct {
	file   *segmentFile
	offset int64
	size   int
	raw    int
	crc    uint32
}

// cachedBlock is decompressed by its first reader; others wait.
type cachedBlock struct {
	key  blockKey
	size int
	once sync.Once

	loaded atomic.Bool // the fields below are final
	raw    []byte
	places []uint32 // of its records
	err    error
}

// search returns the block's bytes from a record on, or nil if the block lacks the record or is not loaded yet.
func (b *cachedBlock) search(lsn segment.LSN) []byte {
	if !b.loaded.Load() {
		return nil
	}
	i, found := slices.BinarySearchFunc(b.places, lsn, func(place uint32, lsn segment.LSN) int {
		return cmp.Compare(segment.Record(b.raw[place:]).LSN(), lsn)
	})
	if !found {
		return nil
	}
	return b.raw[b.places[i]:]
}

// find returns a checked record of a file, or nil if it is not in this block.
func (b *cachedBlock) find(s *segmentFile, lsn segment.LSN) segment.Record {
	if p := b.search(lsn); p != nil && b.key.file == s {
		return checkedCopy(p, lsn)
	}
	return nil
}

func newBlockCache() (*blockCache, error) {
	decoder, err := segment.NewOldDecoder()
	if err != nil {
		return nil, err
	}
	c := &blockCache{decoder: decoder}
	c.mu.blocks = map[blockKey]*list.Element{}
	return c, nil
}

// block returns a block of a file, which v reads from the disk if necessary. The caller holds a lease on the file during the call; the
// block's bytes need none.
func (c *blockCache) block(s *segmentFile, at segment.OldBlock, v *View) *cachedBlock {
	b := c.entry(blockKey{s, at.Offset, at.Compressed, at.Raw, at.CRC}, at.Raw)
	b.once.Do(func() {
		v.loadBlock(s, at)
		// Once does not know of panics, and others wait.
		b.err = s.guarded(func() (err error) {
			b.raw, err = c.decoder.Block(s.mapping.Bytes(), at)
			return err
		})
		for place := range segment.BlockRecords(b.raw) {
			b.places = append(b.places, uint32(place))
		}
		b.loaded.Store(true)
	})
	if errors.Is(b.err, ErrUnreadable) {
		c.drop(b) // the disk may be repaired
	}
	return b
}

// findAmong looks for a record in those of some blocks that are cached.
func (c *blockCache) findAmong(keys []blockKey, s *segmentFile, lsn segment.LSN) (*cachedBlock, segment.Record) {
	for _, key := range keys {
		if key.file != s {
			continue
		}
		if b := c.touchIfHas(key, lsn); b != nil {
			return b, b.find(s, lsn)
		}
	}
	return nil, nil
}

// touchIfHas returns a block and marks it as used, if it is cached and has a record.
func (c *blockCache) touchIfHas(key blockKey, lsn segment.LSN) *cachedBlock {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.mu.blocks[key]
	if !ok || e.Value.(*cachedBlock).search(lsn) == nil {
		return nil
	}
	c.mu.used.MoveToFront(e)
	return e.Value.(*cachedBlock)
}

// drop removes one block, if it is still cached.
func (c *blockCache) drop(b *cachedBlock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.mu.blocks[b.key]; ok && e.Value == b {
		c.dropLocked(e)
	}
}

// entry returns the cached block, or adds one that is not read yet and evicts others beyond the limit.
func (c *blockCache) entry(key blockKey, size int) *cachedBlock {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.mu.blocks[key]; ok {
		c.mu.used.MoveToFront(e)
		return e.Value.(*cachedBlock)
	}
	b := &cachedBlock{key: key, size: size}
	if b.size > cachedBytes {
		return b
	}
	c.mu.blocks[key] = c.mu.used.PushFront(b)
	c.mu.bytes += b.size
	if c.mu.growth+size <= c.maxGrowth && slices.Contains(c.mu.evicted[:], key.crc) {
		if c.mu.growth == 0 {
			time.AfterFunc(growthLasts, c.shrink)
		}
		c.mu.growth += size
	}
	c.evictLocked()
	return b
}

func (c *blockCache) shrink() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.growth = 0
	c.evictLocked()
}

func (c *blockCache) evictLocked() {
	for c.mu.bytes > cachedBytes+c.mu.growth {
		oldest := c.mu.used.Back()
		c.mu.evicted[c.mu.next] = oldest.Value.(*cachedBlock).key.crc
		c.mu.next++
		c.dropLocked(oldest)
	}
}

// forget removes the blocks of a file that has left the log.
func (c *blockCache) forget(s *segmentFile) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for e := c.mu.used.Front(); e != nil; {
		next := e.Next()
		if e.Value.(*cachedBlock).key.file == s {
			c.dropLocked(e)
		}
		e = next
	}
}

func (c *blockCache) dropLocked(e *list.Element) {
	b := c.mu.used.Remove(e).(*cachedBlock)
	delete(c.mu.blocks, b.key)
	c.mu.bytes -= b.size
}
