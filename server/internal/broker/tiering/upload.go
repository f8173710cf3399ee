package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// stepFragments is how many fragments a stream uploads before it logs them, and gives other streams their turn.
	stepFragments = 16
	// putAttempts is how often a fragment is put before its run is given up.
	putAttempts = 3
	// entryOverhead is about what a fragment's entry adds to its record.
	entryOverhead = 32
)

// contents has the memory for building fragments.
var contents = sync.Pool{New: func() any { return new([]byte) }}

// upload is one fragment on its way. Its goroutine owns the fields until it ends.
type upload struct {
	object cold.Object
	first  cold.Point // before its first message
	err    error
}

// upload uploads fragments while at least some bytes are pending, and logs those that follow each other without a failure.
func (s *stream) upload(ctx context.Context, least int64) error {
	t := s.tier
	if t.cfg.Writer == nil && t.cfg.ReadsElsewhere {
		return errOnlyReads
	} else if t.cfg.Writer == nil {
		return errNoBackup
	}
	var from cold.Point
	var pending int64
	var part *cold.Part
	s.locked(func() {
		if from, pending, part = s.Uploaded(), s.Pending(), s.queue.AsStream().State().Cold; s.lost {
			from, pending, least = s.LocalStart(), s.LocalBytes(), 1
		}
	})
	if pending < least {
		return nil
	}
	folder, err := s.folderAfter(part, from)
	if err != nil {
		return err
	}
	uploads, err := s.putAll(ctx, folder, from, pending-least)
	if failed := slices.IndexFunc(uploads, func(u *upload) bool { return u.err != nil }); failed >= 0 {
		uploads, err = uploads[:failed], uploads[failed].err
	}
	if s.run = ""; len(uploads) == 0 {
		return err
	}
	if s.lost { // the point becomes the end of an older run, so no earlier message may be younger
		from.Time = cmp.Or(uploads[0].first.Time, uploads[0].object.End.Time)
	}
	change := &cold.Part{Runs: []cold.Run{{Folder: folder, From: from, End: uploads[len(uploads)-1].object.End}}}
	if part.Last() == nil {
		change.First, change.Local = uploads[0].first, uploads[0].first
	}
	if err := s.log(change); err != nil {
		return err
	}
	if s.lost = false; err == nil {
		s.run = folder
	}
	return err
}

// folderAfter returns the folder for the fragments after a point: that of the stream's last run if this term may continue it.
func (s *stream) folderAfter(part *cold.Part, from cold.Point) (string, error) {
	t := s.tier
	origin, err := t.cfg.Writer.Origin()
	if err != nil {
		return "", err
	}
	if last := part.Last(); last != nil && last.Folder == s.run && last.End == from && !s.lost {
		if begun, _ := cold.ParseFolder(s.run); begun.Line == origin.Line {
			return s.run, nil
		}
	}
	origin.Begun = t.cfg.Store.Log.Last()
	for first := t.firstRun.Load(); first == 0 || uint64(origin.Begun) < first; first = t.firstRun.Load() {
		t.firstRun.CompareAndSwap(first, uint64(origin.Begun))
	}
	return cold.NewFolder(origin), nil
}

// putAll uploads the fragments that begin within some bytes after a point, and waits for them.
func (s *stream) putAll(ctx context.Context, folder string, from cold.Point, within int64) (uploads []*upload, err error) {
	t, limit := s.tier, from.Bytes+within
	var putting sync.WaitGroup
	defer putting.Wait()
	failed := make(chan struct{}, 1)
	for len(uploads) < stepFragments && from.Bytes <= limit && len(failed) == 0 {
		var records []queue.Planned
		var end cold.Point
		s.locked(func() { records, end, err = s.Plan(from) })
		if err != nil || len(records) == 0 {
			return uploads, err
		}
		// A fragment has only safe records, so it is right in every history that logs it.
		if err := t.term().AwaitSafeAndSynced(ctx, end.Record); err != nil {
			return uploads, err
		}
		size := end.Bytes - from.Bytes + int64(len(records))*entryOverhead
		release, err := t.cfg.Pool.uploads.acquire(ctx, size)
		if err != nil {
			return uploads, err
		}
		u := &upload{object: cold.Object{Folder: folder, From: from.Offset, After: from.Record, End: end}, first: from}
		putting.Go(func() {
			defer release()
			if u.err = s.put(ctx, u, records, size); u.err != nil {
				chans.Signal(failed)
			}
		})
		uploads, from = append(uploads, u), end
	}
	return uploads, nil
}

