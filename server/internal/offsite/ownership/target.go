package ownership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/server/internal/offsite"
)

// newMarker names the object that Init leaves.
const newMarker = "new-target"

// Target is a location that has, or may get, a continuous backup. It is safe for concurrent use.
type Target struct {
	bucket  bucket.Bucket
	keys    offsite.Keys
	catalog *offsite.Catalog
	checked atomic.Bool // the bucket has passed bucket.Check
}

// New returns the target in a bucket. It does no I/O.
func New(b bucket.Bucket, keys offsite.Keys) *Target {
	return &Target{bucket: b, keys: keys, catalog: offsite.New(b, keys)}
}

// Catalog returns the target's objects, for reading. A broker writes through its [Lease].
func (t *Target) Catalog() *offsite.Catalog { return t.catalog }

// String returns the location.
func (t *Target) String() string { return t.bucket.String() }

// Init lets the next broker that finds the location take it as its new target.
func (t *Target) Init(ctx context.Context) error {
	if err := t.checkBucket(ctx); err != nil {
		return err
	}
	return t.ensure(ctx, newMarker)
}

// IsNew reports whether the location was initialized, and no broker has taken it yet.
func (t *Target) IsNew(ctx context.Context) (bool, error) {
	for object, err := range t.bucket.List(ctx, newMarker, "") {
		return object.Name == newMarker, err
	}
	return false, nil
}

// checkBucket must precede the first put.
func (t *Target) checkBucket(ctx context.Context) error {
	if t.checked.Load() {
		return nil
	}
	err := bucket.Check(ctx, t.bucket)
	t.checked.Store(err == nil)
	return err
}

// folders returns the names of the folders that may be lines.
func (t *Target) folders(ctx context.Context) ([]string, error) {
	names, err := t.bucket.Folders(ctx, "")
	return slices.DeleteFunc(names, func(name string) bool { return name+"/" == cold.Root }), err
}

// TakeOver gives a line the objects of another, and fences that one. An empty original means the line's parent. If the original has gone on
// with a new line, that is meant. The lines that it has claimed pass too. TakeOver returns the lines that it has taken, and may be repeated.
func (t *Target) TakeOver(ctx context.Context, line, original string) (taken []string, err error) {
	lines, err := t.Lines(ctx)
	if err == nil {
		taken, err = lines.planTakeOver(line, original)
	}
	if err == nil {
		err = t.checkBucket(ctx)
	}
	if err != nil {
		return nil, err
	}
	for _, other := range slices.Backward(taken) { // a repeat finds the earlier lines only through the later ones
		if r := lines.byID[other]; r.exists && r.first(takenFact) == "" {
			err = t.ensure(ctx, factName(other, takenFact, dated(line)))
		}
		if err == nil { // after the fence, so that the objects never have two owners
			err = t.ensure(ctx, factName(line, hasFact, other))
		}
		if err != nil {
			return nil, err
		}
	}
	return taken, nil
}

func (ls *Lines) planTakeOver(line, original string) (taken []string, _ error) {
	r := ls.byID[line]
	switch {
	case r.fault != nil:
		return nil, r.fault
	case !r.exists:
		return nil, fmt.Errorf("%s has no line %q; 'millrace restore --list' shows the lines", ls.target, line)
	case ls.Owner(line) != line:
		return nil, fmt.Errorf("line %s has been replaced by line %s", line, ls.Owner(line))
	case original == line:
		return nil, errors.New("a line cannot take over itself")
	case original == "":
		for seen := 0; r.EndsParent && ls.byID[r.Parent].exists && seen < len(ls.byID); seen++ {
			r = ls.byID[r.Parent]
		}
		if original = r.Parent; original == "" {
			return nil, fmt.Errorf("line %s is no copy of another; name the line to take over with --original", line)
		}
	case !ls.byID[original].exists && !slices.Contains(ls.withFragments, original):
		return nil, fmt.Errorf("%s has no line %q; 'millrace restore --list' shows the lines", ls.target, original)
	}
	for wanted := []string{original}; len(wanted) > 0; wanted = wanted[1:] {
		owner := ls.lastHeir(wanted[0])
		if owner == line || slices.Contains(taken, owner) {
			continue
		}
		taken = append(taken, owner)
		for _, id := range ls.ids {
			if slices.ContainsFunc(ls.byID[id].claimants, func(by string) bool { return ls.lastHeir(by) == owner }) {
				wanted = append(wanted, id)
			}
		}
	}
	return taken, nil
}
