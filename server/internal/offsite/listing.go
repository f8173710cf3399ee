package offsite

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/segment"
)

// Listing outlines a group's objects, for a reader that fetches only some. The chunks may fill thousands of pages of a listing, so it has
// only the first and the last. All lists are in log order.
type Listing struct {
	Bases       []segment.LSN // their last records
	First, Last Link          // zero without chunks
	Gaps        []segment.LSN // the records that follow marked gaps
	Proven      segment.LSN   // a base or mark proves that the uploads have reached this record
}

// List lists the group. It reads the bases and the mark first and the gaps last, so that running uploads do not look like a loss.
func (g *Group) List(ctx context.Context) (l Listing, err error) {
	if l.Bases, err = g.list(ctx, baseFolder); err != nil {
		return l, err
	}
	mark, err := g.NewestMark(ctx)
	if err != nil {
		return l, err
	}
	l.Proven = slices.Max(append([]segment.LSN{mark.Last}, l.Bases...))
	if l.First, err = g.LinkFrom(ctx, 1); err != nil {
		return l, err
	}
	if l.First.First != 0 {
		if l.Last, err = g.lastLink(ctx, l.First, l.Proven, noLimit); err != nil {
			return l, err
		}
	}
	l.Gaps, err = g.list(ctx, gapFolder)
	return l, err
}

const noLimit = ^segment.LSN(0)

// Links yields the chunks that begin with record first or later. It requests each page of the listing when it is reached.
func (g *Group) Links(ctx context.Context, first segment.LSN) iter.Seq2[Link, error] {
	return func(yield func(Link, error) bool) {
		for object, err := range g.catalog.bucket.List(ctx, g.prefix+chunkFolder, g.name(chunkFolder, max(first, 1)-1)) {
			lsn, ok := parseLSN(strings.TrimPrefix(object.Name, g.prefix+chunkFolder))
			if (ok || err != nil) && !yield(Link{lsn, object.Size, object.Archived}, err) {
				return
			}
		}
	}
}

// LinkFrom returns the first chunk that begins with record first or later, or the zero Link.
func (g *Group) LinkFrom(ctx context.Context, first segment.LSN) (Link, error) {
	for link, err := range g.Links(ctx, first) {
		return link, err
	}
	return Link{}, nil
}

// LinkUpTo returns the last chunk that begins with record lsn or earlier. known is such a chunk, or else the result.
func (g *Group) LinkUpTo(ctx context.Context, known Link, lsn segment.LSN) (Link, error) {
	if lsn <= known.First {
		return known, nil
	}
	return g.lastLink(ctx, known, lsn, lsn)
}

// lastLink returns the last chunk from known on that begins at or before limit. A listing only goes forward, so lastLink starts a little
// before the record near, and goes further back until it finds a chunk.
func (g *Group) lastLink(ctx context.Context, known Link, near, limit segment.LSN) (Link, error) {
	for back := segment.LSN(8); ; back *= 8 {
		from, last := max(near-min(back, near), known.First+1), known
		for link, err := range g.Links(ctx, from) {
			if err != nil {
				return Link{}, err
			}
			if link.First > limit {
				break
			}
			last = link
		}
		if last != known || from == known.First+1 || back > noLimit/8 {
			return last, nil
		}
	}
}

// Part downloads one of the [File.Parts].
func (g *Group) Part(ctx context.Context, part string) ([]byte, error) {
	return g.catalog.get(ctx, g.partName(part))
}

// String returns the group's folder in the bucket, with a final slash.
func (g *Group) String() string { return g.prefix }
