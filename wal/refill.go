package wal

import (
	"errors"
	"math"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Refill fetches the segments that a closed log lacks before its newest one, or that are wholly unreadable. first is the record at which
// the log must begin, or 0 if that is unknown. store must put each segment in place, as [ReplaceFile] does.
//
// Two logs that have a batch with the same term and number agree in all earlier ones, so the segment after a gap proves what was in it.
// Gaps before a compacted file stay: it may have dropped the acknowledgements of messages that the fetched segments would bring back.
func Refill(dir string, first segment.LSN, source PieceSource, store func(path string, data []byte) error) error {
	files, _, err := logFiles(dir)
	if err != nil {
		return err
	}
	r := refiller{dir: dir, source: source, store: store}
	for _, f := range slices.Backward(files) {
		err := inspect(f.path, func(c *candidate, _ *segment.OldDecoder) (err error) {
			if last, known := c.lastLSN(); known {
				err = r.fillBackTo(last+1, c.header.Epoch)
			}
			batch, _ := segment.ParseBatch(c.mapping.Bytes(), segment.HeaderSize, c.header.Epoch) // zero if it is damaged
			r.next = batch.BatchHeader
			return err
		})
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
	return r.fillBackTo(first, 0)
}

// refiller is the state of one Refill, which goes from the newest file to the oldest.
type refiller struct {
	dir    string
	source PieceSource
	store  func(string, []byte) error
	next   segment.BatchHeader // the first batch of the file handled last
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
		h, err := segment.ParseHeader(data)
		if err != nil {
			continue
		}
		scan := segment.ScanFile(data, segment.ScanConfig{Epoch: h.Epoch, First: h.Base})
		if len(scan.Damages) > 0 || scan.Last+1 != r.next.First {
			continue
		}
		scan.Synced = r.next.Synced
		data = segment.AppendScannedFooter(data[:scan.End], scan.Summary, scan.Places, scan.Sets, scan.End)
		segment.RestampFile(data, h.Epoch, (r.next.Epoch>>32-1)<<32|h.Epoch&math.MaxUint32, min(scan.Synced, h.Base-1), scan.Synced)
		return data
	}
	return nil
}
