package wal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// Copied describes the result of CopyTo.
type Copied struct {
	First, Last segment.LSN // Last = First-1 when the log is empty
	Files       int
	Linked      int   // of them, by hard link
	Bytes       int64 // of all files
}

// Hold keeps every file of the log unchanged until release is called: nothing is retired, and compactions wait. It first waits for a
// running compaction. Appends go on. Since no old file can free space for them meanwhile, a hold should be short.
func (l *Log) Hold() (release func()) {
	l.holds.Add(1)
	l.compacting.Lock()
	l.retiring.Lock()
	l.held = true
	l.retiring.Unlock()
	return func() {
		l.retiring.Lock()
		l.held = false
		l.retiring.Unlock()
		l.compacting.Unlock()
		l.holds.Add(-1)
	}
}

// HoldWanted reports whether the log is held, or a caller of Hold is waiting. A compaction that is not urgent should then be cancelled.
func (l *Log) HoldWanted() bool { return l.holds.Load() > 0 }

// CopyTo copies the log into a folder, which must exist and be empty. Files that will not change any more are hard-linked, where the
// file system allows that. Others are copied up to the end of their last batch. All of it is on disk when CopyTo returns.
//
// The caller holds the log (Hold) and may append meanwhile: the copy ends with the last record written before the call. CopyTo
// also works on a log that was not started.
//
// Sharing a file with the copy is safe: old-generation files and segments with a footer are never written to, and a file with a
// second name is not reused (see sparePool.create).
func (l *Log) CopyTo(ctx context.Context, dir string) (Copied, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.backgroundCtx, cancel)()
	done := Copied{First: l.First()}
	parts, last := l.parts()
	done.Last = last
	if err := l.direct.flush(l.spares.deleteOne); err != nil { // the copy is read from the files
		l.fail(err)
		return done, fmt.Errorf("copy of the log: %w", err)
	}
	for _, p := range parts {
		linked, err := p.copyTo(ctx, filepath.Join(dir, filepath.Base(p.path)))
		if err != nil {
			if l.backgroundCtx.Err() != nil {
				err = errors.Join(ErrClosed, err)
			}
			return done, fmt.Errorf("copy of the log: %w", err)
		}
		done.Files++
		done.Bytes += p.size
		if linked {
			done.Linked++
		}
	}
	return done, syncDir(dir)
}

// part is a file to be copied.
type part struct {
	path    string
	size    int64 // bytes to copy
	changes bool  // it may still be written to, so it cannot be linked
}

// parts lists the files of the log at one moment.
func (l *Log) parts() (parts []part, last segment.LSN) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.list() {
		sameFile := func(c *candidate) bool { return c.path == s.path }
		p := part{path: s.path, size: s.size}
		if !s.sealed() || slices.ContainsFunc(l.found.unsealed, sameFile) {
			p.size, p.changes = s.end.Load(), true
		}
		if slices.ContainsFunc(l.found.headers, sameFile) {
			p.changes = true
		}
		if s.lastLSN() >= s.base { // else it is empty
			parts = append(parts, p)
		}
	}
	return parts, l.Last()
}

func (p part) copyTo(ctx context.Context, path string) (linked bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	if !p.changes {
		err := os.Link(p.path, path)
		if err == nil || !notLinkable(err) {
			return true, err
		}
	}
	return false, p.copyBytes(ctx, path, platform.Datasync)
}

// notLinkable reports whether a file must be copied because a hard link is impossible there.
func notLinkable(err error) bool {
	return isAny(err, unix.EXDEV, unix.EMLINK, unix.EPERM, errors.ErrUnsupported)
}

func (p part) copyBytes(ctx context.Context, path string, sync func(*os.File) error) (err error) {
	const piece = 1 << 20 // bytes between two checks of ctx
	from, err := os.Open(p.path)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	in, out := pace.On(p.path).NewJob().Reader(from), pace.On(path).NewJob().Writer(to)
	for rest := p.size; rest > 0; {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := io.CopyN(out, in, min(rest, piece))
		if err != nil {
			return fmt.Errorf("copy %s at %d: %w", p.path, p.size-rest+n, err)
		}
		rest -= n
	}
	return sync(to)
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Sync(); err != nil && !isAny(err, unix.EINVAL, errors.ErrUnsupported) { // SMB has no sync for folders
		return fmt.Errorf("sync %s: %w", path, err)
	}
	return nil
}
