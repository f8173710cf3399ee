package wal

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

const (
	// chunkBytes is the usual size of a chunk. In a compacted file it ends with a window, which may have 8 MiB.
	chunkBytes = 1 << 20
	// maxChunkBytes leaves huge records to the cursor itself, so that only one is in memory at a time.
	maxChunkBytes = 12 << 20
	// maxChunkQueues bounds the queue ids of a chunk's records: a route set may stand for very many.
	maxChunkQueues = 256 << 10
)

// chunk is a range of one file's records. It belongs to a chunkReader while pending is not zero.
type chunk struct {
	file        *segmentFile
	from, to    segment.LSN
	bytes       int64              // of the records, about
	footer      *segment.OldFooter // of a compacted file, or nil
	first, last int                // its blocks
	pending     sync.WaitGroup

	sound   bool   // otherwise the cursor must read the range itself
	slots   []slot // one for each record, in log order
	records []byte // copies of the kept ones
	queues  []segment.QueueID
}

// slot describes a record of a chunk. A dropped record has only a verdict and a size.
type slot struct {
	Verdict
	kept                 bool
	at, size             uint32 // in the chunk's records
	queuesFrom, queuesTo uint32
	timeMs               int64
}

var chunks = sync.Pool{New: func() any { return new(chunk) }}

// planChunk returns an unread chunk that begins at a record and ends by another. The caller holds a lease.
func (s *segmentFile) planChunk(from, last segment.LSN) *chunk {
	k := chunks.Get().(*chunk)
	*k = chunk{file: s, from: from, to: last, slots: k.slots[:0], records: k.records[:0], queues: k.queues[:0]}
	_ = s.guarded(func() error { // a fault leaves the chunk unsound
		if s.old != nil {
			k.planBlocks()
		} else {
			k.planRecords()
		}
		k.sound = k.bytes > 0 && k.bytes <= maxChunkBytes
		return nil
	})
	if int64(cap(k.records)+cap(k.slots)*segment.RecordHeaderSize) > 3*max(k.bytes, chunkBytes) { // or all chunks would grow to the largest
		k.records, k.slots = nil, nil
	}
	return k
}

func (k *chunk) planRecords() {
	s, p := k.file, k.file.places.Load()
	start := s.place(p, k.from)
	k.to = k.from + segment.LSN(sort.Search(int(k.to-k.from), func(i int) bool {
		return s.place(p, k.from+segment.LSN(i)+1) >= start+chunkBytes
	}))
	k.bytes = max(s.recordEnd(k.to, start)-start, 0)
}

func (k *chunk) planBlocks() {
	t := k.file.oldTables()
	f := &t.footer
	if t.rebuilt != nil || len(t.damages) > 0 || f.Blocks() == 0 {
		return
	}
	k.footer, k.first = f, f.Window(max(f.SeekBlock(k.from), 0))
	for i := k.first; i < f.Blocks(); i++ {
		b := f.Block(i)
		if f.Window(i) == i && b.First > k.from && (k.bytes >= chunkBytes || b.First > k.to) {
			k.to = min(k.to, b.First-1)
			return
		}
		k.last, k.bytes = i, k.bytes+int64(b.Raw)
	}
}

// chunkReader reads, checks and tests the records of chunks. Its methods report whether all was sound.
type chunkReader struct {
	sieve   Sieve
	stopped *atomic.Bool
	sets    Cursor // only resolves route sets

	// For compacted files.
	blocks  *segment.BlockReader
	inBlock [][]blockRecord // the records of each block. One list for all would be read in strides, and miss the cache.
}

// blockRecord is a record of a compacted block.
type blockRecord struct {
	lsn         segment.LSN
	timeMs      int64
	slot, place int32
}

