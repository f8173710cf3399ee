package wal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Cut removes the records from a number on, which must be the first of a batch. The log must be closed. A member cuts uncommitted
// entries that a later leader has replaced; no checkpoint or compaction may depend on them.
//
// Files go newest first, so a crash leaves a prefix of the old log. The segment that has the cut loses its footer, and is scanned by the
// next Open.
func Cut(dir string, from segment.LSN) error { return Disk{}.Cut(dir, from) }

// Cut is like [Cut], and syncs with d.
func (d Disk) Cut(dir string, from segment.LSN) error {
	if err := d.withDefaults().cut(dir, from); err != nil {
		return fmt.Errorf("cut %s at record %d: %w", dir, from, err)
	}
	return nil
}

func (d Disk) cut(dir string, from segment.LSN) error {
	lock, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	entries, err := os.ReadDir(dir) // sorted by name, and so by first record
	if err != nil {
		return err
	}
	for _, entry := range slices.Backward(entries) {
		n, path := parseName(entry.Name()), filepath.Join(dir, entry.Name())
		switch {
		case n.kind == oldKind && n.last >= from:
			return fmt.Errorf("%s is compacted", path)
		case n.kind != segmentKind:
		case n.base < from:
			return errors.Join(d.shorten(path, n, from), d.sync(lock.File))
		default:
			if err := errors.Join(os.Remove(path), d.sync(lock.File)); err != nil {
				return err
			}
		}
	}
	return nil
}

// shorten ends a segment before the batch that begins with record from, if it has one.
func (d Disk) shorten(path string, n name, from segment.LSN) error {
	c, err := openFile(path, n, anyShard, nil)
	if c != nil {
		defer releaseAll([]*candidate{c})
	}
	if err != nil || c.mapping == nil {
		return err
	}
	at, found := segment.HeaderSize, false
	if err := guarded(mappingsOf([]*candidate{c}), func() error {
		for {
			h, ok := segment.PeekBatch(c.mapping.Bytes(), at, c.header.Epoch)
			if found = ok && h.First == from; found || !ok {
				return nil
			}
			at += h.Length
		}
	}); err != nil || !found {
		return err
	}
	if !mayOverwrite(c.identity) {
		temporary := filepath.Join(filepath.Dir(path), spareName(1<<62)) // after a crash it is an ordinary spare
		_ = os.Remove(temporary)                                         // if it is there and stays, the copy fails
		if err := (part{path: path, size: int64(at)}).copyBytes(context.Background(), temporary, d.Datasync); err != nil {
			return asFull(err)
		}
		return os.Rename(temporary, path)
	}
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := file.Truncate(int64(at)); err != nil {
		return err
	}
	return d.sync(file)
}
