package wal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/segment"
)

// Start makes the log ready for appends. It begins a new segment, seals the segments that Open found without a footer, syncs all of
// it, and starts the goroutines. After an error only Close may be called.
//
// The order makes a crash safe:
//
//   - Files behind the end of the log are renamed first, so that no later recovery takes them for part of it.
//   - What Open found is synced before any watermark covers it.
//   - The new segment comes before the sealing, so that a crash in between never looks like a clean shutdown. Recovery ends a
//     segment where the next begins, whatever bytes follow.
func (l *Log) Start() error {
	l.snapshots.postpone()
	l.mu.Lock()
	if l.mu.started || l.mu.closed {
		l.mu.Unlock()
		return fmt.Errorf("start log %s: already started or closed", l.cfg.Dir)
	}
	l.mu.started = true
	l.spares.addFoundLocked()
	l.mu.Unlock()

	if err := l.removeSuperseded(); err != nil {
		return l.startFailed(err)
	}
	if err := l.setAside(); err != nil {
		return l.startFailed(err)
	}
	for _, c := range l.found.unsealed {
		if err := l.syncFound(c); err != nil {
			return l.startFailed(err)
		}
	}
	if c := l.found.newest; c != nil && c.torn == nil && c != l.found.empty && l.cfg.After == nil {
		// An earlier process may not have synced this footer, and only one footer may be unsynced at a time.
		if err := l.syncFound(c); err != nil {
			return l.startFailed(err)
		}
	}
	for _, c := range l.found.headers {
		if err := l.rewriteHeader(c); err != nil {
			return l.startFailed(err)
		}
	}
	if l.cfg.After == nil {
		// Sync the names too: an earlier process may have ended between a rename and its sync.
		if err := l.disk.sync(l.dir); err != nil {
			return l.startFailed(err)
		}
	}
	if l.cfg.Follows { // a leader has had its log open as a follower
		l.saveInventory()
	}
	l.syncer.start()
	l.direct.start()
	l.background.Go(l.preallocate)

	err := l.beginFirst()
	if noSpace(err) && l.spares.takeStartReserve() {
		err = l.beginFirst()
	}
	if err != nil {
		return l.startFailed(err)
	}
	for _, c := range l.found.unsealed {
		if err := l.sealFound(c); errors.Is(err, ErrFull) { // until then its footer is in memory
			l.logger.Warn("disk full: segment not sealed; the next start scans it again", "file", c.path, "cause", err)
		} else if err != nil {
			return l.startFailed(err)
		}
	}
	l.found = found{}
	l.cfg.heads().addAll(l)
	l.background.Go(l.pages.run)
	return nil
}

// beginFirst begins the first segment of the run. A follower does that with its first entry.
func (l *Log) beginFirst() (err error) {
	if l.cfg.Follows {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.mu.active == nil && err == nil {
		err = l.rotateLocked(nil)
	}
	return err
}

func (l *Log) startFailed(err error) error {
	err = fmt.Errorf("start log %s: %w", l.cfg.Dir, err)
	l.fail(err)
	return err
}

// setAside renames files that are unreadable or lie behind the end of the log. They are evidence, so they are not deleted. A file
// without any data is deleted. But if the next segment needs its name, it stays until that segment's rename replaces it: so the
// directory always has a file with the number at which the log continues. A follower may continue its newest segment instead, which
// such a file would end.
func (l *Log) setAside() error {
	next := l.Last() + 1
	if l.cfg.Follows && len(l.list()) > 0 {
		next = 0
	}
	files := append(l.found.unreadable, l.found.beyond...)
	if l.found.empty != nil {
		files = append([]*candidate{l.found.empty}, files...)
	}
	for _, c := range files {
		aside := droppedName(c.path, c.header.Epoch)
		var err error
		switch {
		case c.blank() && c.base == next:
			continue
		case c.blank():
			err = os.Remove(c.path)
		case c.base == next:
			_, err = part{path: c.path, size: c.size}.copyTo(context.Background(), aside) // a link, if the file system has them
			if errors.Is(err, fs.ErrExist) {
				err = nil // an earlier start crashed before it had a new segment
			}
		default:
			err = l.spares.rename(c.path, aside)
		}
		if err != nil {
			return fmt.Errorf("set segment aside: %w", err)
		}
		if !c.blank() {
			l.logger.Warn("set aside a segment that is not part of the log", "file", c.path, "as", aside)
		}
	}
	if len(files) == 0 {
		return nil
	}
	return l.disk.sync(l.dir)
}

// syncFound syncs a segment that an earlier process may not have synced.
func (l *Log) syncFound(c *candidate) error {
	file, err := os.OpenFile(c.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	return l.disk.sync(file)
}

// sealFound writes the footer of a segment that Open found without one, and cuts the file to size. The segment is synced already.
//
// The blocks for the footer are not freed first, for the disk may be full. If a torn batch follows the last one, the footer goes to
// the end of the file: torn bytes are never overwritten. If there is no room the file stays as it was, and the error matches
// ErrFull.
func (l *Log) sealFound(c *candidate) error {
	file, err := os.OpenFile(c.path, os.O_RDWR, 0)
	if err != nil {
		return asFull(err)
	}
	defer file.Close()
	at := c.scan.End
	if c.scan.Torn > 0 {
		at = (c.size + 7) &^ 7
	} else if err := file.Truncate(at + c.footerSize()); err != nil {
		return asFull(err)
	}
	summary := c.scan.Summary
	summary.Synced = summary.Last
	footer := segment.AppendScannedFooter(nil, summary, c.scan.Places, c.scan.Sets, at)
	if err := l.disk.writeFull(file, footer, at); noRoom(err) {
		if c.scan.Torn > 0 {
			err = errors.Join(err, file.Truncate(c.size))
		}
		return full(err)
	} else if err != nil {
		return err
	}
	if err := l.disk.sync(file); err != nil {
		return err
	}
	return l.replaceSealed(c, file, at+int64(len(footer)))
}

// replaceSealed maps a sealed segment again and replaces it in the list: its footer may lie beyond the memory that was mapped at
// Open.
func (l *Log) replaceSealed(c *candidate, file *os.File, size int64) error {
	mapping, err := segment.Map(file, size)
	if err != nil {
		return err
	}
	var footer segment.Footer
	err = guarded(func(found func(string, *segment.Mapping)) { found(c.path, mapping) }, func() (err error) {
		if footer, err = segment.ParseFooter(mapping.Bytes(), c.header.Epoch); err == nil {
			err = footer.Check()
		}
		return err
	})
	if err != nil {
		mapping.Release()
		return fmt.Errorf("%s: footer just written: %w", c.path, err)
	}
	fresh := l.fileOf(c, mapping, size)
	fresh.adoptFooter(places{footer: &footer, checked: true})
	l.markRead(fresh)
	l.mu.Lock()
	defer l.mu.Unlock()
	list := append([]*segmentFile(nil), l.list()...)
	for i, s := range list {
		if s.path == c.path {
			list[i] = fresh
			l.segments.Store(&list)
			s.mapping.Close()
			fresh.mapOnDemand()
			return nil
		}
	}
	mapping.Release()
	return fmt.Errorf("%s: segment is not part of the log", filepath.Base(c.path))
}
