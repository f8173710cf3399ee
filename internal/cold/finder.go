package cold

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// Store reads fragments. It is safe for concurrent use, and its methods return as soon as their context ends.
type Store interface {
	// List returns the first fragments of a folder that end after an offset, in order. It returns fewer than most only if there are no more.
	List(ctx context.Context, folder string, offset uint64, most int) ([]Object, error)
	// Get downloads a fragment. An erasure may have replaced it since it was listed.
	Get(ctx context.Context, o Object) (*Fragment, error)
}

// ErrMissing matches the error for offsets that the log has in a run, and the bucket lacks.
var ErrMissing = errors.New("the target has no object")

// pageNames is how many names S3 returns for one request.
const pageNames = 1000

// Finder finds the fragments of a stream. It remembers some names, so that a reader lists rarely. It is not safe for concurrent use.
type Finder struct {
	Store Store
	Names int // how many it remembers; 0 means 128

	listed []Object
}

// Forget makes the next call list again.
func (f *Finder) Forget() { f.listed = nil }

func (f *Finder) limit() int { return cmp.Or(f.Names, 128) }

// Next returns the first fragment of a run that ends after an offset. It may begin later, if others are missing. ok is false if there is none.
func (f *Finder) Next(ctx context.Context, run *Run, offset uint64) (_ Object, ok bool, err error) {
	for _, o := range f.listed {
		if o.Folder == run.Folder && o.From <= offset && offset < o.End.Offset {
			return o, true, nil
		}
	}
	f.listed, err = f.Store.List(ctx, run.Folder, offset, f.limit())
	if err != nil || len(f.listed) == 0 || f.listed[0].From >= run.End.Offset {
		return Object{}, false, err
	}
	return f.listed[0], true, nil
}

// At returns the fragment with the first message from an offset on. The part must have a run that ends after the offset.
//
// With [ErrMissing] it returns the run's next fragment, or an empty one at the run's end.
func (f *Finder) At(ctx context.Context, part *Part, offset uint64) (Object, error) {
	run := part.RunAt(offset)
	offset = max(offset, run.From.Offset)
	o, ok, err := f.Next(ctx, run, offset)
	if err != nil || ok && o.From <= offset {
		return o, err
	}
	if !ok {
		o = Object{From: run.End.Offset, End: run.End}
	}
	end := o.From
	if offset < part.Local.Offset { // the disks have the later messages
		end = min(end, part.Local.Offset)
	}
	return o, Missing(run.Folder, offset, end)
}

// Check checks that the store lists the fragments for the offsets from from to before end. It returns the offset that it has reached.
func (f *Finder) Check(ctx context.Context, part *Part, from, end uint64) (reached uint64, _ error) {
	for run := part.RunAt(from); run != nil && max(from, run.From.Offset) < end; run = part.RunAt(from) {
		o, err := f.At(ctx, part, from)
		if err != nil {
			return from, err
		}
		from = min(o.End.Offset, run.End.Offset)
	}
	return from, nil
}

// Missing returns the error for a run that lacks the offsets before end.
func Missing(folder string, from, end uint64) error {
	return fmt.Errorf("%w in %s for the offsets %d to %d", ErrMissing, folder, from, end-1)
}

// Seek returns the offset at which to look for a place, such as a time. isBefore reports whether a point precedes that place. The result
// begins the first fragment whose end does not, or any missing ones before it. It takes about log2(fragments/1000) listings.
func (f *Finder) Seek(ctx context.Context, part *Part, isBefore func(Point) bool) (offset uint64, err error) {
	offset = part.First.Offset
	for i := range part.Runs {
		run := &part.Runs[i]
		if !isBefore(run.End) {
			return f.bisect(ctx, run, max(offset, run.From.Offset), isBefore)
		}
		offset = run.End.Offset
	}
	return offset, nil
}

func (f *Finder) bisect(ctx context.Context, run *Run, low uint64, isBefore func(Point) bool) (uint64, error) {
	pageSpan := uint64(0) // about how many offsets one listing covers
	for probe, high := low, run.End.Offset; low < high; probe = low + (high-low)/2 {
		if high-low <= pageSpan {
			probe = low
		}
		page, err := f.Store.List(ctx, run.Folder, probe, pageNames)
		if err != nil {
			return 0, err
		}
		if len(page) == pageNames {
			middle := page[pageNames/2] // the whole page may include a gap
			pageSpan = (middle.End.Offset - middle.From) * pageNames
		}
		before := 0
		for ; before < len(page) && page[before].End.Offset < run.End.Offset && isBefore(page[before].End); before++ {
			low = page[before].End.Offset
		}
		switch {
		case before == pageNames:
		case before > 0 || probe == low:
			return low, nil
		case len(page) > 0:
			high = min(probe, page[0].From)
		default:
			high = probe
		}
	}
	return low, nil
}
