package lookup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/FastFilter/xorfilter"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// A part has partBytes of records, unless that gives its file too few or too many parts.
	partBytes             = 128 << 10
	leastParts, mostParts = 64, 1024

	shardKeys = 8192
	// sortedKeys are collected before they are cut into shards. With maxBytes it bounds the memory of a Builder.
	sortedKeys = 1 << 18
	maxBytes   = 64 << 20

	// The horizons of a queue are summarized for horizonParts parts at a time. After fineHorizons summaries, no queue gets a further one.
	horizonParts = 8
	fineHorizons = 1024
)

// errTooLarge says that a file has too many ids, as compressed bundles can.
var errTooLarge = fmt.Errorf("%w: it has too many ids", ErrUnfit)

// Builder makes the filter of one file from its records. One goroutine uses it.
type Builder struct {
	// Only makes a filter that must not be asked for any other [ID], unless it is nil. The zero ID stands for none.
	Only *ID

	head head
	last segment.LSN // of the file
	body []byte
	err  error

	partSize, filled int64 // bytes
	time             int64 // of the last record
	inSnapshot       bool
	skippedLast      bool

	keys     []uint64
	horizons []horizonSpan
	latest   map[segment.QueueID]int // indexes in horizons
	bundles  message.Unbundler
	fuse     xorfilter.BinaryFuseBuilder
}

// NewBuilder returns a builder for a file.
func NewBuilder(file wal.SegmentInfo) *Builder {
	size := max(file.End, file.Bytes)
	return &Builder{
		head: head{File: IdentityOf(file)}, last: file.Last,
		partSize: max(min(partBytes, size/leastParts), size/mostParts), latest: make(map[segment.QueueID]int),
	}
}

// Add takes the file's next record, with the time of its batch in ms.
func (b *Builder) Add(r segment.Record, ms int64) error {
	// A part ends only where the time changes, so a reader always gets whole batches. Compacted files show their ends in no other way.
	if parts := len(b.head.Ends); parts == 0 || b.filled >= b.partSize && ms != b.time && parts < anyPart {
		b.head.Ends, b.filled = append(b.head.Ends, 0), 0
	}
	b.head.Ends[b.part()], b.filled, b.time = r.LSN(), b.filled+int64(len(r)), ms
	if b.inSnapshot { // only the next record shows that a snapshot is complete
		b.add(Topology)
	}
	b.inSnapshot, b.skippedLast = r.Kind() == segment.KindTopologySnapshot, false
	if !b.describe(r) {
		b.add(unknown)
	}
	return b.err
}

// Skip stands for publishes that a [Screen] has found to have no keys. They join the part of the next record that is added, so that part
// still has all of its batch before it. The first record of a file and the one after a snapshot must not be skipped.
func (b *Builder) Skip(bytes int64) {
	b.filled, b.skippedLast = b.filled+bytes, b.skippedLast || bytes > 0
}

// Screen tells which publishes a [Builder] needs. One goroutine uses it.
type Screen struct{ scratch Builder }

// NewScreen returns a screen for the builders with this value of [Builder.Only].
func NewScreen(only *ID) *Screen { return &Screen{Builder{Only: only}} }

// HasKeys reports whether a publish adds anything to a filter.
func (s *Screen) HasKeys(r segment.Record) bool {
	b := &s.scratch
	b.keys = b.keys[:0]
	return !b.describe(r) || len(b.keys) > 0 || len(b.head.Shards) > 0
}

func (b *Builder) part() int { return len(b.head.Ends) - 1 }

func (b *Builder) add(k Key) {
	inPart := uint64(k) | uint64(b.part())
	if n := len(b.keys); b.err != nil || n > 0 && b.keys[n-1] == inPart {
		return
	}
	if k.class() != classID {
		b.keys = append(b.keys, uint64(k|anyPart))
	}
	b.keys = append(b.keys, inPart)
	if len(b.keys) >= sortedKeys {
		b.cutShards()
	}
}

func (b *Builder) horizon(h segment.Horizon) {
	i, known := b.latest[h.Queue]
	if !known || b.part()-b.horizons[i].first >= horizonParts && len(b.horizons) < fineHorizons {
		i = len(b.horizons)
		b.latest[h.Queue], b.horizons = i, append(b.horizons, horizonSpan{queue: h.Queue, low: h.LSN, first: b.part()})
	}
	s := &b.horizons[i]
	s.low, s.high, s.last = min(s.low, h.LSN), max(s.high, h.LSN), b.part()
}

// cutShards keeps ids apart from the other keys, which are fewer and needed more often.
func (b *Builder) cutShards() {
	slices.Sort(b.keys)
	keys := slices.Compact(b.keys)
	ids, _ := slices.BinarySearch(keys, uint64(classID+1)<<classShift)
	for _, some := range [][]uint64{keys[:ids], keys[ids:]} {
		for chunk := range slices.Chunk(some, shardKeys) {
			s := shard{low: Key(chunk[0]), high: Key(chunk[len(chunk)-1])}
			fuse, err := xorfilter.BuildBinaryFuse[uint16](&b.fuse, chunk)
			s.section, b.err = b.appendSection(encodeFuse(&fuse)), cmp.Or(b.err, err)
			b.head.Shards = append(b.head.Shards, s)
		}
	}
	b.keys = b.keys[:0]
}

func (b *Builder) appendSection(data []byte) section {
	s := section{at: len(b.body), size: len(data), sum: checksum(data)}
	b.body = append(b.body, data...)
	if len(b.body) > maxBytes {
		b.err = errTooLarge
	}
	return s
}

// Finish returns the encoded filter.
func (b *Builder) Finish() ([]byte, error) {
	if b.skippedLast {
		b.head.Ends[b.part()] = b.last
	}
	b.cutShards()
	slices.SortStableFunc(b.horizons, func(x, y horizonSpan) int { return cmp.Compare(x.queue, y.queue) })
	b.head.Horizons = b.appendSection(encodeHorizons(b.horizons))
	if b.err != nil {
		return nil, b.err
	}
	return append(b.head.encode(), b.body...), nil
}
