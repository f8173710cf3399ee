package wal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// The log reuses its files, so records that it has removed may still lie in a spare, or behind the last batch of a segment. The sealer
// zeroes that gap, which is small unless a segment ends early. Scour deals with the rest on request: zeroing every file that is reused
// would double the writes.

// ErrBusy says that Scour must be called again, because a file was changing its role.
var ErrBusy = errors.New("a log file is being sealed or copied")

// Stale returns the sealed segments that have other bytes than zeros between their batches and their footer. Earlier versions, a recovery
// and a full disk leave those. [Eraser.ZeroGap] removes them, or else [Eraser.Rewrite].
func (e *Eraser) Stale() (files []SegmentInfo) {
	for _, s := range e.log.list() {
		if s.old != nil || !s.sealed() || s.blankGap.Load() {
			continue
		}
		err := withSealed(&e.log.fileList, s.base, func(s *segmentFile) error {
			s.blankGap.Store(s.old != nil || !s.hasStaleBytes())
			return nil
		})
		if !s.blankGap.Load() && !errors.Is(err, ErrGone) {
			files = append(files, s.info())
		}
	}
	return files
}

// hasStaleBytes checks the gap of a sealed segment. The caller must hold a lease.
func (s *segmentFile) hasStaleBytes() bool {
	p := s.places.Load()
	if p.rebuilt != nil { // the footer's place is unknown
		return true
	}
	for gap := range slices.Chunk(s.mapping.Bytes()[s.end.Load():max(p.footer.Offset(), s.end.Load())], len(zeros)) {
		if !bytes.Equal(gap, zeros[:len(gap)]) {
			return true
		}
	}
	return false
}

// ZeroGap tries to zero the stale bytes of a file in place, and reports whether they are gone. Unlike a rewrite, that needs no room and no
// sound records, and the batches stay. It leaves a file alone if a backup shares it, or if its footer is damaged.
func (e *Eraser) ZeroGap(ctx context.Context, file SegmentInfo) bool {
	l := e.log
	if !l.compacting.TryLock() { // no copy may link the file meanwhile
		return false
	}
	defer l.compacting.Unlock()
	err := withSealed(&l.fileList, file.Base, func(s *segmentFile) error {
		if s.old != nil || IsShared(s.path) {
			return ErrBusy
		}
		footer := s.loadTables()
		if s.places.Load().rebuilt != nil || footer.Check() != nil || footer.End != s.end.Load() {
			return segment.ErrCorrupt
		}
		out, err := os.OpenFile(s.path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		defer out.Close()
		if err := l.writeZeros(ctx, out, footer.End, footer.Offset()); err != nil {
			return err
		}
		if err := l.disk.sync(out); err != nil {
			l.fail(err) // the cache would hide the bytes that the disk still has
			return err
		}
		s.blankGap.Store(true)
		return nil
	})
	return err == nil
}

func (l *Log) writeZeros(ctx context.Context, file *os.File, at, to int64) (err error) {
	for job := l.spares.newJob(); at < to && err == nil; {
		err = cmp.Or(ctx.Err(), job.Write(file.Fd(), zeros[:min(int64(len(zeros)), to-at)], func(piece []byte) error {
			err := l.disk.writeFull(file, piece, at)
			at += int64(len(piece))
			return asFull(err)
		}))
	}
	return err
}

// zeroGap zeroes the bytes of an earlier use between a full segment's batches and its footer. Without room for that it gives up, because
// sealing frees space.
func (se *sealer) zeroGap(s *segmentFile, footerAt int64) error {
	if !s.reused {
		return nil
	}
	from := roundUp(s.end.Load(), blockSize) // the append has completed the last block
	if err := se.log.writeZeros(context.Background(), s.file, from, footerAt); !errors.Is(err, ErrFull) {
		return err
	}
	return nil
}

// Scour removes what earlier uses have left in the spares and in the active segment, and the files that a recovery has set aside. Call it
// after the last rewrite or compaction that matters. The log must have been started. Appends go on meanwhile.
func (e *Eraser) Scour(ctx context.Context) error {
	l := e.log
	if err := e.dropUsedSpares(ctx); err != nil {
		return err
	}
	if err := errors.Join(e.zeroTail(ctx), e.removeDropped()); err != nil {
		return err
	}
	if list := l.list(); slices.ContainsFunc(list[:max(len(list), 1)-1], func(s *segmentFile) bool { return !s.sealed() }) {
		return ErrBusy
	}
	return e.syncDir()
}

// dropUsedSpares has the preallocator delete the used files, so that none of them is between two of its steps.
func (e *Eraser) dropUsedSpares(ctx context.Context) error {
	l, done := e.log, make(chan error, 1)
	// A file that has left the list must have reached the pool. The lock is not held any longer, because the preallocator takes it too.
	l.retiring.Lock()
	l.retiring.Unlock() //lint:ignore SA2001 it only waits for a retirement that is under way
	select {
	case e.requests <- done:
		return <-done
	case <-ctx.Done():
		return ctx.Err()
	case <-l.backgroundCtx.Done():
		return ErrClosed
	}
}

// zeroTail zeroes the unused part of the active segment, from its end backwards. It holds the log's mu for one short write at a time.
func (e *Eraser) zeroTail(ctx context.Context) error {
	l := e.log
	l.mu.Lock()
	s := l.mu.active
	reused := s != nil && s.reused
	l.mu.Unlock()
	if !reused {
		return nil
	}
	file, err := os.OpenFile(s.path, os.O_WRONLY, 0) // the sealer may close the segment's own descriptor
	if errors.Is(err, os.ErrNotExist) {
		return ErrBusy
	} else if err != nil {
		return err
	}
	defer file.Close()
	job, to, reached := l.Sharing.device.NewJob(), s.size, false
	job.KeepsUp = true
	write := func(piece []byte) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		end := s.end.Load()
		if l.mu.active != s || l.mu.closed || l.snapshots.hasPrewrittenLocked() {
			return ErrBusy
		}
		from := max(to-int64(len(piece)), roundUp(end, blockSize))
		if reached = from >= to; reached {
			return nil
		}
		piece, to = piece[:to-from], from
		return asFull(l.disk.writeFull(file, piece, from))
	}
	for !reached && err == nil {
		err = errors.Join(job.Write(file.Fd(), zeros[:], write), ctx.Err())
	}
	if err == nil {
		err = l.disk.sync(file)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && l.mu.active == s {
		s.reused = false
	}
	return err
}

func (e *Eraser) removeDropped() error {
	entries, err := os.ReadDir(e.log.cfg.Dir)
	for _, entry := range entries {
		if parseName(entry.Name()).kind == droppedFile {
			err = errors.Join(err, os.Remove(e.log.file(entry.Name())))
		}
	}
	return err
}
