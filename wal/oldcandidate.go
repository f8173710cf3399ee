package wal

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// oldCandidate holds the fields of a candidate that only an old-generation file has.
type oldCandidate struct {
	last        segment.LSN // from the name
	footer      segment.OldFooter
	footerFault error            // why the footer was rebuilt from the blocks
	damages     []segment.Damage // found then
}

// readOld reads header and footer of a mapped old-generation file. If both are damaged the file is unreadable, which unused says.
func (c *candidate) readOld(n name, shard uint32, decoder *segment.OldDecoder) error {
	path := c.path
	data := c.mapping.Bytes()
	header, err := segment.ParseOldHeader(data)
	c.header = headerOfOld(header, n.base)
	switch {
	case errors.Is(err, segment.ErrVersion), errors.Is(err, segment.ErrFeature):
		return fmt.Errorf("%s: %w", path, err)
	case err != nil:
		c.fault = err
		epoch, sound := segment.TrailerEpoch(data)
		if !sound {
			c.unused = true
			return nil
		}
		c.header.Epoch, c.header.Required = epoch, segment.FeatureContinues|segment.FeatureMessagesOnly // it may
	case header.First != n.base || header.Last != n.last:
		return fmt.Errorf("%s: header says that it covers records %d to %d: file was renamed; see millrace log verify",
			path, header.First, header.Last)
	case shard != anyShard && header.Shard != shard:
		return fmt.Errorf("%s: belongs to shard %d, not %d", path, header.Shard, shard)
	}
	c.readOldFooter(decoder)
	if c.fault != nil && segment.LSN(c.old.footer.Records()) == n.last+1-n.base { // no record is missing, so the history goes on
		c.header.Required = segment.FeatureContinues | segment.FeatureComplete
	}
	return nil
}

// headerOfOld returns the fields that an old-generation file's header shares with a segment's.
func headerOfOld(h segment.OldHeader, base segment.LSN) segment.Header {
	return segment.Header{Version: h.Version, Shard: h.Shard, Required: h.Required, Epoch: h.Epoch, Base: base, Created: h.Created}
}

// readOldFooter reads the footer's head, or rebuilds the footer from the blocks.
func (c *candidate) readOldFooter(decoder *segment.OldDecoder) {
	footer, err := segment.ParseOldFooter(c.mapping.Bytes(), c.header.Epoch)
	if err == nil && (footer.First != c.base || footer.Last != c.old.last) {
		err = &segment.CorruptError{Offset: footer.End, Reason: "footer covers a different range of records"}
	}
	if err == nil {
		c.old.footer = footer
		return
	}
	if c.fault != nil {
		c.old.footerFault, c.unused = err, true
		return
	}
	c.scanOld(err, decoder)
	if errors.Is(err, segment.ErrFormerFooter) {
		c.old.footerFault = nil // an older layout is no damage
	}
}

// scanOld rebuilds a damaged footer from the blocks.
func (c *candidate) scanOld(cause error, decoder *segment.OldDecoder) {
	header := segment.OldHeader{Epoch: c.header.Epoch, First: c.base, Last: c.old.last, Created: c.header.Created}
	c.old.footerFault, c.checked = cause, true
	_ = c.mapping.ReadAhead(true) // the whole file is read now
	scan, err := segment.ScanOld(c.mapping.Bytes(), header, decoder)
	if err != nil {
		c.fault, c.unused = err, true
		return
	}
	c.old.footer, c.old.damages = scan.Footer, scan.Damages
}

// lastLSN returns the last record of a candidate, if its name or footer tells.
func (c *candidate) lastLSN() (last segment.LSN, ok bool) {
	switch {
	case c.old != nil:
		return c.old.last, true
	case c.footer != nil:
		return c.footer.Last, true
	case c.torn != nil:
		return c.torn.Last, true
	}
	return 0, false
}

// sound reports whether the whole old-generation file is undamaged.
func (c *candidate) sound(decoder *segment.OldDecoder) bool {
	c.checkTables(decoder)
	if c.unused || c.fault != nil || c.old.footerFault != nil {
		return false
	}
	sound := true
	c.eachOldRecord(c.mapping.Bytes(), decoder, func(_ segment.OldRecord, _ segment.Record, err error) {
		sound = sound && err == nil
	})
	return sound
}

// eachOldRecord calls yield for every record that the footer names, in order, with the error that keeps it from being read. data is the file.
func (c *candidate) eachOldRecord(data []byte, decoder *segment.OldDecoder, yield func(segment.OldRecord, segment.Record, error)) {
	var window openWindow
	load := func(b segment.OldBlock) ([]byte, error) { return decoder.Block(data, b) }
	for at := range c.old.footer.All() {
		record, err := window.record(&c.old.footer, at, load)
		yield(at, record, err)
	}
}

