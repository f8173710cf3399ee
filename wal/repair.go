package wal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Repaired describes the replacement of one file by Repair.
type Repaired struct {
	Path    string // the file that was replaced; empty: it was missing
	Aside   string // where the replaced file is now
	Instead string // the new file
	From    segment.LSN
	To      segment.LSN // both cover the records From to To
	Kept    int         // records copied to the new file
	Lost    int         // records not copied; -1 = unknown
}

// Repair replaces every file of the log in dir in which Verify finds a fault. Sound records of a damaged file are copied to an
// old-generation file for the same range, which need not have all records of its range. So the result has a sound header and
// footer, and no record with a wrong checksum. Route sets are not copied: each publish lists its queues itself. A missing or
// wholly unreadable file is replaced by an old-generation file without records.
//
// Replaced files are moved to the folder aside, which Repair creates; nothing is deleted. did is called for each of them. No log
// may be open in dir. Files of a newer version are an error, and so are files that contradict each other about their records.
//
// Repair may be interrupted anywhere and be called again. The old contents are in aside, and the new file is complete on disk,
// before the new file gets its name. Until the old one has lost its name, Open uses the new one, which covers its range.
func Repair(ctx context.Context, dir, aside string, logger *slog.Logger, did func(Repaired) error) error {
	report, err := Verify(dir)
	if err != nil || len(report.Faults) == 0 {
		return err
	}
	faulty := map[string]bool{}
	for _, f := range report.Faults {
		if !f.gap {
			faulty[f.Path] = true
		}
	}
	return replaceFiles(ctx, dir, aside, logger, faulty, did)
}

// FillGaps is the part of [Repair] that replaces missing and wholly unreadable files. It does not verify the others.
func FillGaps(dir, aside string, did func(Repaired) error) error {
	return replaceFiles(context.Background(), dir, aside, slog.New(slog.DiscardHandler), nil, did)
}

func replaceFiles(ctx context.Context, dir, aside string, logger *slog.Logger, faulty map[string]bool, did func(Repaired) error) error {
	l, err := Open(Config{Dir: dir, Repair: true, Logger: logger})
	if err != nil {
		return err
	}
	defer l.Close()
	m := repairer{log: l, ctx: ctx, aside: aside, did: did, faulty: faulty, maxTime: math.MinInt64}
	if err := m.run(); err != nil {
		return fmt.Errorf("repair %s: %w", dir, err)
	}
	return nil
}

// repairer is the state of one Repair.
type repairer struct {
	log    *Log
	ctx    context.Context
	aside  string
	did    func(Repaired) error
	faulty map[string]bool // files, by path

	begun   bool   // a file was handled before
	epoch   uint64 // of that file
	maxTime int64  // of its last batch, ms
	queues  []segment.QueueID
	sets    map[uint64]bool
}

// run goes through the log's files, oldest first.
func (m *repairer) run() error {
	l := m.log
	list := slices.Clone(l.list())
	for i, s := range list {
		next := (*segmentFile)(nil)
		if i+1 < len(list) {
			next = list[i+1]
		}
		if m.faulty[s.path] && s.lastLSN() >= s.base {
			if err := m.file(s, next); err != nil {
				return fmt.Errorf("%s: %w", s.path, err)
			}
		} else {
			m.epoch, m.maxTime = max(m.epoch, s.epoch), max(m.maxTime, s.maxTime.Load())
		}
		m.begun = true
		if next != nil && s.lastLSN()+1 < next.base {
			if err := m.gap(s.lastLSN()+1, next); err != nil {
				return fmt.Errorf("records %d to %d: %w", s.lastLSN()+1, next.base-1, err)
			}
		}
	}
	for _, c := range l.found.unreadable {
		if _, err := os.Stat(c.path); err != nil {
			continue // in a gap, and done
		}
		if err := m.swap(Repaired{Path: c.path, From: c.base, To: c.base - 1, Lost: -1}, ""); err != nil {
			return err
		}
	}
	return nil
}

// header returns the header of a new file that stands before next.
func (m *repairer) header(from, to segment.LSN, epoch uint64, next *segmentFile) segment.OldHeader {
	count := epoch >> 32
	if count <= m.epoch>>32 || next != nil && count >= next.epoch>>32 {
		count = m.epoch>>32 + 1
	}
	m.epoch = newEpoch(count)
	return segment.OldHeader{
		Shard: m.log.cfg.Shard, Required: segment.RequiredInOldFiles | layoutFeatures, Epoch: m.epoch,
		First: from, Last: to, Created: time.Now().UnixMilli(),
	}
}

// clampTime limits a time to the range between the neighbouring files, since times never decrease.
func (m *repairer) clampTime(ms int64, next *segmentFile) int64 {
	if next != nil {
		ms = min(ms, next.minTime.Load())
	}
	return max(ms, m.maxTime)
}

