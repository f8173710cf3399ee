package wal

import (
	"bytes"
	"iter"
	"path/filepath"

	"github.com/millrace-mq/millrace/segment"
)

// Piece names bytes of another member's log that [RepairFile] or [Heads.Refill] needs: a record, the header or batch at an offset of a segment,
// the whole segment before a batch, or a whole file by its name.
type Piece struct {
	Record  segment.LSN `json:"record,omitempty"`
	Segment segment.LSN `json:"segment,omitempty"` // its first record
	Offset  int         `json:"offset,omitempty"`
	Before  segment.LSN `json:"before,omitempty"` // the first record of a batch
	Term    uint64      `json:"term,omitempty"`   // which that batch must have

	File        string `json:"file,omitempty"`
	Fingerprint string `json:"fingerprint,omitempty"` // which that file must have
}

// PieceSource yields the other members' results of [Reader.Piece]. The receiver may change them.
type PieceSource func(Piece) iter.Seq[[]byte]

// Piece returns a copy of a piece, or nil if the log lacks it. The bytes may be damaged or uncommitted, which RepairFile checks.
func (r *Reader) Piece(p Piece) (piece []byte) {
	if p.File != "" {
		return r.matchingFile(p.File, p.Fingerprint)
	}
	if p.Before != 0 {
		return r.segmentBefore(p.Before, p.Term)
	}
	if p.Record != 0 {
		view := View{files: &r.fileList}
		defer view.Release()
		_ = view.Read(p.Record, func(record segment.Record) error { piece = bytes.Clone(record); return nil }) // piece stays nil
		return piece
	}
	_ = inspect(filepath.Join(r.dir, segmentName(p.Segment)), func(c *candidate, _ *segment.OldDecoder) error { // piece stays nil
		if data := c.mapping.Bytes(); p.Offset == 0 {
			piece = bytes.Clone(data[:segment.HeaderSize])
		} else if h, ok := segment.PeekBatch(data, p.Offset, c.header.Epoch); ok {
			piece = bytes.Clone(data[p.Offset : p.Offset+h.Length])
		}
		return nil
	})
	return piece
}

// matchingFile returns a segment without its footer, or a sound compacted file, provided that it has the fingerprint.
func (r *Reader) matchingFile(name, fingerprint string) (data []byte) {
	_ = inspect(filepath.Join(r.dir, filepath.Base(name)), func(c *candidate, decoder *segment.OldDecoder) error { // data stays nil
		switch {
		case fingerprint == "" || c.fingerprint() != fingerprint:
		case c.old == nil:
			data = bytes.Clone(c.mapping.Bytes()[:c.footer.End])
		case c.sound(decoder):
			data = bytes.Clone(c.mapping.Bytes())
		}
		return nil
	})
	return data
}

// segmentBefore returns a segment without its footer, provided that it or the batch after it has the term. In both cases that term's
// leader had the segment.
func (r *Reader) segmentBefore(next segment.LSN, term uint64) (data []byte) {
	hasTerm := func(first segment.LSN) bool {
		entry, err := r.Entries(first).Next()
		batch, _ := entry.Peek()
		return err == nil && batch.Term == term
	}
	view := View{files: &r.fileList}
	defer view.Release()
	if s, err := view.at(next - 1); err == nil && s.old == nil && (hasTerm(s.base) || hasTerm(next)) && s.gone() == nil {
		_ = s.guarded(func() error { data = bytes.Clone(s.mapping.Bytes()[:s.end.Load()]); return nil }) // data stays nil
	}
	return data
}

// records yields the sound records with a number that the other members have.
func (source PieceSource) records(lsn segment.LSN) iter.Seq[segment.Record] {
	return func(yield func(segment.Record) bool) {
		for piece := range source(Piece{Record: lsn}) {
			if r, err := segment.RecordAt(piece, 0); err == nil && r.LSN() == lsn && r.Valid() && !yield(r) {
				return
			}
		}
	}
}
