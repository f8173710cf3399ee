package wal

import "github.com/millrace-mq/millrace/segment"

// No table lists a segment's batches. But the table of records does lead to them: a batch's header lies just before its first record.
const (
	// longBatch is the length from which following the headers, a page each, reads less than looking for one among the records.
	longBatch = 256 << 10
	// probeStep is how much is read at once in looking for a header.
	probeStep = 32 << 10
)

// skipBatches returns the offset from which to walk a segment's batches to the first one that is wanted. All batches after a wanted one
// must be wanted too. Damage only makes the walk longer. The caller holds a lease.
func (s *segmentFile) skipBatches(wanted func(segment.BatchHeader) bool) int {
	start := segment.HeaderSize
	_ = s.guarded(func() error { start = s.bisectBatches(wanted); return nil })
	return start
}

func (s *segmentFile) bisectBatches(wanted func(segment.BatchHeader) bool) int {
	high := s.lastLSN() + 1 // read before the end, which is stored first
	data, at := s.mapping.Bytes()[:s.end.Load()], segment.HeaderSize
	var skipped batchPlace // the last batch that was jumped to
	for at < len(data) {
		s.bringIn(at, segment.BatchHeaderSize)
		h, ok := segment.PeekBatch(data, at, s.epoch)
		if !ok || wanted(h) {
			break
		}
		at += h.Length
		low := max(h.Last()+1, s.base)
		if h.Length >= longBatch || low >= high {
			continue
		}
		middle := low + (high-low)/2
		if b, found := s.firstBatchIn(data, middle, high); found && b.at >= at && !wanted(b.BatchHeader) {
			at, skipped = b.at, b
		} else {
			high = middle
		}
	}
	if skipped.file != nil { // its header decides about all batches before it, so it must be sound
		s.bringIn(skipped.at, skipped.Length)
		if _, err := segment.ParseBatch(data, skipped.at, s.epoch); err != nil {
			return segment.HeaderSize
		}
	}
	return at
}

// firstBatchIn returns the first batch that begins at record from or later, and before record to.
func (s *segmentFile) firstBatchIn(data []byte, from, to segment.LSN) (_ batchPlace, found bool) {
	p, loaded := s.places.Load(), 0
	for lsn := from; lsn < to; lsn++ {
		at := int(s.place(p, lsn)) - segment.BatchHeaderSize
		if at < segment.HeaderSize || at >= len(data) { // the record is lost, or the table damaged
			continue
		}
		if at+segment.BatchHeaderSize > loaded {
			s.bringIn(at, probeStep)
			loaded = at + probeStep
		}
		if h, ok := segment.PeekBatch(data, at, s.epoch); ok && h.First == lsn {
			return batchPlace{s, at, h}, true
		}
	}
	return batchPlace{}, false
}

// bringIn reads the pages of some bytes before the segment's end from the disk, and no others.
func (s *segmentFile) bringIn(at, length int) {
	if r := s.pages(int64(at), min(int64(at+length), s.end.Load())); !r.cached() {
		r.read()
	}
}
