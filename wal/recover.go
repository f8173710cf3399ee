package wal

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Recovery says what Open found.
type Recovery struct {
	Segments    int
	First, Last segment.LSN // Last = First-1 when the log is empty
	Clean       bool        // the log was closed in good order
	Dropped     int64       // bytes behind the end of the log that an unfinished write left
	Garbled     bool        // the end of the log looks damaged rather than unfinished, so synced records may be lost
	Beyond      []string    // segment files wholly behind the end of the log; Start sets them aside
	Quarantined []Quarantine
	Missing     []int    // the indexes in Quarantined of files that are missing; there, Path is the next file
	Unreadable  []string // newest files in which nothing can be read: never written, or ruined
	Duration    time.Duration
}

// Quarantine is damage within what was synced: the records are lost, everything else is kept.
type Quarantine struct {
	Path     string
	Offset   int64
	From, To segment.LSN // To = From-1 when no record was lost
	Reason   string
}

// Lost is the number of records that were lost to damage.
func (r Recovery) Lost() (n uint64) {
	for _, q := range r.Quarantined {
		n += uint64(q.To + 1 - q.From)
	}
	return n
}

// String gives the coordinates in one line.
func (q Quarantine) String() string {
	if q.To < q.From {
		return fmt.Sprintf("%s at %d: %s; no record lost", q.Path, q.Offset, q.Reason)
	}
	return fmt.Sprintf("%s at %d: records %d to %d: %s", q.Path, q.Offset, q.From, q.To, q.Reason)
}

// found is what Open has found and Start has to clean up.
type found struct {
	unsealed []*candidate // part of the log, without a footer
	newest   *candidate   // the newest segment with a footer; nil = none has one
	headers  []*candidate // part of the log; their headers have to be rewritten
	empty    *candidate   // the newest file, if nothing was written to it
	beyond   []*candidate // behind the end of the log

	unreadable []*candidate // unreadable files in the middle of the log (with Config.Repair only), and damaged ones that others replace
	superseded []*candidate // replaced by an old-generation file
	temporary  []string     // old-generation files that were not finished
	retired    []namedFile  // files whose removal was interrupted; the .retired markers come last

	spares []string
}

// recover finds the end of the log. The tail rule in short: the highest synced watermark in any batch or footer counts.
// Damage past it ends the log. Damage at or below it is quarantined.
func (l *Log) recover() error {
	start := time.Now()
	candidates, err := l.readDir()
	defer releaseAll(candidates)
	if err != nil {
		return err
	}
	var g overlaps
	var end logEnd
	if err := guarded(mappingsOf(candidates), func() error {
		if g, err = resolveOverlaps(candidates, l.cache.decoder); err != nil {
			return err
		}
		l.found.newest = checkNewestFooter(g.kept)
		scanUnsealed(g.kept)
		if err := checkCachedTail(g.kept, l.found.newest); err != nil {
			return err
		}
		end, err = findEnd(g.kept)
		return err
	}); err != nil {
		return err
	}
	if err := l.refuseDamaged(&end); err != nil {
		return err
	}
	l.recovery = end.recovery
	l.found.empty, l.found.beyond, l.found.unreadable = end.empty, end.beyond, append(end.unreadable, g.aside...)
	l.found.superseded = g.superseded
	if err := l.adopt(end.kept); err != nil {
		return err
	}
	l.recovery.Duration = time.Since(start)
	l.report()
	return nil
}

// checkNewestFooter checks the tables of the newest segment that has a footer, and returns that segment.
//
// Each footer is synced before the next is written, so a power cut can only tear the newest. Its pages reach the disk in any
// order, so head and trailer may be there without the tables. Then the segment counts as one without footer, and Start rewrites
// it. The head is valid all the same, for the segment was synced before.
//
// Unreadable tables are left to their first reader: the disk may deliver them later, so nothing is written over them.
func checkNewestFooter(candidates []*candidate) (newest *candidate) {
	for _, c := range slices.Backward(candidates) {
		if c.footer == nil || c.unused {
			continue
		}
		_ = c.use(func(c *candidate) { c.checkTables(nil); c.releasePages() })
		if c.tableFault != nil && c.pin() == nil { // a file without a footer stays mapped
			c.torn, c.footer = c.footer, nil
		}
		return c
	}
	return nil
}

// scanUnsealed reads the segments without a footer. A segment ends where the next one begins, whatever bytes follow.
func scanUnsealed(candidates []*candidate) {
	for i, c := range candidates {
		if c.unused || c.footer != nil || c.old != nil || c.scan != nil {
			continue
		}
		cfg := segment.ScanConfig{Epoch: c.header.Epoch, First: c.base}
		if i+1 < len(candidates) {
			cfg.Before = candidates[i+1].base
		}
		if c.torn != nil {
			c.scan = scanBehind(c.mapping.Bytes(), c.torn.Summary)
		} else {
			c.scan = segment.ScanFile(c.mapping.Bytes(), cfg)
			c.snapshotOnly = c.holdsOnlySnapshot()
		}
		_ = c.mapping.ReleasePages() // the page releaser will try again
	}
}

