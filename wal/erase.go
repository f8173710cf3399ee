package wal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// An erasure has two steps. Hiding takes effect at once: views and cursors remove the messages from the records that they return. A log
// never forgets what it hides while it is open, because a view may still hold a file that has been replaced. Rewriting then removes the
// messages from the files, and scouring from the bytes that belong to no record: see scour.go.
//
// Between the steps, an empty file names the erasure's record, so that a Reader finds it without a scan. Such a mark needs no block on
// a full disk, and one that names another kind of record means nothing.

// Eraser is the part of a Log that erases messages.
type Eraser struct {
	log      *Log
	requests chan chan error // see dropUsedSpares
}

// Hide makes views and cursors remove some messages from now on. It does not block, and may be called with any lock held.
func (e *Eraser) Hide(listed []segment.Erased) { hide(&e.log.fileList, listed) }

func hide(f *fileList, listed []segment.Erased) {
	more := (*erasure.Set)(nil).With(listed)
	for { // most lists come again when their erasure ends
		if before := f.erased.Load(); f.erased.CompareAndSwap(before, before.With(more.Without(before).All())) {
			return
		}
	}
}

// Hidden returns the messages of the unfinished erasures, which the reader hides.
func (r *Reader) Hidden() *erasure.Set { return r.erased.Load() }

// Hidden returns all that the view's log hides. The result changes with each erasure, so a caller can tell that its copy of a record is
// out of date.
func (v *View) Hidden() *erasure.Set { return v.files.erased.Load() }

func (v *View) withoutErased(erased *erasure.Set, record segment.Record) segment.Record {
	record, changed := erased.Apply(record)
	if changed {
		v.sawErased, v.body = true, Body{} // the body must not be sent from the file
	}
	return record
}

// Listed reads the erasure with a record number. It returns nil if the log has no such erasure.
func (e *Eraser) Listed(record segment.LSN) ([]segment.Erased, error) {
	return e.log.NewView().listedIn(record)
}

func (v *View) listedIn(record segment.LSN) (listed []segment.Erased, err error) {
	defer v.Release()
	err = v.Read(record, func(r segment.Record) (err error) {
		if r.Kind() == segment.KindErasure {
			listed, err = r.Erasure()
		}
		return err
	})
	if errors.Is(err, ErrGone) || errors.Is(err, ErrNotWritten) {
		return nil, nil
	}
	return listed, err
}

// hideLocked applies the erasures that the directory marks. It fails rather than show erased messages.
func (r *Reader) hideLocked(marked []segment.LSN) error {
	for _, record := range marked {
		if slices.Contains(r.mu.hidden, record) {
			continue
		}
		listed, err := (&View{files: &r.fileList}).listedIn(record)
		if err != nil {
			return fmt.Errorf("the unfinished erasure in record %d: %w", record, err)
		}
		if listed != nil {
			hide(&r.fileList, listed)
			r.mu.hidden = append(r.mu.hidden, record)
		}
	}
	return nil
}

// Mark tells Readers of an erasure, whose record must have been synced. The mark stays until Unmark, also across restarts.
func (e *Eraser) Mark(record segment.LSN) error {
	if err := os.WriteFile(e.log.file(erasingName(record)), nil, 0o640); err != nil {
		return err
	}
	return e.syncDir()
}

// Unmark undoes Mark.
func (e *Eraser) Unmark(record segment.LSN) error {
	if err := os.Remove(e.log.file(erasingName(record))); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Marked returns the records of the marked erasures.
func (e *Eraser) Marked() ([]segment.LSN, error) { return markedErasures(e.log.cfg.Dir) }

func markedErasures(dir string) (records []segment.LSN, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if n := parseName(entry.Name()); n.kind == erasingFile {
			records = append(records, n.base)
		}
	}
	return records, err
}

func (e *Eraser) syncDir() error {
	err := e.log.disk.sync(e.log.dir)
	if err != nil {
		e.log.fail(err) // the names of other files may be lost with it
	}
	return err
}

// Holds reports whether a file still has one of some hidden messages. It does if a message cannot be read.
func (e *Eraser) Holds(file SegmentInfo, listed *erasure.Set) bool {
	view := e.log.NewView()
	defer view.Release()
	return slices.ContainsFunc(listed.Within(segment.Range{From: file.Base, To: file.Last}), func(message segment.Erased) bool {
		err := view.Read(message.LSN, func(segment.Record) error { return nil })
		return view.sawErased || err != nil && !errors.Is(err, ErrGone)
	})
}

// Stored returns those of some messages that the files have, hidden or not.
func (r *Reader) Stored(listed *erasure.Set) (found []segment.Erased) {
	v := &View{files: &r.fileList}
	for _, message := range listed.All() {
		v.sawErased = false
		_ = v.Read(message.LSN, func(r segment.Record) error { // nothing can read a damaged record
			if _, has := listed.Apply(r); message.IsAt(r.Time()) && (has || v.sawErased) {
				message.Time = r.Time()
				found = append(found, message)
			}
			return nil
		})
		v.Release()
	}
	return found
}

// Rewrite replaces a sealed file by an old-generation file with the same records, but without some messages. Their erasures must be
// safe, because they cannot be taken back. A segment loses its batches, as in [Log.Regroup], which also has the same errors and
// crash safety. Routes stay as they are, so no segment is too wide for it.
func (e *Eraser) Rewrite(ctx context.Context, file SegmentInfo, without *erasure.Set) (Compacted, error) {
	if s := e.log.find(file.Base); s == nil || s.base != file.Base || s.lastLSN() != file.Last {
		return Compacted{}, fmt.Errorf("rewrite %s: %w", file.Path, ErrGone)
	}
	return e.log.RunCompaction(ctx, Compaction{From: file.Base, To: file.Last, Ready: ctx.Err, verbatim: true, Erased: without})
}
