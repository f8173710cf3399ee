package lookup

import (
	"cmp"
	"encoding/binary"
	"io"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// Query describes the records that a reader must not miss. A record is wanted if it meets any of the conditions.
type Query struct {
	Keys     []Key
	Records  []segment.LSN
	Horizons []Horizon
}

// Horizon asks for the horizon records of a queue that reach a message.
type Horizon struct {
	Queue   segment.QueueID
	Message segment.LSN
	Short   bool      // ask for those that fall short of the message instead
	Since   time.Time // earlier records are not wanted
}

// Filter is the filter of one log file. It reads its sections when they are first needed. One goroutine uses it.
type Filter struct {
	head     head
	file     wal.SegmentInfo
	source   io.ReaderAt
	bodyAt   int
	horizons []horizonSpan // nil until they are read
	memory   int
	damaged  bool
}

// Open reads the head of a filter. It returns nil if that is damaged, or belongs to another file.
func Open(source io.ReaderAt, file wal.SegmentInfo) *Filter {
	const maxHead = 1 << 20
	var prefix [prefixSize]byte
	if _, err := source.ReadAt(prefix[:], 0); err != nil || string(prefix[:len(magic)]) != magic {
		return nil
	}
	size, sum := binary.LittleEndian.Uint32(prefix[len(magic):]), binary.LittleEndian.Uint32(prefix[len(magic)+4:])
	if size > maxHead {
		return nil
	}
	f := &Filter{file: file, source: source}
	h, ok := decodeHead(f.read(section{prefixSize, int(size), sum}), file)
	if !ok {
		return nil
	}
	f.head, f.bodyAt, f.memory = h, prefixSize+int(size), 512+8*cap(h.Ends)+48*cap(h.Shards)
	return f
}

// read returns nil if the section is damaged.
func (f *Filter) read(s section) []byte {
	data := make([]byte, s.size)
	if n, _ := f.source.ReadAt(data, int64(f.bodyAt+s.at)); n < s.size || checksum(data) != s.sum {
		f.damaged = true
		return nil
	}
	return data
}

// Memory estimates the bytes that the filter holds now.
func (f *Filter) Memory() int { return f.memory }

// sound reads the whole filter, and reports whether it can be used.
func (f *Filter) sound() bool {
	for _, s := range f.head.Shards { // a copy, so that the memory is not kept
		f.load(&s)
	}
	f.read(f.head.Horizons)
	return !f.damaged
}

// load also tests two keys of the shard, in case another version of the library hashes them differently.
func (f *Filter) load(s *shard) bool {
	if s.fuse == nil && !f.damaged {
		s.fuse, f.memory = decodeFuse(f.read(s.section)), f.memory+s.size
		f.damaged = s.fuse == nil || !s.fuse.Contains(uint64(s.low)) || !s.fuse.Contains(uint64(s.high))
	}
	return !f.damaged
}

// Next returns the first part that may have a wanted record, from a record on. If the filter proves damaged, that is the rest of the file.
func (f *Filter) Next(q *Query, from segment.LSN) (part segment.Range, ok bool) {
	ends := f.head.Ends
	first, _ := slices.BinarySearch(ends, from)
	found := f.firstWithKey(unknown, first, len(ends))
	for _, lsn := range q.Records {
		if lsn >= from && lsn <= f.file.Last {
			i, _ := slices.BinarySearch(ends, lsn)
			found = min(found, max(min(i, len(ends)-1), first))
		}
	}
	for _, k := range q.Keys {
		found = f.firstWithKey(k, first, found)
	}
	for i := range q.Horizons {
		found = f.firstWithHorizon(&q.Horizons[i], first, found)
	}
	switch {
	case f.damaged:
		return segment.Range{From: from, To: f.file.Last}, true
	case found == len(ends):
		return part, false
	case found > first:
		from = ends[found-1] + 1
	}
	return segment.Range{From: from, To: ends[found]}, true
}

// firstWithKey returns the first of the parts from first up to end that may have a key, or else end.
func (f *Filter) firstWithKey(k Key, first, end int) int {
	if first >= end || k.class() != classID && f.probe(k, anyPart, anyPart+1) != anyPart {
		return end
	}
	return f.probe(k, first, end)
}

func (f *Filter) probe(k Key, first, end int) int {
	for i := range f.head.Shards {
		s := &f.head.Shards[i]
		if s.high < k+Key(first) || s.low >= k+Key(end) || !f.load(s) {
			continue
		}
		for part := first; part < end; part++ {
			if s.fuse.Contains(uint64(k) + uint64(part)) {
				end = part
			}
		}
	}
	return end
}

// firstWithHorizon is like firstWithKey.
func (f *Filter) firstWithHorizon(h *Horizon, first, end int) int {
	if f.file.MaxTime.Before(h.Since) || f.head.Horizons.size == 0 || f.damaged {
		return end
	}
	if f.horizons == nil {
		spans, ok := decodeHorizons(f.read(f.head.Horizons))
		f.horizons, f.damaged, f.memory = spans, f.damaged || !ok, f.memory+40*cap(spans)
	}
	i, _ := slices.BinarySearchFunc(f.horizons, h.Queue, func(s horizonSpan, q segment.QueueID) int { return cmp.Compare(s.queue, q) })
	for _, s := range f.horizons[i:] {
		if s.queue != h.Queue {
			break
		}
		if s.last >= first && (h.Short && s.low < h.Message || !h.Short && s.high >= h.Message) {
			return min(max(s.first, first), end)
		}
	}
	return end
}
