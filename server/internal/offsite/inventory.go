package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/segment"
)

var (
	// ErrLost matches the error for objects that the bucket had, and that are now missing or have another size.
	ErrLost = errors.New("the target has lost")
	// ErrChanged matches the error for an object that another writer has added, and that a restore would use.
	ErrChanged = errors.New("the target has an unexpected object")
)

// Inventory lists the objects of a base that was found complete. It is immutable, and the zero value stands for no base.
type Inventory struct {
	Last    segment.LSN
	Created time.Time
	sizes   map[string]int64 // of the base's list and its parts, by name
}

// Objects returns the number of objects.
func (v Inventory) Objects() int { return len(v.sizes) }

// contents is a listing of a group without its marks and chunks.
type contents struct {
	sizes     map[string]int64
	archived  map[string]error
	base, gap segment.LSN // the newest of each
}

// listContents takes one request for 1,000 objects, because the marks sort first and the chunks last.
func (g *Group) listContents(ctx context.Context) (contents, error) {
	c := contents{sizes: map[string]int64{}, archived: map[string]error{}}
	for object, err := range g.catalog.bucket.List(ctx, g.prefix, g.prefix+baseFolder) {
		if err != nil {
			return c, err
		}
		name := strings.TrimPrefix(object.Name, g.prefix)
		if name >= chunkFolder {
			break
		}
		if c.sizes[object.Name] = object.Size; object.Archived {
			c.archived[object.Name] = object.Readable()
		}
		if last, ok := parseLSN(strings.TrimPrefix(name, baseFolder)); ok {
			c.base = last
		} else if next, ok := parseLSN(strings.TrimPrefix(name, gapFolder)); ok {
			c.gap = next
		}
	}
	return c, nil
}

// Survey describes a group's backup apart from its chunks.
type Survey struct {
	Newest segment.LSN // the last record of the newest base, usable or not; 0 if there is none
	Base   Inventory   // of that base; zero if it is unusable
	Loss   error       // why it is unusable; matches ErrLost
	GapEnd segment.LSN // the last record that the chunks are marked to skip; 0 if there is none
}

// Survey checks that the newest base has all of its parts, and reads none of them. It deletes a part that has the wrong size, because
// later bases would share it.
func (g *Group) Survey(ctx context.Context) (s Survey, err error) {
	stored, err := g.listContents(ctx)
	s.Newest, s.GapEnd = stored.base, max(stored.gap, 1)-1
	if err != nil || s.Newest == 0 {
		return s, err
	}
	list := g.name(baseFolder, s.Newest)
	base, err := g.Base(ctx, s.Newest)
	if Unreadable(err) {
		s.Loss = fmt.Errorf("%w %w", ErrLost, err)
		return s, nil
	} else if err != nil {
		return s, err
	}
	sizes := map[string]int64{list: stored.sizes[list]}
	for _, f := range base.Files {
		for i, part := range f.Parts {
			name := g.partName(part)
			size, exists := stored.sizes[name]
			if exists && i < len(f.Stored) && size != f.Stored[i] {
				if err := g.catalog.bucket.Delete(ctx, name); err != nil {
					return s, err
				}
				exists = false
			}
			if sizes[name] = size; !exists {
				s.Loss = lost(name)
			}
		}
	}
	if s.Loss == nil {
		s.Base = Inventory{base.Last, base.Created, sizes}
	}
	return s, nil
}

func lost(name string) error { return fmt.Errorf("%w %s", ErrLost, name) }

// CheckBase compares an inventory with a listing. The base must still be the newest, and no gap may be marked after it.
func (g *Group) CheckBase(ctx context.Context, base Inventory) error {
	stored, err := g.listContents(ctx)
	if err != nil {
		return err
	}
	for name, size := range base.sizes {
		if got, exists := stored.sizes[name]; !exists || got != size {
			return lost(name)
		}
	}
	switch {
	case stored.base > base.Last:
		return fmt.Errorf("%w: %s", ErrChanged, g.name(baseFolder, stored.base))
	case stored.gap > base.Last+1:
		return fmt.Errorf("%w: %s", ErrChanged, g.name(gapFolder, stored.gap))
	}
	for _, name := range slices.Sorted(maps.Keys(stored.archived)) {
		if _, needed := base.sizes[name]; needed {
			return stored.archived[name]
		}
	}
	return nil
}

// CheckChain compares a chain that ends with record last with a listing. It returns the first record of the bucket's last chunk, which is
// after last if uploads have gone on.
func (g *Group) CheckChain(ctx context.Context, chain Chain, last segment.LSN) (newest segment.LSN, err error) {
	first := last + 1
	if len(chain) > 0 {
		first = chain[0].First
	}
	stored, err := g.links(ctx, first)
	if err != nil {
		return 0, err
	}
	if len(stored) > 0 {
		newest = stored[len(stored)-1].First
	}
	var archived error
	for _, link := range chain {
		name, found := g.name(chunkFolder, link.First), stored.Between(link.First, link.First)
		if len(found) == 0 || found[0].Size != link.Size {
			return newest, lost(name)
		}
		archived = cmp.Or(archived, bucket.Object{Name: name, Archived: found[0].archived}.Readable())
	}
	if len(stored.Between(first, last)) > len(chain) {
		return newest, fmt.Errorf("%w in %s", ErrChanged, g.prefix+chunkFolder)
	}
	return newest, archived
}
