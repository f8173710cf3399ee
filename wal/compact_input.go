package wal

import (
	"fmt"

	"github.com/millrace-mq/millrace/segment"
)

// A compaction reads only the records that may survive, if a file's footer tells which those are. Freeing a dead file then costs a read
// of its tables. Damage to the other records goes unnoticed, and disappears with them.

// read passes the records of one input to the filter.
func (r *compaction) read(s *segmentFile) error {
	r.sets = map[uint64][]segment.QueueID{}
	if s.old != nil {
		r.done.Records += s.old.head.Records()
		return r.readBlocks(s)
	}
	r.done.Records += int(s.lastLSN() + 1 - s.base)
	if r.Needed != nil && r.messagesOnly && s.places.Load().footer.HasFlags() {
		// The check is repeated, because the disk may have failed since, and a record that is missed here is lost.
		if footer := s.loadTables(); footer.HasFlags() && s.guarded(footer.Check) == nil {
			return r.readSelected(s, footer)
		}
	}
	return r.readBatches(s)
}

// loadTables reads the tables of a sealed segment from the disk, and none of its records. The caller holds a lease.
func (s *segmentFile) loadTables() *segment.Footer {
	if p := s.places.Load(); p.rebuilt == nil {
		s.pages(p.footer.EntryOffset(0), p.footer.EntryOffset(p.footer.Count()+p.footer.SetCount())).fetch()
	}
	return s.checkedPlaces().footer
}

// readBatches reads all batches of a segment. Each must be sound and follow the one before.
func (r *compaction) readBatches(s *segmentFile) error {
	data := s.mapping.Bytes()[:s.end.Load()]
	next, plan := s.base, readPlan{file: s, job: r.job}
	plan.add(0, int64(len(data)))
	for at := segment.HeaderSize; at < len(data); {
		plan.loadTo(int64(at + blockSize))
		batch, err := segment.ParseBatch(data, at, s.epoch)
		if err != nil {
			return err
		}
		plan.loadTo(int64(at + batch.Length))
		for place, record := range batch.Records() {
			if record.LSN() != next || !record.Valid() {
				return errMisplaced(int64(place), next)
			}
			next++
			if err := r.record(record, batch.Time); err != nil {
				return err
			}
		}
		at += batch.Length
		if err := r.step(int64(batch.Length)); err != nil {
			return err
		}
	}
	if next != s.lastLSN()+1 {
		return &segment.CorruptError{Offset: int64(len(data)), LSN: next, Reason: "records are missing"}
	}
	return nil
}

func errMisplaced(at int64, lsn segment.LSN) error {
	return &segment.CorruptError{Offset: at, LSN: lsn, Reason: "record is damaged or misplaced"}
}

// selected names a record and the first record of its batch, by their positions in a footer.
type selected struct{ record, batch int32 }

// selectRecords returns the records of a segment that may survive, and the route sets that they may refer to.
func (r *compaction) selectRecords(footer *segment.Footer) (records []selected) {
	wanted := segment.Lasting
	if r.ReadsLocal {
		wanted |= segment.Local
	}
	lastNeeded := footer.Count() - 1
	for lastNeeded >= 0 && !r.Needed(footer.First+segment.LSN(lastNeeded)) {
		lastNeeded--
	}
	batch, sets := 0, 0
	for i := range footer.Count() {
		flags, isSet := footer.Flags(i), sets < footer.SetCount() && footer.Set(sets) == i
		if flags&segment.BeginsBatch != 0 {
			batch = i
		}
		if isSet {
			sets++
		}
		if flags&wanted != 0 || i <= lastNeeded && (isSet || r.Needed(footer.First+segment.LSN(i))) {
			records = append(records, selected{int32(i), int32(batch)})
		}
	}
	return records
}

// readSelected reads the records of selectRecords, and the headers of their batches.
func (r *compaction) readSelected(s *segmentFile, footer *segment.Footer) error {
	records, plan := r.selectRecords(footer), readPlan{file: s, job: r.job}
	for _, sel := range records {
		first, at := footer.At(int(sel.batch)), footer.At(int(sel.record))
		plan.add(first-segment.BatchHeaderSize, first)
		plan.add(at, s.recordEnd(s.base+segment.LSN(sel.record), at))
	}
	data, timeMs, hasAllSets := s.mapping.Bytes()[:footer.End], footer.MinTime, false
	for _, sel := range records {
		lsn, at := s.base+segment.LSN(sel.record), footer.At(int(sel.record))
		if err := r.step(plan.loadTo(s.recordEnd(lsn, at))); err != nil {
			return err
		}
		// A batch's checksum covers a part of each of its records, so only the order of the times can be checked here.
		batch, ok := segment.PeekBatch(data, int(footer.At(int(sel.batch)))-segment.BatchHeaderSize, s.epoch)
		if !ok || batch.First != s.base+segment.LSN(sel.batch) || batch.Time < timeMs || batch.Time > footer.MaxTime {
			return &segment.CorruptError{Offset: at, LSN: lsn, Reason: "batch header is damaged"}
		}
		timeMs = batch.Time
		record, err := segment.RecordAt(data, int(at))
		if err != nil || record.LSN() != lsn || !record.Valid() {
			return errMisplaced(at, lsn)
		}
		if !hasAllSets && record.Kind() == segment.KindPublish && footer.Flags(int(sel.record))&segment.Lasting != 0 {
			hasAllSets, err = true, r.readSets(data, footer)
		}
		if err == nil {
			err = r.record(record, timeMs)
		}
		if err != nil {
			return err
		}
	}
	return r.step(segment.FooterSize(footer.Count(), footer.SetCount()))
}

