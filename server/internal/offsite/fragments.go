package offsite

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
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

// errEnough ends [Catalog.eachFragment] without an error.
var errEnough = errors.New("no more fragments are wanted")

// eachFragment lists the fragments of a group in all lines, from a name on. It runs the tasks that choose returns, some at a time. choose may
// return nil.
func (c *Catalog) eachFragment(ctx context.Context, group int, after string, atOnce int, choose func(cold.Object) (task func() error, err error)) error {
	var tasks errgroup.Group
	tasks.SetLimit(atOnce)
	for stored, err := range c.bucket.List(ctx, cold.GroupFolder(group), after) {
		var task func() error
		if o, ok := cold.ParseName(stored.Name); ok && err == nil {
			task, err = choose(o)
		}
		if errors.Is(err, errEnough) {
			break
		} else if err != nil {
			return errors.Join(err, tasks.Wait())
		}
		if task != nil {
			tasks.Go(task)
		}
	}
	return tasks.Wait()
}