// watermark is the highest record known to have been synced. A footer is written after its segment was synced, so it vouches for
// the whole segment.
func watermark(candidates []*candidate) segment.LSN {
	synced := segment.LSN(0)
	for _, c := range candidates {
		switch {
		case c.old != nil:
			synced = max(synced, c.old.last)
		case c.footer != nil:
			synced = max(synced, c.footer.Synced, c.footer.Last)
		case c.torn != nil:
			synced = max(synced, c.torn.Synced, c.torn.Last)
		case c.scan != nil:
			synced = max(synced, c.scan.Synced)
		}
	}
	return synced
}

// logEnd is the result of the tail rule: which files are the log, and where it ends.
type logEnd struct {
	kept     []*candidate // the log
	empty    *candidate   // the file behind them, if it holds no whole batch
	beyond   []*candidate // files behind the end
	recovery Recovery

	unreadable []*candidate // in the middle of the log; their records are lost
}

// findEnd applies the tail rule.
func findEnd(candidates []*candidate) (logEnd, error) {
	var end logEnd
	synced := watermark(candidates)
	next := segment.LSN(1)
	if len(candidates) > 0 {
		next = candidates[0].base
	}
	end.recovery.First = next
	for i, c := range candidates {
		if c.base < next {
			return end, fmt.Errorf("%s: begins with record %d, but the segment before it ends with %d; see millrace log verify",
				c.path, c.base, next-1)
		}
		if c.base > next && next > synced {
			end.beyond = candidates[i:]
			break
		}
		if _, told := candidates[max(i-1, 0)].lastLSN(); c.base > next && told {
			// The scan of an unsealed segment has reported the missing records already.
			end.recovery.Missing = append(end.recovery.Missing, len(end.recovery.Quarantined))
			end.quarantine(c.path, 0, next, c.base-1, "segment missing before this one")
		}
		if c.old != nil && c.unused {
			next = c.old.last + 1
			end.quarantine(c.path, 0, c.base, c.old.last, "old-generation file unreadable: "+c.fault.Error())
			end.unreadable = append(end.unreadable, c)
			continue
		}
		newest := i+1 == len(candidates)
		if c.unused && !newest && c.base <= synced {
			next = candidates[i+1].base
			end.quarantine(c.path, 0, c.base, next-1, "segment unreadable: "+c.fault.Error())
			end.unreadable = append(end.unreadable, c)
			continue
		}
		next = c.base
		if c.unused || newest && c.empty() {
			end.stopBefore(c, candidates[i+1:])
			break
		}
		var cut bool
		if next, cut = end.keep(c, synced); cut {
			if c.scan.Count() == 0 {
				end.kept = end.kept[:len(end.kept)-1]
				end.empty = c
			}
			end.beyond = candidates[i+1:]
			break
		}
	}
	end.recovery.Last = next - 1
	end.recovery.Clean = wasClosed(candidates) && len(end.beyond) == 0
	return end, nil
}

// keep makes c part of the log, up to where the tail rule ends it. cut reports that the log ends in c.
func (e *logEnd) keep(c *candidate, synced segment.LSN) (next segment.LSN, cut bool) {
	e.kept, e.recovery.Garbled = append(e.kept, c), false    // only the last file counts
	if c.fault != nil && (c.base <= synced || !c.headless) { // else a power cut came before the header was on disk
		e.quarantine(c.path, 0, c.base, c.base-1, c.fault.Error())
	}
	switch {
	case c.old != nil:
		return e.keepOld(c), false
	case c.footer != nil:
		return c.footer.Last + 1, false
	}
	cut = c.scan.Cut(synced)
	for _, d := range c.scan.Damages {
		e.quarantine(c.path, d.Offset, d.From, d.To, d.Reason)
	}
	e.recovery.Dropped += c.scan.Torn
	if c.torn == nil {
		e.recovery.Garbled = c.endsGarbled()
	} else {
		e.recovery.Dropped += segment.FooterSize(c.torn.Count(), c.torn.SetCount())
	}
	return c.scan.Last + 1, cut
}

// stopBefore ends the log before c, in which nothing was completely written.
func (e *logEnd) stopBefore(c *candidate, beyond []*candidate) {
	e.empty, e.beyond = c, beyond
	if c.unused && !c.zeros {
		e.recovery.Unreadable = append(e.recovery.Unreadable, c.path)
	}
	if c.scan != nil {
		e.recovery.Dropped += c.scan.Torn
		e.recovery.Garbled = c.endsGarbled()
	}
}

func (e *logEnd) quarantine(path string, offset int64, from, to segment.LSN, reason string) {
	e.recovery.Quarantined = append(e.recovery.Quarantined, Quarantine{path, offset, from, to, reason})
}