// read fills a chunk, and gives its lease back.
func (w *chunkReader) read(k *chunk) {
	k.sound, w.sets.view.current = false, k.file
	if err := k.file.guarded(func() error {
		if k.footer != nil {
			k.sound = w.readBlocks(k)
		} else {
			k.sound = w.readRecords(k)
		}
		return nil
	}); err != nil {
		w.blocks = nil // the fault may have interrupted it
	}
	k.file.mapping.Release()
	k.pending.Done()
}

func (w *chunkReader) readRecords(k *chunk) bool {
	s, p := k.file, k.file.places.Load()
	data, start := s.mapping.Bytes()[:s.end.Load()], p.at(int(k.from-s.base))
	s.warm(start, start+k.bytes-1)
	k.resize(int(k.to - k.from + 1))
	var batch segment.BatchHeader
	k.slots[0].kept = true
	for i := range k.slots {
		lsn, slot := k.from+segment.LSN(i), &k.slots[i]
		at := int(p.at(int(lsn - s.base)))
		mapped, err := segment.RecordAt(data, at)
		if err != nil || len(k.records)+len(mapped) > maxChunkBytes {
			return false
		}
		requestAhead(data, at, len(mapped))
		record := k.keep(slot, mapped) // another process may overwrite the file, so the copy is checked and tested
		if record.LSN() != lsn || !record.Valid() || !w.test(k, i, record) {
			return false
		}
		if !slot.kept {
			k.records = k.records[:slot.at]
			continue
		}
		if batch.Count == 0 || lsn > batch.Last() {
			if batch = s.batchOf(p, data, lsn); batch.Count == 0 {
				return false
			}
		}
		slot.timeMs = batch.Time
	}
	return true
}

// batchOf returns the checked header of a record's batch, or the zero value.
func (s *segmentFile) batchOf(p *places, data []byte, lsn segment.LSN) segment.BatchHeader {
	for i := int(lsn - s.base); i >= 0; i-- {
		at := int(p.at(i)) - segment.BatchHeaderSize
		if h, ok := segment.PeekBatch(data, at, s.epoch); !ok || h.First != s.base+segment.LSN(i) {
			continue
		}
		if batch, err := segment.ParseBatch(data, at, s.epoch); err == nil && batch.Last() >= lsn {
			return batch.BatchHeader
		}
		break
	}
	return segment.BatchHeader{}
}

// resize gives the chunk n empty slots.
func (k *chunk) resize(n int) {
	k.slots = slices.Grow(k.slots, n)[:n]
	clear(k.slots)
}

// keep copies a record into the chunk.
func (k *chunk) keep(s *slot, r segment.Record) segment.Record {
	s.at = uint32(len(k.records))
	if need := len(k.records) + len(r); need > cap(k.records) { // append would grow in many small steps
		k.records = append(make([]byte, 0, max(need, min(8*need, int(k.bytes)*9/8))), k.records...)
	}
	k.records = append(k.records, r...)
	return k.records[s.at:]
}

// test decides whether the i-th record is kept, unless that is decided already, and notes its queues.
func (w *chunkReader) test(k *chunk, i int, r segment.Record) bool {
	s := &k.slots[i]
	s.size = uint32(len(r))
	if r.Kind() != segment.KindPublish {
		s.kept = true
		if r.Kind() == segment.KindTopologySnapshot && i+1 < len(k.slots) {
			next := &k.slots[i+1]
			next.kept = true
			return next.size == 0 // otherwise it was read with an earlier block, and may have been dropped
		}
		return true
	}
	if !s.kept {
		if s.Verdict = w.sieve.TestBytes(r); s.Drop {
			return true
		}
	}
	from := len(k.queues)
	if !w.appendQueues(k, r) || w.stopped.Load() {
		return false
	}
	s.Verdict = w.sieve.Test(r, k.queues[from:])
	if s.kept = s.kept || !s.Drop; !s.kept {
		k.queues = k.queues[:from]
	}
	s.queuesFrom, s.queuesTo = uint32(from), uint32(len(k.queues))
	return len(k.queues) <= maxChunkQueues
}

