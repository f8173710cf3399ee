package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
)

// A time can be restored from a base and the log after it. The streams at that time have some of the fragments that the base lists, and
// some of the runs that its line has begun since. A running broker is at such a time too. So a fragment is needed if a base of any line
// lists it, or if its run is newer than a base of its own line. A broker that no base describes has a hold instead.

// keepers is what all lines need of one group's fragments.
type keepers struct {
	catalog *Catalog
	group   int
	needs   map[string][]cold.Need // by folder
	newFrom map[string]segment.LSN // by line: all runs that were begun with this record or later are needed
	// mayShrink says that the needs can shrink without a new base: an older base will expire, or an operator may delete a line or a hold.
	mayShrink bool
}

// CleanFragments deletes the fragments of a group that some lines have uploaded, and that no line needs. With trim, it also rewrites those
// whose first messages are not needed.
//
// It deletes nothing while a line lacks a base or has an unreadable one, because that line may need any fragment. Nor does it while the
// target lacks the caller's own line.
//
// It reports whether the result may change without a new base.
func (c *Catalog) CleanFragments(ctx context.Context, own string, lines []string, group int, trim bool) (again bool, err error) {
	var k *keepers
	r, rewriting := rewriter{Catalog: c, line: own}, make(chan struct{}, rewritesAtOnce)
	err = c.eachFragment(ctx, group, "", deletesAtOnce, func(o cold.Object) (_ func() error, err error) {
		if k == nil {
			if k, err = c.readKeepers(ctx, own, group); err != nil {
				return nil, fmt.Errorf("the cold parts of streams are kept whole: %w", err)
			}
		}
		if !slices.Contains(lines, o.Line()) {
			return nil, nil
		}
		switch from, err := k.neededFrom(ctx, o); {
		case err != nil:
			return nil, err
		case from >= o.End.Offset:
			return func() error { return c.bucket.Delete(ctx, o.Name()) }, nil
		case from > o.From && trim:
			return func() error {
				rewriting <- struct{}{}
				defer func() { <-rewriting }()
				return r.rewrite(ctx, o, from, nil)
			}, nil
		}
		return nil, nil
	})
	err = errors.Join(err, r.finish(ctx, group))
	return err != nil || k != nil && k.mayShrink, err
}

func (c *Catalog) readKeepers(ctx context.Context, own string, group int) (*keepers, error) {
	k := &keepers{catalog: c, group: group, needs: map[string][]cold.Need{}, newFrom: map[string]segment.LSN{}}
	lines, err := c.bucket.Folders(ctx, "")
	for i := 0; i < len(lines) && err == nil; i++ {
		if lines[i]+"/" != cold.Root {
			err = cmp.Or(k.addLine(ctx, lines[i]), k.addHolds(ctx, lines[i]))
		}
	}
	if _, found := k.newFrom[own]; !found && err == nil {
		err = fmt.Errorf("%w line %s", ErrLost, own)
	}
	k.mayShrink = k.mayShrink || len(k.newFrom) > 1
	return k, err
}

// hasLine reports whether a line has a description or data.
func (c *Catalog) hasLine(ctx context.Context, line string) (bool, error) {
	if _, err := c.Line(ctx, line); !errors.Is(err, bucket.ErrNotFound) {
		return true, err
	}
	return c.HasData(ctx, line)
}

// addLine reads all groups of a line, because only their bases tell how many it has.
func (k *keepers) addLine(ctx context.Context, line string) error {
	if exists, err := k.catalog.hasLine(ctx, line); !exists || err != nil {
		return err
	}
	present, err := k.catalog.Groups(ctx, line)
	if err != nil {
		return err
	}
	k.newFrom[line] = 0
	for n, count := 0, slices.Max(append(present, 0))+1; n < count; n++ {
		bases, faults, err := k.catalog.Group(line, n).readBases(ctx)
		if err := errors.Join(append(faults, err)...); err != nil {
			return err
		} else if len(bases) == 0 {
			return fmt.Errorf("group %d of line %s has no base backup; if its broker is gone for good, delete the folder %s/", n, line, line)
		}
		from := noLimit
		for _, base := range bases {
			count, from = max(count, base.Groups), min(from, base.ColdNeeds().AsOf)
			k.add(base.ColdNeeds())
		}
		if k.mayShrink = k.mayShrink || len(bases) > 1; n == k.group {
			k.newFrom[line] = from
		}
	}
	return nil
}

// addHolds reads a line's holds, which may have outlived its other objects.
func (k *keepers) addHolds(ctx context.Context, line string) error {
	for hold, err := range k.catalog.bucket.List(ctx, line+holdFolder, "") {
		var needs cold.Needs
		if err == nil {
			err = k.catalog.getJSON(ctx, hold.Name, &needs)
		}
		if err != nil {
			return err
		}
		k.add(needs)
		k.mayShrink = true
	}
	return nil
}

func (k *keepers) add(needs cold.Needs) {
	for _, need := range needs.Runs {
		if origin, _ := cold.ParseFolder(need.Folder); origin.Group == k.group && !slices.Contains(k.needs[need.Folder], need) {
			k.needs[need.Folder] = append(k.needs[need.Folder], need)
		}
	}
}

// neededFrom returns the first offset of a fragment that is needed, or its end.
func (k *keepers) neededFrom(ctx context.Context, o cold.Object) (uint64, error) {
	origin, _ := cold.ParseFolder(o.Folder)
	if _, known := k.newFrom[origin.Line]; !known { // it has been deleted, or has begun since the bases were read
		exists, err := k.catalog.hasLine(ctx, origin.Line)
		if err != nil {
			return 0, err
		}
		if k.newFrom[origin.Line] = noLimit; exists {
			k.newFrom[origin.Line] = 0
		}
	}
	if origin.Begun >= k.newFrom[origin.Line] {
		return o.From, nil
	}
	from := o.End.Offset
	for _, need := range k.needs[o.Folder] {
		if need.Has(o) {
			from = min(from, max(need.From, o.From))
		}
	}
	return from, nil
}
