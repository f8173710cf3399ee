package shipper_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/dev/seaweed"
	"github.com/millrace-mq/millrace/server/internal/offsite/shipper"
)

// startSeaweedFS returns a store, and a function that opens a new location in it.
func startSeaweedFS(t *testing.T) (*seaweed.Store, func(*testing.T) bucket.Bucket) {
	lane.Nightly(t, "needs SeaweedFS")
	store, err := seaweed.Start(t.Context(), t.TempDir(), "127.0.0.1")
	must(t, err)
	t.Cleanup(store.Close)
	for _, variable := range store.Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	workers := startWorkers(t)
	return store, func(t *testing.T) bucket.Bucket {
		b, err := bucket.Open("s3://"+seaweed.Bucket+"/"+rand.Text(), bucket.Config{})
		must(t, err)
		must(t, bucket.Check(t.Context(), b))
		return outside{b, workers}
	}
}

func TestAnErasureLeavesNoVersionOfItsFragmentInSeaweedFS(t *testing.T) {
	store, newPrefix := startSeaweedFS(t)
	must(t, store.EnableVersioning(t.Context()))
	b := newPrefix(t)
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, &faulty{Bucket: b})
		n.startShop()
		sent := n.coldStream("s", nil)
		for _, number := range sent[:2] {
			n.erase(n.records("s")[number])
			n.wantHolders()
		}
		n.wantStream("s", sent[2:])
		if expires, outOfReach := shipper.NewTarget(n.target(), nil, n.keep).Erased(time.Now()); !expires.IsZero() || len(outOfReach) != 1 {
			t.Errorf("the versions of the log expire by %v, and out of reach is %q", expires, outOfReach)
		}
	})
	versions, err := store.Versions(t.Context(), strings.TrimPrefix(b.String(), "s3://"+seaweed.Bucket+"/"))
	must(t, err)
	for part, want := range map[string]int{"/cold/": 2, "/erased/": 1} {
		if got := strings.Count(strings.Join(versions, " "), part); got != want {
			t.Errorf("%d versions are in %s, want %d: %q", got, part, want, versions)
		}
	}
}

func TestEveryLineRestoresFromSeaweedFS(t *testing.T) {
	store, newPrefix := startSeaweedFS(t)
	for _, versioned := range []bool{false, true} {
		if versioned {
			must(t, store.EnableVersioning(t.Context()))
		}
		for seed := *firstSeed; seed < *firstSeed+seedCount(); seed++ {
			t.Run(fmt.Sprintf("versioned=%t/%d", versioned, seed), func(t *testing.T) { runTargetModel(t, seed, newPrefix) })
		}
	}
}

// worker makes calls in real time. Its channels belong to no bubble, so fake time stands still while a caller waits for them.
type worker struct {
	calls chan func()
	done  chan struct{}
}

func startWorkers(t *testing.T) chan worker {
	idle := make(chan worker, 8)
	for range cap(idle) {
		w := worker{make(chan func()), make(chan struct{})}
		go func() {
			for call := range w.calls {
				call()
				w.done <- struct{}{}
			}
		}()
		t.Cleanup(func() { close(w.calls) })
		idle <- w
	}
	return idle
}

// outside lets a test in fake time use a real store.
type outside struct {
	bucket.Bucket
	idle chan worker
}

func (o outside) call(ctx context.Context, request func(context.Context) error) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}
	w := <-o.idle
	w.calls <- func() { err = request(context.Background()) }
	<-w.done
	o.idle <- w
	return err
}

func (o outside) Put(ctx context.Context, name string, data []byte) error {
	return o.call(ctx, func(ctx context.Context) error { return o.Bucket.Put(ctx, name, data) })
}

func (o outside) Delete(ctx context.Context, name string) error {
	return o.call(ctx, func(ctx context.Context) error { return o.Bucket.Delete(ctx, name) })
}

func (o outside) Purge(ctx context.Context, prefix string) error {
	return o.call(ctx, func(ctx context.Context) error { return o.Bucket.Purge(ctx, prefix) })
}

func (o outside) Get(ctx context.Context, name string) (data []byte, err error) {
	err = o.call(ctx, func(ctx context.Context) error {
		data, err = o.Bucket.Get(ctx, name)
		return err
	})
	return data, err
}

func (o outside) Folders(ctx context.Context, prefix string) (names []string, err error) {
	err = o.call(ctx, func(ctx context.Context) error {
		names, err = o.Bucket.Folders(ctx, prefix)
		return err
	})
	return names, err
}

func (o outside) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Object, error] {
	return func(yield func(bucket.Object, error) bool) {
		var all []bucket.Object
		err := o.call(ctx, func(ctx context.Context) error {
			for object, err := range o.Bucket.List(ctx, prefix, after) {
				if err != nil {
					return err
				}
				all = append(all, object)
			}
			return nil
		})
		for _, object := range all {
			if !yield(object, nil) {
				return
			}
		}
		if err != nil {
			yield(bucket.Object{}, err)
		}
	}
}
