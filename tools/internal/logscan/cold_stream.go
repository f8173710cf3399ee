package logscan

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

const (
	// windowBytes is about how much of a stream a window has: see [Reader.ColdWindow].
	windowBytes = 32 << 20
	// listedWindows is how many windows one listing finds.
	listedWindows = 64
	// maxRelists is how often a reader looks for a fragment that erasures keep replacing.
	maxRelists = 3
)

// coldStream is a stream whose cold part is read.
type coldStream struct {
	*history.Queue
	last segment.LSN // later messages come from the log

	starts   []segment.LSN // of the next windows, ascending
	noOlders bool          // starts has the oldest window
}

// seek returns the offset of the first fragment with selected messages from a record on.
func (s *coldStream) seek(ctx context.Context, p *coldParts, from segment.LSN) (uint64, error) {
	isBefore := func(at cold.Point) bool {
		return at.Record < from || p.Filter.Before(at.Record, time.UnixMilli(at.Time))
	}
	if first := s.Cold.Start(); first.Record+1 >= from && !p.Filter.Before(first.Record+1, time.UnixMilli(first.Time)) {
		return first.Offset, nil
	}
	return (&cold.Finder{Store: p.store}).Seek(ctx, s.Cold, isBefore)
}

// windowStart returns the first record of the window that ends with last, or 0 if no selected message is that old.
func (s *coldStream) windowStart(ctx context.Context, p *coldParts, last segment.LSN) (_ segment.LSN, err error) {
	for len(s.starts) > 0 && s.starts[len(s.starts)-1] > last {
		s.starts = s.starts[:len(s.starts)-1]
	}
	if len(s.starts) == 0 && !s.noOlders && hasColdIn(s.Queue, p.Filter, min(last, s.last)) {
		err = s.listWindows(ctx, p, min(last, s.last))
	}
	if len(s.starts) == 0 {
		return 0, err
	}
	return s.starts[len(s.starts)-1], err
}

// listWindows sets starts for the newest windows up to a record. A missing fragment fails only the read that needs it.
func (s *coldStream) listWindows(ctx context.Context, p *coldParts, last segment.LSN) error {
	finder := cold.Finder{Store: p.store, Names: 1000}
	oldest, err := s.seek(ctx, p, 1)
	if err != nil {
		return err
	}
	newest, err := finder.Seek(ctx, s.Cold, func(at cold.Point) bool {
		return at.Record < last && !p.Filter.Past(at.Record+1, time.UnixMilli(at.Time))
	})
	if newest = min(newest, s.Cold.Last().End.Offset-1); err != nil || newest < oldest {
		s.noOlders = true
		return err
	}
	end, err := finder.At(ctx, s.Cold, newest)
	if err != nil {
		return err
	}
	offset, err := finder.Seek(ctx, s.Cold, func(at cold.Point) bool { return at.Bytes < end.End.Bytes-listedWindows*windowBytes })
	s.noOlders, offset = offset <= oldest, max(min(offset, newest), oldest)
	for begun := int64(0); offset <= newest && err == nil; {
		var o cold.Object
		run, found := s.Cold.RunAt(offset), false
		if o, found, err = finder.Next(ctx, run, max(offset, run.From.Offset)); !found {
			offset = run.End.Offset
			continue
		}
		if len(s.starts) == 0 && s.noOlders {
			o.After = min(o.After, s.Cold.Start().Record) // so that a read notices if the first fragments are missing
		}
		if o.After < last && (len(s.starts) == 0 || o.End.Bytes-begun >= windowBytes) {
			s.starts, begun = append(s.starts, o.After+1), o.End.Bytes
		}
		offset = min(o.End.Offset, run.End.Offset)
	}
	return err
}

// coldCursor reads a range of a stream's cold messages.
type coldCursor struct {
	stream *coldStream
	next   segment.LSN  // no remaining message is older; that of the first entry, if there are any
	last   segment.LSN  // of the range
	rest   []cold.Entry // downloaded
	object cold.Object  // which has them

	finder    cold.Finder
	begun     bool
	offset    uint64 // the downloads end here
	listedAll bool
	downloads []*download // in order
	loads     int
}

// download is a fragment that is being fetched. Its goroutine sets the last two fields.
type download struct {
	from, end uint64 // the wanted offsets
	done      chan struct{}
	fragment  *cold.Fragment
	err       error
}

// load fills rest. It stays empty at the end of the range.
func (c *coldCursor) load(m *coldMerge, p *coldParts) (err error) {
	if !c.begun {
		c.begun, c.finder.Store = true, p.store
		if c.offset, err = c.stream.seek(m.ctx, p, c.next); err != nil {
			return err
		}
	}
	for relists := 0; len(c.rest) == 0; c.loads++ {
		for !c.listedAll && len(c.downloads) <= min(2*c.loads, m.ahead) {
			c.startNext(m, p)
		}
		if len(c.downloads) == 0 {
			return nil
		}
		d := c.downloads[0]
		<-d.done // the store returns when the context ends
		c.downloads = slices.Delete(c.downloads, 0, 1)
		if errors.Is(d.err, bucket.ErrNotFound) && relists < maxRelists {
			relists++
			c.finder.Forget()
			c.restartAt(d.from)
		} else if d.err != nil {
			return d.err
		} else {
			c.keep(d, m.share)
		}
	}
	c.next = c.rest[0].Record.LSN()
	return nil
}

func (c *coldCursor) restartAt(offset uint64) {
	c.offset, c.listedAll, c.downloads = offset, false, nil
}

// startNext begins the next download, if the range has one. An error waits until the reader gets there.
func (c *coldCursor) startNext(m *coldMerge, p *coldParts) {
	part := c.stream.Cold
	run := part.RunAt(c.offset)
	if c.listedAll = run == nil || max(c.offset, run.From.Offset) >= part.Local.Offset || run.From.Record >= c.last; c.listedAll {
		return
	}
	o, err := c.finder.At(m.ctx, part, c.offset)
	d := &download{from: c.offset, end: min(o.End.Offset, run.End.Offset), done: make(chan struct{}), err: err}
	c.downloads, c.offset = append(c.downloads, d), d.end
	if c.listedAll = err != nil; c.listedAll {
		close(d.done)
		return
	}
	c.listedAll = d.end == o.End.Offset && (o.End.Record >= c.last || p.Filter.Past(o.End.Record+1, time.UnixMilli(o.End.Time)))
	m.running.Go(func() {
		defer close(d.done)
		d.fragment, d.err = p.store.Get(m.ctx, o)
	})
}

// keep takes the wanted entries of a download. Beyond share bytes it leaves them for another download, which bounds the memory for many
// streams.
func (c *coldCursor) keep(d *download, share int) {
	rest := d.fragment.Rest(d.from)
	c.object = d.fragment.Object
	for len(rest) > 0 && rest[0].Record.LSN() < c.next {
		rest = rest[1:]
	}
	if i := slices.IndexFunc(rest, func(e cold.Entry) bool { return e.Offset >= d.end || e.Record.LSN() > c.last }); i >= 0 {
		rest = rest[:i]
	}
	if c.rest = rest; share >= cold.FragmentBytes || d.fragment.Size <= int64(share) {
		return
	}
	c.rest = nil
	for _, e := range rest {
		if share <= 0 {
			c.restartAt(e.Offset)
			return
		}
		e.Record = bytes.Clone(e.Record)
		c.rest, share = append(c.rest, e), share-len(e.Record)
	}
}
