package wal

import (
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// maxAheadBytes bounds the records that a sifting cursor has read ahead, whatever the number of its workers.
const maxAheadBytes = 128 << 20

// Verdict is what a [Sieve] has found out about a publish. The zero value leaves everything to the cursor's user.
type Verdict struct {
	Drop bool // the cursor need not stop at it

	// The cursor only passes these on.
	Tested   bool
	Matches  bool
	Messages uint32
	Label    uint64
}

// Sieve tests publishes for [Cursor.Sift], in no particular order. One goroutine uses it at a time. It must not change or keep its arguments.
type Sieve interface {
	// TestBytes judges a publish whose checksum is right, before its route is decoded. Only a dropping verdict counts.
	TestBytes(r segment.Record) Verdict
	// Test judges the other publishes.
	Test(r segment.Record, queues []segment.QueueID) Verdict
	// SamplesBlocks reports whether TestBlock may drop anything.
	SamplesBlocks() bool
	// TestBlock gets the first publish and the last number of a compacted block whose records all went to the same queues. A dropping
	// verdict holds for the whole block, which is not decompressed further.
	TestBlock(first segment.Record, last segment.LSN, queues []segment.QueueID) Verdict
}

// Dropped counts the publishes that a sifting cursor has passed.
type Dropped struct {
	Records  int
	Bytes    int64
	Messages uint64 // the sum of [Verdict.Messages]
}

// sifter is the part of a Cursor that reads the current file ahead, in chunks. It handles no errors: if anything in a chunk is wrong, the
// cursor reads that chunk record by record, and so reports damage and follows a replaced file as it always does.
type sifter struct {
	files   *fileList
	to      segment.LSN
	workers []*chunkReader
	jobs    chan *chunk // nil until the workers' goroutines run
	running sync.WaitGroup
	stopped atomic.Bool

	file       *segmentFile
	planned    segment.LSN // the first record that is in no chunk
	plainTo    segment.LSN // the end of the last chunk that failed
	ahead      []*chunk
	aheadBytes int64
	taken      int // chunks so far. The read-ahead grows with it, so a caller that stops early wastes little.

	chunk   *chunk // the one being served, or nil
	served  int    // of its slots
	dropped Dropped
}

// Sift speeds up a Reader's cursor up to a record, and lets it pass the publishes that the sieves drop. With several sieves, each gets
// a goroutine until Close. The cursor may stop at any publish all the same. It does stop at its first record in each file, after a topology
// snapshot, and every few megabytes. Call Sift once, and not together with Skim.
func (c *Cursor) Sift(to segment.LSN, sieves ...Sieve) {
	if len(sieves) == 0 || c.files.reader == nil {
		return
	}
	c.sift = &sifter{files: c.files, to: to}
	for _, sieve := range sieves {
		c.sift.workers = append(c.sift.workers, &chunkReader{sieve: sieve, stopped: &c.sift.stopped, sets: Cursor{files: c.files}})
	}
}

// Verdict returns a sieve's verdict on the present record, or the zero value if no sieve has seen it.
func (c *Cursor) Verdict() Verdict {
	if c.slot == nil {
		return Verdict{}
	}
	return c.slot.Verdict
}

// Dropped counts the publishes that the last call of Next has passed.
func (c *Cursor) Dropped() Dropped {
	if c.sift == nil {
		return Dropped{}
	}
	return c.sift.dropped
}

// serve moves the cursor to the next kept record of the current chunk. If there is none, it moves it behind the chunk.
func (f *sifter) serve(c *Cursor) bool {
	k := f.chunk
	if k == nil {
		return false
	}
	for f.served < len(k.slots) {
		s := &k.slots[f.served]
		f.served++
		if s.kept {
			k.requestSlot(f.served + slotsAhead)
			c.slot, c.record = s, k.records[s.at:s.at+s.size:s.at+s.size]
			c.next = c.record.LSN() + 1
			return true
		}
		f.dropped.Records++
		f.dropped.Bytes += int64(s.size)
		f.dropped.Messages += uint64(s.Messages)
	}
	c.next, f.chunk = k.to+1, nil
	chunks.Put(k)
	return false
}

// take makes the chunk that begins with a record the current one, and reports whether it could be read. The caller holds a lease on s,
// which may be nil or the previous file.
func (f *sifter) take(s *segmentFile, lsn segment.LSN) bool {
	if s == nil || lsn < s.base || lsn > min(s.lastLSN(), f.to) || s == f.file && lsn <= f.plainTo {
		return false
	}
	if s != f.file || len(f.ahead) == 0 || f.ahead[0].from != lsn {
		f.discard()
		f.file, f.planned, f.plainTo = s, lsn, 0
	}
	f.readAhead()
	k := f.await()
	if !k.sound {
		f.plainTo = k.to
		return false
	}
	f.chunk, f.served = k, 0
	f.taken++
	return true
}

// readAhead plans chunks and has them read. Afterwards there is at least one.
func (f *sifter) readAhead() {
	last, depth := min(f.file.lastLSN(), f.to), 1
	if n := len(f.workers); n > 1 {
		depth = min(2+4*f.taken, 4*n)
	}
	for f.planned <= last && len(f.ahead) < depth && f.aheadBytes < maxAheadBytes {
		k := f.file.planChunk(f.planned, last)
		f.ahead, f.aheadBytes, f.planned = append(f.ahead, k), f.aheadBytes+k.bytes, k.to+1
		if len(f.files.erased.Load().Within(segment.Range{From: k.from, To: k.to})) > 0 { // only a view removes erased messages
			k.sound = false
		}
		if !k.sound || !k.file.mapping.Acquire() { // the cursor may give up its own lease meanwhile
			k.sound = false
			continue
		}
		k.pending.Add(1)
		if depth == 1 {
			f.workers[0].read(k)
		} else {
			f.start()
			f.jobs <- k
		}
	}
}

func (f *sifter) start() {
	if f.jobs != nil {
		return
	}
	f.jobs = make(chan *chunk, 4*len(f.workers))
	for _, w := range f.workers {
		f.running.Go(func() {
			for k := range f.jobs {
				w.read(k)
			}
		})
	}
}

// await removes the oldest chunk from the read-ahead, once it has been read.
func (f *sifter) await() *chunk {
	k := f.ahead[0]
	k.pending.Wait()
	k.file, f.ahead, f.aheadBytes = nil, f.ahead[1:], f.aheadBytes-k.bytes
	return k
}

// discard abandons the read-ahead.
func (f *sifter) discard() {
	f.stopped.Store(true)
	for len(f.ahead) > 0 {
		f.await()
	}
	f.stopped.Store(false)
}

func (f *sifter) close() {
	f.discard()
	if f.jobs != nil {
		close(f.jobs)
		f.running.Wait()
	}
}