// file copies the sound records of a file to a new one.
func (m *repairer) file(s, next *segmentFile) error {
	if err := m.log.lease(s); err != nil { // the cursor would skip the whole file
		return err
	}
	defer s.mapping.Release()
	header := m.header(s.base, s.lastLSN(), s.epoch, next)
	if s.continues || m.begun && !m.snapshotReadable(s) {
		header.Required |= segment.FeatureContinues
	}
	if s.messagesOnly {
		header.Required |= segment.FeatureMessagesOnly
	}
	out, err := m.create(header)
	if err != nil {
		return err
	}
	defer out.discard()
	done := Repaired{Path: s.path, From: header.First, To: header.Last, Lost: int(header.Last-header.First) + 1}
	m.sets = map[uint64]bool{}
	first := m.clampTime(s.minTime.Load(), next)
	last := first
	cursor := m.log.Cursor(s.base)
	defer cursor.Close()
	unneeded := 0 // route sets
	for read := 0; cursor.Next() && cursor.LSN() <= header.Last; read++ {
		if read%1024 == 0 && m.ctx.Err() != nil {
			return m.ctx.Err()
		}
		done.Lost-- // unless it is below
		last = max(last, m.clampTime(cursor.Time().UnixMilli(), next))
		kept, err := m.record(out.writer, cursor, last)
		switch {
		case errors.Is(err, segment.ErrCorrupt):
			done.Lost++
		case err != nil:
			return err
		case kept:
			done.Kept++
		default:
			unneeded++
		}
		if err := out.write(); err != nil {
			return err
		}
	}
	if err := cursor.Err(); err != nil {
		return err
	}
	if s.old != nil {
		done.Lost = max(0, s.old.head.Records()-done.Kept-unneeded)
	}
	out.writer.Finish(first, last)
	m.maxTime = last
	cursor.Close()
	return m.finish(out, done)
}

// snapshotReadable reports whether a file's topology snapshot can still be read.
func (m *repairer) snapshotReadable(s *segmentFile) bool {
	cursor := m.log.Cursor(s.base)
	defer cursor.Close()
	return cursor.Next() && cursor.LSN() == s.base && cursor.Record().Kind() == segment.KindTopologySnapshot
}

// record copies a record, unless only the old file needs it.
func (m *repairer) record(to *segment.OldWriter, c *Cursor, ms int64) (kept bool, err error) {
	err = c.Use(func(r segment.Record) error {
		switch r.Kind() {
		case segment.KindRouteSet: // each publish has its queues with it
			return nil
		case segment.KindPublish:
			queues, err := c.Queues(m.queues[:0])
			if m.queues = queues; err != nil {
				return err
			}
			kept = true
			return to.AddPublish(r, queues, ms)
		}
		if _, err := checkRecord(r, m.sets, m.queues[:0]); err != nil {
			return fmt.Errorf("%w: %w", segment.ErrCorrupt, err)
		}
		kept = true
		return to.Add(r, ms)
	})
	return kept && err == nil, err
}

// gap fills the range between two files, where files are missing or unreadable, with a file without records.
func (m *repairer) gap(from segment.LSN, next *segmentFile) error {
	header := m.header(from, next.base-1, 0, next)
	header.Required |= segment.FeatureContinues
	out, err := m.create(header)
	if err != nil {
		return err
	}
	defer out.discard()
	at := m.clampTime(next.minTime.Load(), next)
	out.writer.Finish(at, at)
	m.maxTime = at
	done := Repaired{From: from, To: header.Last, Lost: -1}
	var unreadable []string
	for _, c := range m.log.found.unreadable {
		if c.base >= from && c.base <= header.Last {
			unreadable = append(unreadable, c.path)
		}
	}
	if len(unreadable) > 0 {
		done.Path, unreadable = unreadable[0], unreadable[1:]
	}
	for _, path := range unreadable {
		if err := m.swap(Repaired{Path: path, From: from, To: header.Last, Lost: -1}, ""); err != nil {
			return err
		}
	}
	return m.finish(out, done)
}

// replacement is a new file while it is written.
type replacement struct {
	log       *Log
	file      *os.File
	writer    *segment.OldWriter
	path      string // final one
	temporary string
}

func (m *repairer) create(header segment.OldHeader) (*replacement, error) {
	path := m.log.file(oldName(header.First, header.Last))
	out := &replacement{log: m.log, path: path, temporary: path + temporarySuffix}
	var err error
	if out.writer, err = segment.NewOldWriter(header); err != nil {
		return nil, err
	}
	out.file, err = os.OpenFile(out.temporary, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o640)
	return out, err
}

func (o *replacement) write() error {
	bytes, at := o.writer.Take()
	if len(bytes) == 0 {
		return nil
	}
	return o.log.disk.writeFull(o.file, bytes, at)
}

// discard closes the file, and removes it if it was not renamed to its final path.
func (o *replacement) discard() {
	o.file.Close()
	_ = os.Remove(o.temporary) // if this fails, the next Start does it
}

// finish syncs the complete new file and swaps it in.
func (m *repairer) finish(out *replacement, done Repaired) error {
	if err := out.write(); err != nil {
		return err
	}
	if err := m.log.disk.sync(out.file); err != nil {
		return err
	}
	done.Instead = out.path
	return m.swap(done, out.temporary)
}

// swap moves the old file aside and gives the new one, if there is one, its name.
func (m *repairer) swap(done Repaired, temporary string) error {
	if done.Path != "" {
		done.Aside = filepath.Join(m.aside, filepath.Base(done.Path))
		if err := m.copyAside(done.Path, done.Aside); err != nil {
			return err
		}
	}
	if done.Instead != "" {
		if err := os.Rename(temporary, done.Instead); err != nil {
			return err
		}
		if err := m.log.disk.sync(m.log.dir); err != nil {
			return err
		}
	}
	if done.Path != "" && done.Path != done.Instead {
		if err := os.Remove(done.Path); err != nil {
			return err
		}
		if err := m.log.disk.sync(m.log.dir); err != nil {
			return err
		}
	}
	return m.did(done)
}

// copyAside links a file into the folder for replaced files, or copies it there.
func (m *repairer) copyAside(path, to string) error {
	if err := os.MkdirAll(m.aside, 0o750); err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if _, err := (part{path: path, size: info.Size()}).copyTo(m.ctx, to); err != nil {
		return err
	}
	return errors.Join(syncDir(m.aside), syncDir(filepath.Dir(m.aside)))
}
