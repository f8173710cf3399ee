package offsite

import (
	"context"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Listing names a group's objects, for a reader that fetches only some. All lists are in log order.
type Listing struct {
	Bases  []segment.LSN // their last records
	Chunks Chain
	Gaps   []segment.LSN // the records that follow marked gaps
	Proven segment.LSN   // a base or mark proves that the uploads have reached this record
}

// List lists the group. It reads the bases and the mark first, so that running uploads do not look like a loss.
func (g *Group) List(ctx context.Context) (l Listing, err error) {
	if l.Bases, err = g.list(ctx, baseFolder); err != nil {
		return l, err
	}
	mark, err := g.NewestMark(ctx)
	if err != nil {
		return l, err
	}
	l.Proven = slices.Max(append([]segment.LSN{mark.Last}, l.Bases...))
	if l.Chunks, err = g.links(ctx, 1); err != nil {
		return l, err
	}
	l.Gaps, err = g.list(ctx, gapFolder)
	return l, err
}

// Part downloads one of the [File.Parts].
func (g *Group) Part(ctx context.Context, part string) ([]byte, error) {
	return g.catalog.get(ctx, g.partName(part))
}

// String returns the group's folder in the bucket, with a final slash.
func (g *Group) String() string { return g.prefix }
