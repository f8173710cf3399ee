package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/millrace-mq/millrace/segment"
)

// Linux allows a process 65,530 mappings by default, so sealed files are mapped on demand. Their bytes, the tables of their footers
// included, may be read only under a lease. Files without a footer are few, and stay mapped.
//
// The limits are for the whole process, whatever the number of its logs. Readers and Verify go through files in order and need few. They
// have a cache of their own, so that they do not displace the files of a running broker.
var (
	logMappings    = &segment.MappingCache{Limit: 4096}
	readerMappings = &segment.MappingCache{Limit: 64}
)

// mapOnDemand lets a sealed file of a Log be unmapped. The file must have its final name.
func (s *segmentFile) mapOnDemand() { logMappings.Add(s.mapping, reopener(s.path, s.epoch)) }

// mapOnDemand lets a file be unmapped, if it is sealed.
func (c *candidate) mapOnDemand(cache *segment.MappingCache) {
	if c.mapping != nil && (c.footer != nil || c.old != nil) {
		cache.Add(c.mapping, reopener(c.path, c.header.Epoch))
	}
}

// reopener returns a function that opens a file again. Its error matches fs.ErrNotExist if another file has taken the name. The epoch
// tells that, and an inode number does not: a deleted file's number is reused, and a file that was written back has a new one. A damaged
// header is accepted, because records are checked when they are read.
func reopener(path string, epoch uint64) func() (*os.File, error) {
	return func() (*os.File, error) {
		file, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		if found, ok := headerEpoch(file); ok && found != epoch {
			file.Close()
			return nil, fmt.Errorf("%s was replaced: %w", path, fs.ErrNotExist)
		}
		return file, nil
	}
}

func headerEpoch(file *os.File) (epoch uint64, ok bool) {
	data := make([]byte, segment.HeaderSize)
	if _, err := file.ReadAt(data, 0); err != nil {
		return 0, false
	}
	if h, err := segment.ParseHeader(data); err == nil {
		return h.Epoch, true
	}
	h, err := segment.ParseOldHeader(data)
	return h.Epoch, err == nil
}

// lease takes a lease on a file, and maps it if necessary. The error matches ErrGone if the file has left the list, where another may
// have its records now. Any other error is a Source's, or matches ErrUnreadable.
func (f *fileList) lease(s *segmentFile) error {
	if s.mapping == nil { // a placeholder
		return cmp.Or(f.fetched.load(s.base), ErrGone)
	}
	err := s.mapping.Lease()
	if err == nil {
		return nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		f.refreshFor(s)
	}
	if !f.has(s) {
		return fmt.Errorf("%s: %w", s.path, ErrGone)
	}
	return mapError{err}
}

// mapError is the failure to map a file again. Like a failed read it says nothing about the records, which may be readable later.
type mapError struct{ error }

func (e mapError) Unwrap() []error { return []error{e.error, ErrUnreadable} }

// pin keeps a candidate mapped until unpin or releaseAll. It may be called repeatedly.
func (c *candidate) pin() error {
	if c.pinned || c.mapping == nil {
		return nil
	}
	if err := c.mapping.Lease(); err != nil {
		return mapError{err}
	}
	c.pinned = true
	return nil
}

func (c *candidate) unpin() {
	if c.pinned {
		c.pinned = false
		c.mapping.Release()
	}
}

// use calls read while the candidate is mapped. An unreadable page is an error.
func (c *candidate) use(read func(*candidate)) error {
	if !c.pinned {
		defer c.unpin()
	}
	if err := c.pin(); err != nil {
		return err
	}
	return guarded(mappingsOf([]*candidate{c}), func() error { read(c); return nil })
}