// put builds a fragment of about some size, and uploads it.
func (s *stream) put(ctx context.Context, u *upload, records []queue.Planned, size int64) (err error) {
	buffer := contents.Get().(*[]byte)
	content, err := s.build(ctx, slices.Grow((*buffer)[:0], int(size)), u, records)
	if err != nil {
		return err
	}
	u.object = u.object.With(content)
	for attempt := 1; ; attempt++ {
		if err = s.tier.cfg.Writer.Put(ctx, u.object, content); err == nil {
			break
		}
		if attempt == putAttempts || !chans.Sleep(ctx, time.Duration(attempt)*firstPause) {
			return err // a call that has been given up may still read the content
		}
	}
	if *buffer = content; cap(content) <= 2*cold.FragmentBytes {
		contents.Put(buffer)
	}
	return nil
}

// build appends the entries of a fragment, and fills in its times.
func (s *stream) build(ctx context.Context, content []byte, u *upload, records []queue.Planned) ([]byte, error) {
	t := s.tier
	view, numbers := t.cfg.Store.Log.NewView(), make([]segment.LSN, len(records))
	defer view.Release()
	for i := range records {
		numbers[i] = records[i].LSN
	}
	u.first.Offset, u.first.Time = records[0].Offset, 0
	for i, r := range records {
		// As for consumers, the reads of all streams count together, so a file that many upload from is read in bulk. Preload's would not.
		if view.WantsPrefetch() {
			view.Prefetch(slices.Values(numbers[i:]))
		}
		err := view.Read(r.LSN, func(record segment.Record) error {
			r.Record = record
			extended := cold.AppendEntry(content, &r.Entry)
			if copied := segment.Record(extended[len(extended)-len(record):]); !copied.Valid() {
				return fmt.Errorf("record %d: %w", r.LSN, segment.ErrCorrupt)
			}
			content, u.object.End.Time = extended, max(u.object.End.Time, record.Time())
			u.first.Time = min(cmp.Or(u.first.Time, record.Time()), record.Time())
			return nil
		})
		if err := cmp.Or(ctx.Err(), s.mayLeaveOut(r.LSN, err)); err != nil {
			return nil, err
		}
	}
	if u.object.End.Time == 0 { // all are damaged, and must not make older messages expire
		u.object.End.Time = t.cfg.Now()
	}
	return content, nil
}

// mayLeaveOut returns the error of a read, unless the record is lost for good. Its offset then stays a gap, as it is for local readers.
func (s *stream) mayLeaveOut(lsn segment.LSN, err error) error {
	t := s.tier
	switch {
	case err == nil:
		return nil
	case lsn <= s.queue.AsStream().State().After: // retention has removed it meanwhile
		return errWaits
	case errors.Is(err, wal.ErrUnreadable) || !errors.Is(err, segment.ErrCorrupt) && !errors.Is(err, wal.ErrGone) || t.cfg.AwaitsRepair(lsn):
		return err
	}
	var deleted bool
	s.locked(func() { deleted = s.queue.Deleted() })
	if deleted {
		return errWaits
	}
	t.cfg.Logger.Error("message cannot be read from the log, so the stream's cold part lacks it; see 'millrace log verify'",
		"queue", s.queue.Name, "vhost", s.host.Name, "lsn", lsn, "error", err)
	return nil
}
