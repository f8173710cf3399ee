package wal

import (
	"cmp"
	"errors"
	"math"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Refill fetches the files that a log lacks before its newest one, or that are wholly unreadable. inventory is that of [Member]. first is
// the record at which the log must begin, or 0 if that is unknown. store gets each file; [ReplaceFile] puts it into a closed log.
//
// Two logs that have a batch with the same term and number agree in all earlier ones, so the segment after a gap proves what was in it.
// Before a compacted file that is not enough, and only the files in the inventory are accepted.
//
// Refill does not read the files that h knows.
func (h *Heads) Refill(dir, inventory string, first segment.LSN, source PieceSource, store func(path string, data []byte) error) error {
	files, _, err := logFiles(dir)
	if err != nil || len(files) == 0 {
		return err
	}
	var failures []error
	var restored listedFile // the newest compacted file that was fetched
	for _, f := range loadInventory(inventory).lost(h, files, cmp.Or(first, files[0].name.base)) {
		data, err := f.fetch(source)
		if err == nil {
			err = store(filepath.Join(dir, f.Name), data)
		}
		if failures = append(failures, err); err == nil && parseName(f.Name).kind == oldKind {
			restored = f
		}
	}
	if restored.Last != 0 {
		files, first = slices.DeleteFunc(files, func(f namedFile) bool { return f.name.base <= restored.Last }), restored.Last+1
	}
	r := refiller{heads: h, dir: dir, source: source, store: store}
	return errors.Join(append(failures, r.fillGaps(files, first, restored.Epoch))...)
}

// refiller is the state of one Refill, which goes from the newest file to the oldest.
type refiller struct {
	heads  *Heads
	dir    string
	source PieceSource
	store  func(string, []byte) error
	next   segment.BatchHeader // the first batch of the file handled last
}

// fillGaps fetches the segments that are missing after the newest compacted file, or else from record first on. epoch is that of the file
// before that record.
func (r *refiller) fillGaps(files []namedFile, first segment.LSN, epoch uint64) error {
	for _, f := range slices.Backward(files) {
		err := r.fillAfter(f.path)
		if err != nil && !errors.As(err, new(Fault)) && !errors.Is(err, ErrUnreadable) {
			return err
		}
		if f.name.kind == oldKind {
			return nil
		}
	}
	if first == 0 {
		return nil
	}
	return r.fillBackTo(first, epoch)
}

// fillAfter fetches the segments between a file and r.next, and moves r.next to that file.
func (r *refiller) fillAfter(path string) error {
	if head := r.heads.lookup(path); head != nil {
		err := r.fillBackTo(head.Last+1, head.Epoch)
		r.next = segment.BatchHeader{Epoch: head.Epoch, First: head.Key.Base, Term: head.Batch.Term, Synced: head.Batch.Synced}
		return err
	}
	return inspect(path, func(c *candidate, _ *segment.OldDecoder) (err error) {
		if last, known := c.lastLSN(); known {
			err = r.fillBackTo(last+1, c.header.Epoch)
		}
		batch, _ := segment.ParseBatch(c.mapping.Bytes(), segment.HeaderSize, c.header.Epoch) // zero if it is damaged
		r.next = batch.BatchHeader
		return err
	})
}

// fillBackTo fetches the segments from record first up to r.next. epoch is that of the file before them.
func (r *refiller) fillBackTo(first segment.LSN, epoch uint64) error {
	for r.next.First > first {
		data := r.fetch()
		batch, ok := segment.PeekBatch(data, segment.HeaderSize, segment.BatchEpoch(data, segment.HeaderSize))
		if !ok || batch.First < first || batch.Epoch>>32 <= epoch>>32 {
			return errNoSoundCopy(r.next.First - 1)
		}
		if err := r.store(filepath.Join(r.dir, segmentName(batch.First)), data); err != nil {
			return err
		}
		r.next = batch
	}
	return nil
}

// fetch returns the segment that ends before r.next, with an epoch and watermarks that fit there, or nil.
func (r *refiller) fetch() []byte {
	for data := range r.source(Piece{Before: r.next.First, Term: r.next.Term}) {
		if sealed, h := sealFetched(data, r.next.First-1, r.next.Synced); sealed != nil {
			epoch := (r.next.Epoch>>32-1)<<32 | h.Epoch&math.MaxUint32
			segment.RestampFile(sealed, h.Epoch, epoch, min(r.next.Synced, h.Base-1), r.next.Synced)
			return sealed
		}
	}
	return nil
}

// sealFetched gives another member's segment a footer. It returns nil if the segment is damaged or does not end with record last.
func sealFetched(data []byte, last, synced segment.LSN) ([]byte, segment.Header) {
	h, err := segment.ParseHeader(data)
	if err != nil {
		return nil, h
	}
	scan := segment.ScanFile(data, segment.ScanConfig{Epoch: h.Epoch, First: h.Base})
	if len(scan.Damages) > 0 || scan.Last != last {
		return nil, h
	}
	scan.Synced = synced
	return segment.AppendScannedFooter(data[:scan.End], scan.Summary, scan.Places, scan.Sets, scan.End), h
}
