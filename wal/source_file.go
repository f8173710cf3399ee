package wal

import (
	"cmp"
	"fmt"
	"path"

	"github.com/millrace-mq/millrace/segment"
)

// Fetched is a file from a [Source]. Without parts and entries, it stands for records that are gone, like an empty compacted file.
type Fetched struct {
	Path        string      // for messages; if there are parts, it ends with the name of their file
	First, Last segment.LSN // a compacted file's other records are ignored
	Parts       [][]byte    // the bytes of a log file
	Entries     []Entry     // the segment's further batches, from any member
}

// FileRange returns the records that a log file's name states. last is 0 for a segment, and both are for a file of another kind.
func FileRange(name string) (first, last segment.LSN) {
	if n := parseName(name); n.kind == segmentKind || n.kind == oldKind {
		return n.base, n.last
	}
	return 0, 0
}

func (f *Fetched) size() (n int) {
	for _, part := range f.Parts {
		n += len(part)
	}
	n = max(n, segment.HeaderSize)
	for _, e := range f.Entries {
		n += len(e.Batch)
	}
	return n
}

// open copies the file into a mapping. replaced is the placeholder of one of its records.
func (f *Fetched) open(files *fileList, replaced *segmentFile) (*segmentFile, error) {
	mapping, err := segment.MapMemory(f.size())
	if err != nil {
		return nil, err
	}
	defer mapping.Close() // take adds an owner
	c := &candidate{path: f.Path, base: f.First, size: int64(f.size()), mapping: mapping}
	data := mapping.Bytes()[:0]
	for _, part := range f.Parts {
		data = append(data, part...)
	}
	switch n := parseName(path.Base(f.Path)); {
	case len(f.Parts)+len(f.Entries) == 0:
		c.old = &oldCandidate{footer: segment.OldFooter{MinTime: replaced.minTime.Load(), MaxTime: replaced.maxTime.Load()}}
		c.checked, c.header.Required = true, segment.FeatureContinues
	case n.kind == oldKind:
		c.base, c.old = n.base, &oldCandidate{last: n.last}
		err = c.readOld(n, anyShard, files.cache.decoder)
		err = cmp.Or(err, c.fault, c.old.footerFault)
	default:
		err = f.readSegment(c)
	}
	if err != nil {
		return nil, err
	}
	s, err := files.take(c)
	if err != nil {
		return nil, err
	}
	if s.old == nil && s.lastLSN() != f.Last {
		mapping.Close()
		return nil, fmt.Errorf("the file ends with record %d instead of %d", s.lastLSN(), f.Last)
	}
	s.base = f.First
	s.last.Store(uint64(f.Last))
	return s, nil
}

// readSegment appends the entries to the parts, which are in the mapping, and finds the records.
func (f *Fetched) readSegment(c *candidate) error {
	data := c.mapping.Bytes()
	if len(f.Parts) == 0 {
		header := segment.Header{Required: segment.RequiredInSegments, Epoch: segment.BatchEpoch(f.Entries[0].Batch, 0), Base: f.First}
		if f.Entries[0].Continues {
			header.Required |= segment.FeatureContinues
		}
		copy(data, segment.AppendHeader(nil, header))
	}
	if err := c.read(anyShard); err != nil || c.footer != nil {
		return err
	}
	config, end := segment.ScanConfig{Epoch: c.header.Epoch, First: f.First}, segment.HeaderSize
	if len(f.Parts) > 0 {
		config.End = int64((&Fetched{Parts: f.Parts}).size())
		c.scan = segment.ScanFile(data, config)
		end = int(c.scan.End)
	}
	if len(f.Entries) == 0 {
		return nil
	}
	for _, e := range f.Entries {
		copy(data[end:], e.Batch)
		batch, err := segment.ParseBatch(data, end, segment.BatchEpoch(e.Batch, 0))
		if err != nil {
			return err
		}
		batch.Restamp(config.Epoch, batch.Synced)
		end += batch.Length
	}
	config.End = int64(end)
	c.scan = segment.ScanFile(data, config)
	return nil
}