// appendQueues adds the queues of a publish to the chunk's.
func (w *chunkReader) appendQueues(k *chunk, r segment.Record) bool {
	p, err := r.Publish()
	if err != nil {
		return false
	}
	before := len(k.queues)
	if k.queues, err = p.AppendQueues(k.queues); err != nil || len(k.queues) > before {
		return err == nil
	}
	id, interned := p.Set()
	if !interned || k.footer != nil { // in an old-generation file that is rare, and left to the cursor
		return !interned
	}
	w.sets.record = r
	queues, err := w.sets.resolve(id)
	k.queues = append(k.queues, queues...)
	return err == nil
}

// readBlocks reads a compacted file block by block, not in log order, so that each block is tested while the processor's cache has it.
func (w *chunkReader) readBlocks(k *chunk) bool {
	if w.blocks == nil {
		w.blocks, _ = segment.NewBlockReader()
	}
	if w.blocks == nil || !w.listPlaces(k) {
		return false
	}
	header, err := segment.ParseOldHeader(k.file.mapping.Bytes())
	samples := err == nil && header.Required&segment.FeatureSelective != 0 && w.sieve.SamplesBlocks()
	for i, records := range w.inBlock {
		if len(records) == 0 {
			continue
		}
		b := k.footer.Block(k.first + i)
		k.file.warm(b.Offset, b.Offset+int64(b.Compressed)-1)
		dropped := samples && k.footer.OnlyPublishes(k.first+i) && w.dropBlock(k, b, records)
		if !dropped && !w.readBlock(k, b, records) {
			return false
		}
	}
	return true
}

// listPlaces gives the chunk a slot for each record, and sorts the records by block.
func (w *chunkReader) listPlaces(k *chunk) bool {
	blocks, slots := k.last-k.first+1, 0
	w.inBlock = slices.Grow(w.inBlock[:0], blocks)[:blocks]
	for i := range w.inBlock {
		w.inBlock[i] = w.inBlock[i][:0]
	}
	for at := range k.footer.InWindows(k.first, k.last+1) {
		if at.Block < k.first || at.Block > k.last {
			return false
		}
		if i := at.Block - k.first; k.from <= at.LSN && at.LSN <= k.to {
			w.inBlock[i] = append(w.inBlock[i], blockRecord{at.LSN, at.Time, int32(slots), int32(at.Place)})
			slots++
		}
	}
	if slots == 0 {
		return false
	}
	k.resize(slots)
	k.slots[0].kept = true
	return true
}

// dropBlock reports whether the sieve has dropped a block by its first record.
func (w *chunkReader) dropBlock(k *chunk, b segment.OldBlock, records []blockRecord) bool {
	if slices.ContainsFunc(records, func(r blockRecord) bool { return k.slots[r.slot].kept }) {
		return false
	}
	var v Verdict
	first, from := w.blocks.Sample(k.file.mapping.Bytes(), b), len(k.queues)
	if first != nil && w.appendQueues(k, first) {
		v = w.sieve.TestBlock(first, records[len(records)-1].lsn, k.queues[from:])
	}
	k.queues = k.queues[:from]
	if v.Drop {
		for _, r := range records {
			k.slots[r.slot] = slot{Verdict: v, size: uint32(b.Raw / b.Count)}
		}
	}
	return v.Drop
}

func (w *chunkReader) readBlock(k *chunk, b segment.OldBlock, records []blockRecord) bool {
	raw, err := w.blocks.Block(k.file.mapping.Bytes(), b) // the block's checksum covers its records
	if err != nil {
		return false
	}
	for _, at := range records { // in a loop of its own, so that the cache misses overlap
		k.slots[at.slot].timeMs = at.timeMs
	}
	for _, at := range records {
		slot := &k.slots[at.slot]
		record, err := segment.RecordAt(raw, int(at.place))
		if err != nil || record.LSN() != at.lsn || !w.test(k, int(at.slot), record) {
			return false
		}
		if slot.kept && !k.keep(slot, record).Valid() {
			return false
		}
	}
	return true
}
