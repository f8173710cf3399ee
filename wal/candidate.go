package wal

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// candidate is a segment or old-generation file found in the directory, before it is part of the log.
type candidate struct {
	path     string
	base     segment.LSN // from the name
	size     int64
	identity os.FileInfo
	header   segment.Header
	fault    error // why the header is damaged; the epoch then comes from the contents
	unused   bool  // neither a sound header nor a batch: never written, or unreadable
	headless bool  // the header is all zeros
	zeros    bool  // header and first batch header are all zeros
	mapping  *segment.Mapping
	pinned   bool // see pin
	footer   *segment.Footer
	scan     *segment.Scan // without footer
	old      *oldCandidate // an old-generation file; it has neither footer nor scan

	snapshotOnly bool // the scan found nothing but a topology snapshot
	rewrite      bool // the header must be changed

	checked    bool            // the footer's tables were read; see checkTables
	tableFault error           // damage of a segment's tables, found then
	torn       *segment.Footer // footer whose tables are damaged: only its head counts; see checkNewestFooter
}

// readDir opens every file of the log. Unknown files are left alone.
func (l *Log) readDir() ([]*candidate, error) {
	entries, err := os.ReadDir(l.cfg.Dir)
	if err != nil {
		return nil, err
	}
	var files []namedFile
	for _, entry := range entries {
		n, path := parseName(entry.Name()), l.file(entry.Name())
		switch n.kind {
		case segmentKind, oldKind, retiredFile:
			files = append(files, namedFile{path, n})
		case temporaryFile:
			l.found.temporary = append(l.found.temporary, path)
		case spareFile:
			l.found.spares = append(l.found.spares, path)
			l.spares.skipName(n.spare)
		case droppedFile:
			l.logger.Info("segment set aside by an earlier recovery", "file", entry.Name())
		case erasingFile: // see Eraser.Marked
		case startFile: // a start without room looks for it
		case unknownFile:
			if !entry.IsDir() { // copies are staged in folders here
				l.logger.Warn("ignoring an unknown file in the log folder", "file", entry.Name())
			}
		}
	}
	if files, l.found.retired, err = withoutRetired(files); err != nil {
		return nil, err
	}
	candidates, errs := l.cfg.heads().openFiles(files, l.cfg.Shard, l.cache.decoder, logMappings)
	candidates = slices.DeleteFunc(candidates, func(c *candidate) bool { return c == nil })
	sortByBase(candidates)
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return candidates, errs[i]
	}
	return candidates, nil
}

func sortByBase(candidates []*candidate) {
	slices.SortFunc(candidates, func(a, b *candidate) int { return cmp.Compare(a.base, b.base) })
}

// namedFile is a file of the log before it is opened.
type namedFile struct {
	path string
	name name
}

// openers is how many files are opened at once: without the kernel's cache, each costs a few reads in sequence.
const openers = 16

// openFiles opens files of the log, and returns for each of them a candidate or an error. Sealed files are then mapped on demand.
func (h *Heads) openFiles(files []namedFile, shard uint32, decoder *segment.OldDecoder, cache *segment.MappingCache) ([]*candidate, []error) {
	candidates, errs := make([]*candidate, len(files)), make([]error, len(files))
	var next atomic.Int64
	var running sync.WaitGroup
	for range min(openers, len(files)) {
		running.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(files)); i = next.Add(1) - 1 {
				candidates[i], errs[i] = h.openFile(files[i].path, files[i].name, shard, decoder)
				if c := candidates[i]; c != nil && errs[i] != nil {
					releaseAll([]*candidate{c})
					candidates[i] = nil
				} else if c != nil {
					c.mapOnDemand(cache)
				}
			}
		})
	}
	running.Wait()
	return candidates, errs
}

// anyShard is for readers beside a log, which do not know its shard.
const anyShard = 1<<32 - 1

// openFile maps a segment or an old-generation file, and reads its header and the head of its footer. A file of a newer version or
// another shard is an error. Damage is only noted.
func openFile(path string, n name, shard uint32, decoder *segment.OldDecoder) (*candidate, error) {
	return (*Heads)(nil).openFile(path, n, shard, decoder)
}

// openFile is like the function, but does not read a file that h knows.
func (h *Heads) openFile(path string, n name, shard uint32, decoder *segment.OldDecoder) (*candidate, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	c := &candidate{path: path, base: n.base, size: info.Size(), identity: info}
	if n.kind == oldKind {
		c.old = &oldCandidate{last: n.last}
	}
	if c.size < segment.HeaderSize {
		c.fault, c.unused, c.zeros = segment.ErrFormat, true, c.size == 0 && c.old == nil
		return c, nil
	}
	if c.mapping, err = segment.Map(file, c.size); err != nil {
		return c, err
	}
	if h.lookupInfo(path, info).restore(c, shard) {
		return c, nil
	}
	// Only three pages are needed, so the kernel must not read more.
	if err := c.mapping.ReadAhead(false); err != nil {
		return c, err
	}
	read := c.read
	if c.old != nil {
		read = func(shard uint32) error { return c.readOld(n, shard, decoder) }
	}
	err = guarded(mappingsOf([]*candidate{c}), func() error { return read(shard) })
	return c, errors.Join(err, c.mapping.ReadAhead(true), c.mapping.ReleasePages())
}