// readSets reads all route sets of a segment, for a publish that was selected only by its flag.
func (r *compaction) readSets(data []byte, footer *segment.Footer) error {
	for i := range footer.SetCount() {
		lsn, at := footer.First+segment.LSN(footer.Set(i)), footer.At(footer.Set(i))
		record, err := segment.RecordAt(data, int(at))
		if err != nil || record.LSN() != lsn || !record.Valid() || record.Kind() != segment.KindRouteSet {
			return errMisplaced(at, lsn)
		}
		if err := r.record(record, 0); err != nil {
			return err
		}
	}
	return nil
}

// readBlocks reads the blocks of an old-generation file in which a record may survive. It bypasses the cache, which is for readers.
func (r *compaction) readBlocks(s *segmentFile) error {
	t := s.oldTables()
	if _, err := t.unreadable(s, s.base, s.lastLSN()); err != nil {
		return err
	}
	footer := &t.footer
	if len(t.damages) > 0 {
		d := t.damages[0]
		return &segment.CorruptError{Offset: d.Offset, LSN: d.From, Reason: d.Reason}
	}
	s.pages(footer.End, s.size).fetch()
	if err := footer.Check(); err != nil { // again, as in read
		return err
	}
	wanted, plan := make([]bool, footer.Blocks()), readPlan{file: s, job: r.job}
	for at := range footer.All() {
		wanted[at.Block] = wanted[at.Block] || r.Needed == nil || !footer.OnlyPublishes(at.Block) || r.Needed(at.LSN)
	}
	for i := range wanted {
		if b := footer.Block(i); wanted[i] {
			plan.add(b.Offset, b.Offset+int64(b.Compressed))
		}
	}
	load := func(b segment.OldBlock) ([]byte, error) {
		if err := r.step(plan.loadTo(b.Offset + int64(b.Compressed))); err != nil {
			return nil, err
		}
		return s.old.cache.decoder.Block(s.mapping.Bytes(), b)
	}
	var window openWindow
	for at := range footer.All() {
		if !wanted[at.Block] {
			continue
		}
		record, err := window.record(footer, at, load)
		if err == nil {
			err = r.record(record, at.Time)
		}
		if err != nil {
			return err
		}
	}
	return r.step(s.size - footer.End)
}

// NeededSize returns how many bytes of a sealed file the needed records take, their entries in the footer included. base is the file's
// first record. It reads only the file's tables, and assumes that the records of a block compress equally well.
func (l *Log) NeededSize(base segment.LSN, needed func(segment.LSN) bool) (bytes int64, err error) {
	err = withSealed(&l.fileList, base, func(s *segmentFile) error {
		if s.old != nil {
			s.pages(s.end.Load(), s.size).fetch()
			bytes = s.oldTables().footer.SizeOf(needed)
			return nil
		}
		footer, records := s.loadTables(), 0
		for i := range footer.Count() {
			if lsn, at := base+segment.LSN(i), footer.At(i); at != 0 && needed(lsn) {
				bytes += s.recordEnd(lsn, at) - at
				records++
			}
		}
		bytes += segment.FooterSize(records, 0)
		return nil
	})
	return bytes, err
}

// withSealed is withFile for a file that must be sealed.
func withSealed(f *fileList, base segment.LSN, read func(*segmentFile) error) error {
	return withFile(f, base, func(s *segmentFile) error {
		if !s.sealed() {
			return fmt.Errorf("file of record %d: %w", base, ErrGone)
		}
		return read(s)
	})
}

// withFile calls read with the file that begins with record base. The error matches ErrGone if there is none.
func withFile(f *fileList, base segment.LSN, read func(*segmentFile) error) error {
	s := f.find(base)
	if s == nil || s.base != base {
		return fmt.Errorf("file of record %d: %w", base, ErrGone)
	}
	if err := f.lease(s); err != nil {
		return err
	}
	defer s.mapping.Release()
	defer f.markRead(s)
	return s.guarded(func() error { return read(s) })
}