// adopt makes the found segments the log's.
func (l *Log) adopt(kept []*candidate) error {
	list := make([]*segmentFile, 0, len(kept))
	for i, c := range kept {
		s, err := l.take(c)
		if err != nil {
			return err
		}
		if i == len(kept)-1 && c.snapshotOnly && !s.continues { // its snapshot may be incomplete, and the next file begins with another
			c.header.Required |= segment.FeatureContinues
			s.continues, c.rewrite = true, true
		}
		l.mu.epoch = max(l.mu.epoch, c.header.Epoch)
		l.mu.timeMs = max(l.mu.timeMs, s.maxTime.Load())
		list = append(list, s)
		if c.fault != nil || c.rewrite {
			l.found.headers = append(l.found.headers, c)
		}
		if c.old == nil && c.footer == nil {
			l.found.unsealed = append(l.found.unsealed, c)
		}
	}
	l.segments.Store(&list)
	l.recovery.Segments = len(list)
	for _, c := range l.found.beyond {
		l.recovery.Beyond = append(l.recovery.Beyond, c.path)
	}
	l.last.Store(uint64(l.recovery.Last))
	return nil
}

// holdsOnlySnapshot reports whether a scanned file has nothing but a topology snapshot. That may be incomplete: it is written in
// several batches, and a crash may have come in between.
func (c *candidate) holdsOnlySnapshot() bool {
	for i, place := range c.scan.Places {
		record, err := segment.RecordAt(c.mapping.Bytes(), int(place)*8)
		if place == 0 || err != nil || record.Kind() != segment.KindTopologySnapshot && (i == 0 || record.Kind() != segment.KindHorizon) {
			return false
		}
	}
	return c.scan.Count() > 0
}

// fileOf returns a segmentFile with the facts of a candidate's header.
func (f *fileList) fileOf(c *candidate, mapping *segment.Mapping, size int64) *segmentFile {
	features := c.header.Required
	return &segmentFile{
		path: c.path, base: c.base, epoch: c.header.Epoch, size: size, mapping: mapping, logger: f.logger,
		continues: features&segment.FeatureContinues != 0, messagesOnly: features&segment.FeatureMessagesOnly != 0,
		reusedIDs: features&segment.FeatureWholeState == 0, complete: features&segment.FeatureComplete != 0,
		rewritten: features&segment.FeatureErased != 0,
	}
}

// take makes a segmentFile of a candidate, which shares the mapping.
func (f *fileList) take(c *candidate) (*segmentFile, error) {
	s := f.fileOf(c, c.mapping, c.size)
	if c.old != nil {
		old := &oldFile{head: c.old.footer, cache: f.cache}
		if c.checked {
			old = newOldFile(&oldTables{footer: c.old.footer, damages: c.old.damages}, f.cache)
		}
		s.adoptOld(old)
	} else {
		found := places{footer: c.footer, checked: c.checked && c.tableFault == nil}
		if c.footer == nil {
			// The footer that Start will write serves until then from memory.
			scanned, err := scannedFooter(c.scan)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", c.path, err)
			}
			found = places{footer: &scanned, checked: true}
		}
		s.adoptFooter(found)
	}
	c.mapping.Share()
	return s, nil
}

// scannedFooter makes the footer of a scanned segment in memory.
func scannedFooter(scan *segment.Scan) (segment.Footer, error) {
	// A footer stands behind a header in any file, so it is parsed behind one here.
	image := make([]byte, segment.HeaderSize)
	summary := scan.Summary
	end := summary.End
	summary.End = segment.HeaderSize
	image = segment.AppendScannedFooter(image, summary, scan.Places, scan.Sets, segment.HeaderSize)
	footer, err := segment.ParseFooter(image, scan.Epoch)
	footer.End = end
	return footer, err
}

func (s *segmentFile) adoptFooter(found places) {
	footer := found.footer
	s.places.Store(&found)
	s.end.Store(footer.End)
	s.last.Store(uint64(footer.Last))
	s.minTime.Store(footer.MinTime)
	s.maxTime.Store(footer.MaxTime)
}

func (l *Log) report() {
	r := l.recovery
	for _, q := range r.Quarantined {
		l.logger.Error("corruption in synced records", "where", q.String())
	}
	if c := l.found.newest; c != nil && c.torn != nil {
		l.logger.Warn("incomplete footer; its segment was scanned instead", "file", c.path, "cause", c.tableFault)
	}
	if r.Garbled {
		l.logger.Warn("the log ends with damaged bytes, which were dropped; unless a crash interrupted that write, confirmed records may be lost",
			"last", uint64(r.Last))
	}
	for _, path := range r.Beyond {
		l.logger.Warn("segment is beyond the end of the log", "file", path, "last", uint64(r.Last))
	}
	l.logger.Info("log opened", "segments", r.Segments, "first", uint64(r.First), "last", uint64(r.Last),
		"clean", r.Clean, "dropped_bytes", r.Dropped, "duration", r.Duration)
}
