package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// fragmentsPerTurn is how many fragments an erasure reads before it lets the others go on.
const fragmentsPerTurn = 32

// Erasing describes the removal of some messages from the fragments of a group.
type Erasing struct {
	Line   string // that has erased them
	Group  int
	Erased *erasure.Set
	// Owned has the lines whose fragments are rewritten. Those of other lines are only read, if they are in Needs.
	Owned []string
	Needs cold.Needs
	// Announce, unless it is nil, is called before a fragment is replaced. The calls do not overlap.
	Announce func(cold.Object) error
	// Turn, unless it is nil, returns once no one else rewrites fragments. That lasts until end is called.
	Turn func(context.Context) (end func(), err error)
}

// EraseFragments rewrites the owned fragments without some messages, and removes what a versioned bucket keeps of their predecessors. It
// returns the line of another needed fragment that has such a message, or "". A fragment that may have one and is unreadable is an error, but
// does not keep the others from being rewritten.
func (c *Catalog) EraseFragments(ctx context.Context, e Erasing) (foreign string, failure error) {
	var mu sync.Mutex
	approve := func(o cold.Object) (bool, error) {
		mu.Lock()
		defer mu.Unlock()
		if !slices.Contains(e.Owned, o.Line()) {
			foreign = o.Line()
			return false, nil
		} else if e.Announce == nil {
			return true, nil
		}
		err := e.Announce(o)
		return err == nil, err
	}
	for after, more := "", true; more; {
		var err error
		after, err = c.eraseSome(ctx, &e, after, approve)
		failure, more = cmp.Or(failure, err), after != ""
	}
	return foreign, failure
}

// eraseSome takes one turn, with the fragments after a name. It returns the name with which to go on, or "".
func (c *Catalog) eraseSome(ctx context.Context, e *Erasing, after string, approve func(cold.Object) (bool, error)) (next string, _ error) {
	if e.Turn != nil {
		end, err := e.Turn(ctx)
		if err != nil {
			return "", err
		}
		defer end()
	}
	r := rewriter{Catalog: c, line: e.Line, applied: e.Erased, approve: approve}
	var mu sync.Mutex
	var clean []string // the places of the owned fragments that no longer have a message
	taken := 0
	err := c.eachFragment(ctx, e.Group, after, rewritesAtOnce, func(o cold.Object) (func() error, error) {
		owned, end := slices.Contains(e.Owned, o.Line()), cold.NamesAfter(o.Folder, o.End.Offset)
		if len(erasedIn(o, e.Erased)) == 0 || !owned && !e.Needs.Has(o) {
			return nil, nil
		}
		if taken >= fragmentsPerTurn && end != after {
			next = after
			return nil, errEnough
		}
		taken, after = taken+1, end
		return func() error {
			err := r.rewrite(ctx, o, o.From, e.Erased)
			if err == nil && owned {
				mu.Lock()
				defer mu.Unlock()
				clean = append(clean, placeOf(o))
			}
			return err
		}, nil
	})
	err = errors.Join(err, r.finish(ctx, e.Group))
	for _, place := range clean { // also of the unchanged ones, in case an earlier attempt has ended here
		if refusal := c.bucket.Purge(ctx, place); refusal != nil {
			return next, cmp.Or(err, refusal)
		}
	}
	return next, err
}

// placeOf returns the prefix that the name of a fragment shares with those of its rewrites.
func placeOf(o cold.Object) string {
	return strings.TrimSuffix(cold.NamesAfter(o.Folder, o.End.Offset), ".") + "-"
}

// ErasedInTwins returns the part of a set that may be in fragments which have two objects, because a replaced one is back.
func (c *Catalog) ErasedInTwins(ctx context.Context, group int, erased *erasure.Set) (*erasure.Set, error) {
	var found []segment.Erased
	var last cold.Object
	err := c.eachFragment(ctx, group, "", 1, func(o cold.Object) (func() error, error) {
		if o.Folder == last.Folder && o.End.Offset == last.End.Offset {
			found = append(found, erasedIn(o, erased)...)
		}
		last = o
		return nil, nil
	})
	return (*erasure.Set)(nil).With(found), err
}

// erasedIn returns the part of a set that a fragment may have.
func erasedIn(o cold.Object, erased *erasure.Set) []segment.Erased {
	return erased.Within(segment.Range{From: o.After + 1, To: o.End.Record})
}

func isSame(a, b segment.Erased) bool {
	return a.LSN == b.LSN && a.Time == b.Time && a.Keep == b.Keep && slices.Equal(a.Offsets, b.Offsets)
}

// rewriter replaces fragments. Its rewrites may run concurrently.
type rewriter struct {
	*Catalog
	line    string                          // the caller's
	applied *erasure.Set                    // the erasures that the rewrites apply; nil is none
	approve func(cold.Object) (bool, error) // nil approves all
	mu      sync.Mutex
	written []cold.Object
}

// finish applies any further noted erasures to the new fragments. A later leader may have erased a message from the original after it
// was read here. That leader wrote its note before it listed, so either it has found the new fragment, or finish finds the note.
func (r *rewriter) finish(ctx context.Context, group int) error {
	if len(r.written) == 0 {
		return nil
	}
	erased, err := r.Erased(ctx, r.line, nil, group)
	if errors.Is(err, ErrDamaged) { // that leader's note is sound
		err = nil
	}
	for i := 0; i < len(r.written) && err == nil; i++ {
		if o := r.written[i]; !slices.EqualFunc(erasedIn(o, erased), erasedIn(o, r.applied), isSame) {
			if err = r.rewrite(ctx, o, o.From, erased); errors.Is(err, bucket.ErrNotFound) { // that leader has replaced it
				err = nil
			}
		}
	}
	return err
}

// rewrite replaces a fragment by one without the erased messages and those before an offset, unless it has none. Readers that miss the old
// name list again.
func (r *rewriter) rewrite(ctx context.Context, o cold.Object, from uint64, erased *erasure.Set) error {
	f, err := r.fragment(ctx, o)
	if err != nil {
		return err
	}
	if o.Line() != r.line {
		erased = (*erasure.Set)(nil).With(erasedIn(o, erased)).Timed()
	}
	rest := f.Rest(from)
	content, changed := make([]byte, 0, o.Size), len(rest) < len(f.Entries)
	for _, e := range rest {
		record, had := erased.Apply(e.Record)
		e.Record, changed, from = record, changed || had, min(from, e.Offset)
		content = cold.AppendEntry(content, &e)
	}
	if !changed {
		return nil
	}
	if r.approve != nil {
		if approved, err := r.approve(o); !approved {
			return err
		}
	}
	next := o.With(content)
	next.From = from
	if err := r.PutFragment(ctx, next, content); err != nil {
		return fmt.Errorf("rewrite %s: %w", o.Name(), err)
	}
	r.mu.Lock()
	r.written = append(r.written, next)
	r.mu.Unlock()
	return r.bucket.Delete(ctx, o.Name())
}