// mappingsOf lists the mappings of candidates for guarded.
func mappingsOf(candidates []*candidate) func(func(string, *segment.Mapping)) {
	return func(found func(string, *segment.Mapping)) {
		for _, c := range candidates {
			found(c.path, c.mapping)
		}
	}
}

// read reads header and footer of a file that is mapped.
func (c *candidate) read(shard uint32) error {
	data, base, path := c.mapping.Bytes(), c.base, c.path
	c.header, c.fault = segment.ParseHeader(data)
	switch {
	case errors.Is(c.fault, segment.ErrVersion), errors.Is(c.fault, segment.ErrFeature):
		return fmt.Errorf("%s: %w", path, c.fault)
	case c.fault != nil:
		c.header = segment.Header{Base: base}
		c.header.Epoch, c.unused = epochFromContents(data, base)
		if base > 1 && !firstBatchIsSnapshot(data, c.header.Epoch) {
			c.header.Required = segment.FeatureContinues // it may
		}
		c.headless = allZeros(data[:segment.HeaderSize])
		c.zeros = allZeros(data[:min(len(data), segment.HeaderSize+segment.BatchHeaderSize)])
	case c.header.Base != base:
		return fmt.Errorf("%s: header says that record %d is first, not %d: file was renamed; see millrace log verify",
			path, c.header.Base, base)
	case shard != anyShard && c.header.Shard != shard:
		return fmt.Errorf("%s: belongs to shard %d, not %d", path, c.header.Shard, shard)
	}
	if c.unused {
		return nil
	}
	if footer, err := segment.ParseFooter(data, c.header.Epoch); err == nil && footer.First == base {
		c.footer = &footer
	}
	return nil
}

// info describes a segment that was scanned.
func (c *candidate) info(scan *segment.Scan) SegmentInfo {
	return SegmentInfo{
		Path: c.path, Base: c.base, Last: scan.Last, Epoch: c.header.Epoch, Size: c.size, End: scan.End,
		MinTime: time.UnixMilli(scan.MinTime), MaxTime: time.UnixMilli(scan.MaxTime),
		Sealed: c.footer != nil, Batches: scan.Batches,
	}
}

// epochFromContents finds the epoch of a segment whose header is damaged. It comes from the trailer, or from the first batch if that
// is sound and starts with the record number in the file's name.
func epochFromContents(data []byte, base segment.LSN) (epoch uint64, unused bool) {
	if epoch, ok := segment.TrailerEpoch(data); ok {
		if footer, err := segment.ParseFooter(data, epoch); err == nil && footer.First == base {
			return epoch, false
		}
	}
	if len(data) < segment.HeaderSize+segment.BatchHeaderSize {
		return 0, true
	}
	epoch = segment.BatchEpoch(data, segment.HeaderSize)
	batch, err := segment.ParseBatch(data, segment.HeaderSize, epoch)
	return epoch, err != nil || batch.First != base
}

// firstBatchIsSnapshot reports whether the first batch of a segment is a topology snapshot.
func firstBatchIsSnapshot(data []byte, epoch uint64) bool {
	if len(data) < segment.HeaderSize+segment.BatchHeaderSize {
		return false
	}
	batch, err := segment.ParseBatch(data, segment.HeaderSize, epoch)
	if err != nil {
		return false
	}
	for _, r := range batch.Records() {
		return r.Kind() == segment.KindTopologySnapshot
	}
	return false
}

// empty reports whether a segment with a sound header holds nothing.
func (c *candidate) empty() bool {
	if c.footer != nil {
		return c.footer.Count() == 0
	}
	return c.scan != nil && c.scan.Count() == 0 && len(c.scan.Damages) == 0
}

// wasClosed reports whether the newest segment says that the log was closed in good order.
func wasClosed(candidates []*candidate) bool {
	if len(candidates) == 0 {
		return true
	}
	newest := candidates[len(candidates)-1]
	return newest.footer != nil && newest.footer.Closed
}

// blank reports whether nothing but a header was ever written to the file.
func (c *candidate) blank() bool {
	if c.unused {
		return c.zeros
	}
	return c.empty() && (c.scan == nil || c.scan.Torn == 0)
}

func allZeros(data []byte) bool {
	return !slices.ContainsFunc(data, func(b byte) bool { return b != 0 })
}
