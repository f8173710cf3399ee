package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// ScrubPosition is where [Log.Scrub] continues. The zero value begins a pass. It stays valid when the log is reopened or its files change.
type ScrubPosition struct {
	Next  segment.LSN // the first record that is not checked
	Until segment.LSN // the pass ends with this record's file, however fast the log grows
	Epoch uint64      // of the file that At refers to
	At    int64       // an offset in a segment, or a block of an old-generation file; 0 begins the file
}

// Scrubbed is the result of one call of [Log.Scrub].
type Scrubbed struct {
	Next   ScrubPosition // zero when the pass is complete
	Bytes  int64         // read from the disk
	Path   string
	Damage error // the file's first fault, after which the rest of it is skipped
}

// Scrub reads about limit bytes of one file's synced records from the disk, and checks them. It holds nothing between two calls. An error
// means that the check could not be made, and says nothing about the file.
func (l *Log) Scrub(p ScrubPosition, limit int64) (Scrubbed, error) {
	durable, list := l.Durable(), l.listFrom(p.Next)
	if p.Until == 0 {
		p.Until = durable
	}
	i := slices.IndexFunc(list, func(s *segmentFile) bool { return s.lastLSN() >= max(p.Next, s.base) })
	if i < 0 || max(p.Next, list[i].base) > min(p.Until, durable) {
		return Scrubbed{}, nil
	}
	s := list[i]
	switch err := l.lease(s); {
	case errors.Is(err, ErrGone):
		return Scrubbed{Next: p}, nil
	case errors.Is(err, fs.ErrNotExist):
		return Scrubbed{Next: ScrubPosition{Next: s.lastLSN() + 1, Until: p.Until}, Path: s.path, Damage: err}, nil
	case err != nil:
		return Scrubbed{Next: p}, err
	}
	defer s.mapping.Release()
	defer l.markRead(s)
	if p.Epoch != s.epoch || p.At == 0 {
		p.Next, p.Epoch, p.At = s.base, s.epoch, 0
	}
	c := fileCheck{ScrubPosition: p, file: s, last: min(s.lastLSN(), durable), limit: limit}
	read, err := c.run(l.cache.decoder)
	done := Scrubbed{Next: c.ScrubPosition, Bytes: read, Path: s.path}
	switch {
	case err == nil:
	case !l.stillHas(s):
		return done, nil
	case isAny(err, segment.ErrCorrupt, ErrUnreadable, fs.ErrNotExist):
		done.Damage = err
	default:
		return Scrubbed{Next: p}, err
	}
	if done.Damage != nil || c.Next > c.last {
		done.Next = ScrubPosition{Next: s.lastLSN() + 1, Until: p.Until}
	}
	return done, nil
}

// MissingFiles returns the paths of the log's files that another program has removed. The log can read them while they stay mapped.
func (l *Log) MissingFiles() (paths []string) {
	for _, s := range l.list() {
		if s.removed() && s.base <= l.Durable() && l.stillHas(s) {
			paths = append(paths, s.path)
		}
	}
	return paths
}

// The files that one call of LookForMissing checks.
const (
	lookedAlways = 64  // the newest
	lookedAtOnce = 512 // of the others
)

// LookForMissing reports whether MissingFiles or WriteBack, which visit every file, have work to do. It checks only the newest files and
// some from a record on. next is where the following call should continue.
func (l *Log) LookForMissing(from segment.LSN) (next segment.LSN, found bool) {
	list := l.list()
	older, newest := list[:max(len(list)-lookedAlways, 0)], list[max(len(list)-lookedAlways, 0):]
	older = older[indexOf(older, from):]
	if len(older) > lookedAtOnce {
		older, next = older[:lookedAtOnce], older[lookedAtOnce].base
	}
	missing := func(s *segmentFile) bool { return s.removed() && l.stillHas(s) }
	return next, slices.ContainsFunc(newest, missing) || slices.ContainsFunc(older, missing)
}

// stillHas reports whether a file is part of the log. It waits for a removal that is under way, which renames the file first.
func (l *Log) stillHas(s *segmentFile) bool {
	l.retiring.Lock()
	defer l.retiring.Unlock()
	return l.has(s)
}

// fileCheck is one step of the check of a file. It moves its position past what it finds sound.
type fileCheck struct {
	ScrubPosition
	file  *segmentFile
	last  segment.LSN
	limit int64
}

func (c *fileCheck) run(decoder *segment.OldDecoder) (read int64, err error) {
	image, err := openImage(c.file.path, c.file.size)
	if err != nil {
		return 0, err
	}
	defer image.close()
	err = c.file.guarded(func() error {
		if c.At == 0 {
			if err := c.headerAndTables(image); err != nil {
				return err
			}
		}
		if c.file.old != nil {
			return c.blocks(image, decoder)
		}
		return c.batches(image)
	})
	return image.read, err
}

func (c *fileCheck) headerAndTables(image *diskImage) error {
	if err := image.load(0, segment.HeaderSize); err != nil {
		return err
	}
	var header, tables error
	if c.file.old != nil {
		_, header = segment.ParseOldHeader(image.data)
		tables = c.file.old.head.Check()
	} else {
		_, header = segment.ParseHeader(image.data)
		if footer := c.file.places.Load().footer; footer != nil {
			tables = footer.Check()
		}
	}
	if err := errors.Join(header, tables); err != nil {
		return fmt.Errorf("%w: %w", segment.ErrCorrupt, err)
	}
	return nil
}

func (c *fileCheck) batches(image *diskImage) error {
	c.At = max(c.At, segment.HeaderSize)
	for end := c.At + c.limit; c.Next <= c.last && c.At < end; {
		if err := image.load(c.At, segment.BatchHeaderSize); err != nil {
			return err
		}
		if h, ok := segment.PeekBatch(image.data, int(c.At), c.Epoch); ok {
			if err := image.load(c.At, h.Length); err != nil {
				return err
			}
		}
		batch, err := parseWhole(image.data, int(c.At), c.Epoch)
		if err != nil {
			return err
		}
		if batch.First != c.Next {
			return &segment.CorruptError{Offset: c.At, LSN: c.Next, Reason: "batch out of sequence"}
		}
		c.At, c.Next = c.At+int64(batch.Length), batch.Last()+1
	}
	return nil
}

func (c *fileCheck) blocks(image *diskImage, decoder *segment.OldDecoder) error {
	footer := &c.file.oldTables().footer
	for raw := int64(0); c.At < int64(footer.Blocks()); c.At++ {
		if raw >= c.limit {
			return nil
		}
		block := footer.Block(int(c.At))
		if err := image.load(block.Offset, block.Compressed); err != nil {
			return err
		}
		if _, err := decoder.Block(image.data, block); err != nil {
			return err
		}
		raw += int64(block.Raw)
	}
	c.Next = c.last + 1
	return nil
}
