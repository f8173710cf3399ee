package wal

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/segment"
)

// ErrDiverged marks a follower's log that is not a prefix of its leader's.
var ErrDiverged = errors.New("the logs of leader and follower differ")

// Entry is one batch of a leader's log, with what a follower needs to store it in the same segment.
type Entry struct {
	// Batch is the batch as the leader wrote it.
	Batch []byte
	// Begins says that it is the first batch of a segment, and Continues that this segment has no topology snapshot.
	Begins, Continues bool
	// FileSize is enough bytes for the whole segment.
	FileSize int64
	// Vital lets [Log.Adopt] use the log's reserve and go below Config.KeepFree. The follower sets it, not the leader.
	Vital bool
}

// parse checks the batch and each of its records.
func (e *Entry) parse() (segment.BatchView, error) {
	batch, err := parseWhole(e.Batch, 0, segment.BatchEpoch(e.Batch, 0))
	if err == nil && batch.Length != len(e.Batch) {
		err = &segment.CorruptError{Offset: int64(batch.Length), LSN: batch.First, Reason: "bytes follow the batch"}
	}
	return batch, err
}

// parseWhole is [segment.ParseBatch], and also checks the number and checksum of each record.
func parseWhole(data []byte, at int, epoch uint64) (segment.BatchView, error) {
	batch, err := segment.ParseBatch(data, at, epoch)
	if err != nil {
		return batch, err
	}
	next := batch.First
	for place, record := range batch.Records() {
		if record.LSN() != next || !record.Valid() {
			return batch, &segment.CorruptError{Offset: int64(place), LSN: next, Reason: "record is damaged or misplaced"}
		}
		next++
	}
	return batch, nil
}

// Continues checks that the log is a continuation of a follower's: it must have the follower's last record, unless it has retired or
// compacted that. Records carry times, so two logs that have parted differ in every later record. The error matches ErrDiverged.
func (r *Reader) Continues(follower *Log) error {
	last := follower.Last()
	if last > r.Last() {
		return fmt.Errorf("%w: the leader's ends with record %d, the follower's with %d", ErrDiverged, r.Last(), last)
	}
	if s := r.find(last); s == nil || s.old != nil {
		return nil
	}
	theirs, ours := &View{files: &r.fileList}, follower.NewView()
	defer theirs.Release()
	defer ours.Release()
	err := theirs.Read(last, func(a segment.Record) error {
		return ours.Read(last, func(b segment.Record) error {
			if !bytes.Equal(a, b) {
				return fmt.Errorf("%w in record %d", ErrDiverged, last)
			}
			return nil
		})
	})
	if errors.Is(err, ErrGone) {
		return nil
	}
	return err
}

// Entries reads a log batch by batch, for a follower. Unlike a Cursor it never skips a record. One goroutine uses it at a time.
type Entries struct {
	view View
	next segment.LSN

	// The batch that begins with record next is at this offset, if it is in the file with this epoch.
	epoch uint64
	at    int

	batch []byte
}

// Entries starts at the batch that begins with record from.
func (r *Reader) Entries(from segment.LSN) *Entries {
	return &Entries{view: View{files: &r.fileList}, next: from}
}

// Entries starts at the batch that begins with record from. It also reads batches that are still in the write buffer.
func (l *Log) Entries(from segment.LSN) *Entries { return &Entries{view: *l.NewView(), next: from} }

// Next returns the next entry, which is valid until the next call. The error matches ErrNotWritten at the end of the log: call
// [Reader.Refresh] and try again. It matches ErrGone if the batch was retired or compacted, and ErrDiverged if no batch begins with the
// next record.
func (e *Entries) Next() (Entry, error) {
	entry, batch, err := e.AppendNext(e.batch[:0])
	e.batch = batch
	return entry, err
}

// AppendNext is like Next, but appends the batch to dst and returns the result too.
func (e *Entries) AppendNext(dst []byte) (Entry, []byte, error) {
	entry, err := e.nextInto(&dst)
	return entry, dst, err
}

func (e *Entries) nextInto(dst *[]byte) (Entry, error) {
	defer e.view.Release()
	for listed := false; ; listed = true {
		s, err := e.view.at(e.next)
		if errors.Is(err, segment.ErrCorrupt) && !listed && e.view.log == nil && e.view.files.refreshFor(nil) {
			continue // a file seems to be missing: it may have been replaced while the directory was listed
		}
		if err != nil {
			return Entry{}, err
		}
		if s.old != nil {
			return Entry{}, fmt.Errorf("record %d: %w (%s is compacted)", e.next, ErrGone, s.path)
		}
		entry, err := e.read(s, dst)
		if err == nil {
			return entry, nil
		}
		e.view.Release()
		if s.gone() == nil || !e.view.files.refreshFor(s) {
			return Entry{}, fmt.Errorf("%s: %w", s.path, err)
		}
	}
}

// read copies the next batch and then checks the copy, because the writer may reuse the file at any time.
func (e *Entries) read(s *segmentFile, dst *[]byte) (Entry, error) {
	at, extended := segment.HeaderSize, *dst
	if e.epoch == s.epoch {
		at = e.at
	} else if e.next > s.base {
		at = s.skipBatches(func(h segment.BatchHeader) bool { return h.Last() >= e.next })
	}
	err := s.guarded(func() error {
		data := s.mapping.Bytes()[:s.end.Load()]
		for {
			header, ok := segment.PeekBatch(data, at, s.epoch)
			switch {
			case !ok:
				return &segment.CorruptError{Offset: int64(at), LSN: e.next, Reason: "no batch"}
			case header.First == e.next:
				if from, to := int64(at), int64(at+header.Length); (s.sealed() || s.bypassed.Load()) && !s.buffered.has(from, from+1) {
					if s.warm(from, to) {
						e.view.waited()
					}
				}
				extended = append(extended, data[at:at+header.Length]...)
				return nil
			case header.Last() >= e.next:
				return fmt.Errorf("%w: no batch begins with record %d", ErrDiverged, e.next)
			}
			at += header.Length
		}
	})
	if err != nil {
		return Entry{}, err
	}
	copied := extended[len(*dst):]
	batch, err := parseWhole(copied, 0, s.epoch)
	if err != nil {
		return Entry{}, err
	}
	e.next, e.epoch, e.at, *dst = batch.Last()+1, s.epoch, at+batch.Length, extended
	return Entry{Batch: copied, Begins: batch.First == s.base, Continues: s.continues, FileSize: s.size}, nil
}