// overlaps says which files count when several hold the same records.
type overlaps struct {
	kept       []*candidate // sorted by base
	superseded []*candidate // replaced by a sound old-generation file
	aside      []*candidate // to be set aside: damaged, and replaced by other files
}

// resolveOverlaps handles a crash in the middle of a compaction, when the new old-generation file and the files that it replaces
// both exist. The new file counts if it is sound. Else the old ones count, if they are all there. The candidates are sorted by base.
func resolveOverlaps(candidates []*candidate, decoder *segment.OldDecoder) (overlaps, error) {
	g := overlaps{kept: slices.Clone(candidates)}
	var olds []*candidate
	for _, c := range candidates {
		if c.old != nil {
			olds = append(olds, c)
		}
	}
	// The smallest range first: a file may replace one that has replaced others.
	slices.SortFunc(olds, func(a, b *candidate) int {
		return cmp.Compare(a.old.last-a.base, b.old.last-b.base)
	})
	for _, old := range olds {
		inner := g.inside(old)
		if len(inner) == 0 {
			continue
		}
		sound := false
		err := old.use(func(c *candidate) { sound = c.sound(decoder) })
		for _, c := range inner {
			if err == nil && !sound && !old.unused && c.old != nil {
				err = c.use(func(c *candidate) { c.checkTables(decoder) })
			}
		}
		switch {
		case errors.Is(err, os.ErrNotExist): // a running log has finished this compaction meanwhile
			g.drop(inner)
		case err != nil:
			return g, err
		case sound:
			g.superseded = append(g.superseded, inner...)
			g.drop(inner)
		case old.unused || complete(inner, old):
			g.aside = append(g.aside, old)
			g.drop([]*candidate{old})
		default:
			g.aside = append(g.aside, inner...)
			g.drop(inner)
		}
	}
	return g, nil
}

// inside returns the kept files that lie wholly in the range of old.
func (g *overlaps) inside(old *candidate) []*candidate {
	var inner []*candidate
	from := sort.Search(len(g.kept), func(i int) bool { return g.kept[i].base >= old.base })
	for _, c := range g.kept[from:] {
		if c.base > old.old.last {
			break
		}
		last, ok := c.lastLSN()
		if c != old && (!ok || last <= old.old.last) {
			inner = append(inner, c)
		}
	}
	return inner
}

func (g *overlaps) drop(files []*candidate) {
	g.kept = slices.DeleteFunc(g.kept, func(c *candidate) bool { return slices.Contains(files, c) })
}

// complete reports whether files, sorted by base, hold the whole range of old. The tables of compacted ones must be checked.
func complete(files []*candidate, old *candidate) bool {
	next := old.base
	for _, c := range files {
		last, ok := c.lastLSN()
		if !ok || c.unused || c.fault != nil || c.base != next || c.old != nil && len(c.old.damages) > 0 {
			return false
		}
		next = last + 1
	}
	return next == old.old.last+1
}

// keepOld makes an old-generation file part of the log and reports its damage.
func (e *logEnd) keepOld(c *candidate) (next segment.LSN) {
	if c.old.footerFault != nil {
		e.quarantine(c.path, 0, c.base, c.base-1, "footer rebuilt from the blocks: "+c.old.footerFault.Error())
	}
	for _, d := range c.old.damages {
		e.quarantine(c.path, d.Offset, d.From, d.To, d.Reason)
	}
	return c.old.last + 1
}

// removeSuperseded deletes files that an old-generation file replaces, temporary files, and files whose removal was interrupted.
func (l *Log) removeSuperseded() error {
	paths := l.found.temporary
	for _, c := range l.found.superseded {
		paths = append(paths, c.path)
	}
	var markers []string // they go last: without them the files in their range would count again
	for _, f := range l.found.retired {
		if f.name.kind == retiredFile {
			markers = append(markers, f.path)
		} else {
			paths = append(paths, f.path)
		}
	}
	if err := l.removeSynced(paths); err != nil {
		return err
	}
	return l.removeSynced(markers)
}

// removeSynced syncs the directory and then deletes files. The name of the file that replaces them must be on disk first.
func (l *Log) removeSynced(paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	if err := l.disk.sync(l.dir); err != nil {
		return err
	}
	for _, path := range paths {
		if err := os.Remove(path); err != nil {
			return fmt.Errorf("remove file that is no longer part of the log: %w", err)
		}
		l.logger.Info("removed a file that is no longer part of the log", "file", path)
	}
	return nil
}
