package restorer

import (
	"context"
	"iter"
	"sync"
)

// downloads is how many objects are fetched or waiting at a time. It hides the bucket's latency, and bounds memory.
const downloads = 8

// prefetch yields the result of fetch for each key, in order. No fetch outlasts the loop.
func prefetch[K, V any](ctx context.Context, keys []K, fetch func(context.Context, K) (V, error)) iter.Seq2[V, error] {
	type result struct {
		value V
		err   error
	}
	return func(yield func(V, error) bool) {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var pending [downloads]chan result
		started := 0
		for i := range keys {
			for ; started < min(i+downloads, len(keys)); started++ {
				key, done := keys[started], make(chan result, 1)
				pending[started%downloads] = done
				running.Go(func() {
					value, err := fetch(ctx, key)
					done <- result{value, err}
				})
			}
			if r := <-pending[i%downloads]; !yield(r.value, r.err) {
				return
			}
		}
	}
}
