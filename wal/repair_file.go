package wal

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// RepairFile returns the contents of a damaged file, with the damaged parts taken from other members of its cluster. It changes nothing,
// and returns nil if it finds no damage.
//
// The result has exactly the records that the file had, committed or not, so the member forgets nothing that it has acknowledged. The sound
// rest of the file proves that: a record must match its batch's checksum, a batch its segment's term, and a block the footer's checksum.
func RepairFile(path string, source PieceSource) (repaired []byte, err error) {
	err = inspect(path, func(c *candidate, decoder *segment.OldDecoder) (err error) {
		if c.old != nil {
			repaired, err = repairOld(c, decoder, source)
			return err
		}
		m := segmentRepairer{file: c, source: source, data: c.readableBytes()}
		if err = m.run(); m.changed {
			repaired = m.data
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("repair %s: %w", path, err)
	}
	return repaired, nil
}

// ReplaceFile stores the result of RepairFile in a closed log. A crash leaves the old file or the new one, and a backup that shares the old
// file does not change.
func ReplaceFile(path string, repaired []byte) error {
	lock, err := lockDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer lock.Close()
	temporary := filepath.Join(filepath.Dir(path), oldName(1, 1)+temporarySuffix) // a start removes files with such a name
	file, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	_, err = file.Write(repaired)
	if err := errors.Join(err, platform.Datasync(file), file.Close()); err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return errors.Join(os.Rename(temporary, path), lock.File.Sync())
}

// readableBytes returns a copy of the file, with zeros for unreadable pages.
func (c *candidate) readableBytes() []byte {
	data, page, mappings := make([]byte, c.size), os.Getpagesize(), mappingsOf([]*candidate{c})
	for at := 0; at < len(data); at += page {
		_ = guarded(mappings, func() error { copy(data[at:min(at+page, len(data))], c.mapping.Bytes()[at:]); return nil }) // the zeros stay
	}
	return data
}

func errNoSoundCopy(lsn segment.LSN) error {
	return fmt.Errorf("no other node has sent a matching copy of record %d", lsn)
}

// segmentRepairer is the state of one RepairFile of a segment.
type segmentRepairer struct {
	file    *candidate
	source  PieceSource
	data    []byte
	changed bool
	sound   []segment.BatchHeader // of each run of sound batch headers, the first
	synced  segment.LSN           // the watermark of the last sound header
}

func (m *segmentRepairer) run() error {
	c := m.file
	last, err := m.survey()
	if err == nil && c.fault != nil {
		err = m.fetchHeader()
	}
	if err != nil {
		return err
	}
	at := segment.HeaderSize
	for next := c.base; next <= last; {
		batch, err := segment.ParseBatch(m.data, at, c.header.Epoch)
		if err != nil || batch.First != next {
			if batch, err = m.fetchBatch(at, next); err != nil {
				return err
			}
		}
		for _, record := range batch.Records() {
			if !record.Valid() && !m.fetchRecord(record, next) {
				return errNoSoundCopy(next)
			}
			next++
		}
		at += batch.Length
	}
	scan := segment.ScanFile(m.data[:at], segment.ScanConfig{Epoch: c.header.Epoch, First: c.base})
	if len(scan.Damages) > 0 || scan.Last != last {
		return errNoSoundCopy(last)
	}
	if c.footer != nil { // its tables may be damaged, or list records as lost
		m.changed = m.changed || c.footer.Check() != nil
		scan.Synced, scan.Closed = c.footer.Synced, c.footer.Closed
		m.data = segment.AppendScannedFooter(m.data[:at], scan.Summary, scan.Places, scan.Sets, int64(at))
	}
	return nil
}

// survey notes the sound batch headers, and returns the segment's last record.
func (m *segmentRepairer) survey() (last segment.LSN, err error) {
	c, next := m.file, segment.LSN(0)
	scan := segment.ScanFile(m.data, segment.ScanConfig{Epoch: c.header.Epoch, First: c.base, OnBatch: func(b segment.BatchView) {
		if b.First != next {
			m.sound = append(m.sound, b.BatchHeader)
		}
		next, m.synced = b.Last()+1, b.Synced
	}})
	if len(m.sound) == 0 {
		return 0, errors.New("no batch header is sound, so the segment's term is unknown")
	}
	if c.footer != nil {
		return c.footer.Last, nil
	}
	files, _, err := logFiles(filepath.Dir(c.path))
	if i := slices.IndexFunc(files, func(f namedFile) bool { return f.name.base > c.base }); i >= 0 {
		return files[i].name.base - 1, err
	}
	return scan.Last, err
}

// fetchHeader replaces the segment's header.
func (m *segmentRepairer) fetchHeader() error {
	for piece := range m.source(Piece{Segment: m.file.base}) {
		if h, err := segment.ParseHeader(piece); err == nil && h.Base == m.file.base {
			h.Epoch, h.FileSize, m.changed = m.file.header.Epoch, m.file.size, true
			h.Required |= m.file.header.Required // the file may lack the snapshot that the other one has
			copy(m.data, segment.AppendHeader(nil, h))
			return nil
		}
	}
	return errors.New("no other node has sent the segment's header")
}

// fetchBatch replaces a batch whose checksum fails. Records of the new one may be damaged.
func (m *segmentRepairer) fetchBatch(at int, first segment.LSN) (segment.BatchView, error) {
	synced := m.synced // watermarks must not decrease, from file to file either
	if i := slices.IndexFunc(m.sound, func(h segment.BatchHeader) bool { return h.First > first }); i >= 0 {
		synced = min(m.sound[i].Synced, first-1)
	}
	for piece := range m.source(Piece{Segment: m.file.base, Offset: at}) {
		batch, err := segment.ParseBatch(piece, 0, segment.BatchEpoch(piece, 0))
		if err != nil || batch.First != first || batch.Term != m.sound[0].Term {
			continue
		}
		batch.Restamp(m.file.header.Epoch, synced)
		for place, record := range batch.Records() { // the other node may be damaged in the same batch
			if own, err := segment.RecordAt(m.data, at+place); err == nil && sameChecksum(own, record) && own.Valid() {
				copy(record, own)
			}
		}
		m.data = append(m.data, make([]byte, max(0, at+batch.Length-len(m.data)))...) // the file may be cut short
		copy(m.data[at:], piece[:batch.Length])
		m.changed = true
		return segment.ParseBatch(m.data, at, m.file.header.Epoch)
	}
	return segment.BatchView{}, errNoSoundCopy(first)
}

// fetchRecord overwrites a damaged record of a batch whose checksum holds.
func (m *segmentRepairer) fetchRecord(damaged segment.Record, lsn segment.LSN) bool {
	for record := range m.source.records(lsn) {
		if sameChecksum(record, damaged) {
			copy(damaged, record)
			m.changed = true
			return true
		}
	}
	return false
}

// sameChecksum compares the length and checksum fields of two records, which are the bytes that a batch's checksum covers.
func sameChecksum(a, b segment.Record) bool { return bytes.Equal(a[:8], b[:8]) }
