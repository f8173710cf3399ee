package offsite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// Fragments reads the cold parts of streams from the first of some catalogs that has them. It implements [cold.Store].
type Fragments []*Catalog

// List implements [cold.Store].
func (all Fragments) List(ctx context.Context, folder string, offset uint64, most int) ([]cold.Object, error) {
	return Detach(ctx, func() (listed []cold.Object, err error) {
		for i := 0; i < len(all) && len(listed) == 0 && err == nil; i++ {
			listed, err = all[i].listFragments(ctx, folder, offset, most)
		}
		return listed, err
	})
}

// Get implements [cold.Store].
func (all Fragments) Get(ctx context.Context, o cold.Object) (*cold.Fragment, error) {
	return Detach(ctx, func() (f *cold.Fragment, err error) {
		for _, c := range all {
			if f, err = c.fragment(ctx, o); !errors.Is(err, bucket.ErrNotFound) {
				break
			}
		}
		return f, err
	})
}

// Detach returns when call does, or when ctx ends. A call to a hung network file system cannot be interrupted, and must not delay a handover.
func Detach[T any](ctx context.Context, call func() (T, error)) (none T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// listFragments returns one of the two objects that a fragment has while it is being rewritten.
func (c *Catalog) listFragments(ctx context.Context, folder string, offset uint64, most int) (listed []cold.Object, _ error) {
	for stored, err := range c.bucket.List(ctx, folder, cold.NamesAfter(folder, offset)) {
		if err != nil {
			return nil, err
		}
		if o, ok := cold.ParseName(stored.Name); ok && o.End.Offset > offset {
			if listed, offset = append(listed, o), o.End.Offset; len(listed) == most {
				break
			}
		}
	}
	return listed, nil
}

func (c *Catalog) fragment(ctx context.Context, o cold.Object) (*cold.Fragment, error) {
	content, err := c.get(ctx, o.Name())
	if err != nil {
		return nil, err
	}
	f, err := cold.Parse(o, content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.Name(), err)
	}
	return f, nil
}

// PutFragment uploads a fragment and reads it back, because it will be the only copy of its messages. The call may be repeated.
func (c *Catalog) PutFragment(ctx context.Context, o cold.Object, content []byte) error {
	_, err := Detach(ctx, func() (stored []byte, err error) {
		if err = c.ensure(ctx, o.Name(), content); err == nil {
			stored, err = c.get(ctx, o.Name())
		}
		if err == nil && !bytes.Equal(stored, content) {
			err = damaged(o.Name(), "it differs from what was uploaded")
		}
		return nil, err
	})
	return err
}

// Up to these numbers of fragments are deleted or rewritten at a time.
const (
	deletesAtOnce  = 16
	rewritesAtOnce = 4
)

// eachFragment lists the fragments of a group in all lines. It runs the tasks that choose returns, some at a time. choose may return nil.
func (c *Catalog) eachFragment(ctx context.Context, group, atOnce int, choose func(cold.Object) (task func() error, err error)) error {
	var tasks errgroup.Group
	tasks.SetLimit(atOnce)
	for stored, err := range c.bucket.List(ctx, cold.GroupFolder(group), "") {
		var task func() error
		if o, ok := cold.ParseName(stored.Name); ok && err == nil {
			task, err = choose(o)
		}
		if err != nil {
			return errors.Join(err, tasks.Wait())
		}
		if task != nil {
			tasks.Go(task)
		}
	}
	return tasks.Wait()
}

// EraseFragments rewrites a group's fragments without the messages that a line has erased. It reads the wanted ones that may have any, and
// asks approve before it replaces one. An unreadable fragment is an error, because it may have such a message.
func (c *Catalog) EraseFragments(
	ctx context.Context, line string, group int, erased *erasure.Set, wanted func(cold.Object) bool, approve func(cold.Object) (bool, error),
) error {
	r := rewriter{Catalog: c, line: line, applied: erased, approve: approve}
	err := c.eachFragment(ctx, group, rewritesAtOnce, func(o cold.Object) (func() error, error) {
		if len(erasedIn(o, erased)) == 0 || !wanted(o) {
			return nil, nil
		}
		return func() error { return r.rewrite(ctx, o, o.From, erased) }, nil
	})
	return errors.Join(err, r.finish(ctx, group))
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
	erased, err := r.Erased(ctx, []string{r.line}, group)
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
