package relay

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

const (
	checkEvery   = time.Second
	checkTimeout = 2 * time.Second
	// faultAfter is how long the checks of a node must fail in a row. It outlasts a pause of two seconds on either side.
	faultAfter = 3 * time.Second
)

// Watch finds the leaders to which this node cannot relay clients. Raft has other connections, so it does not notice.
type Watch struct {
	found atomic.Pointer[map[string]string]
}

// Faults returns the cause for each such leader. The caller must not change the map.
func (w *Watch) Faults() map[string]string {
	if found := w.found.Load(); found != nil {
		return *found
	}
	return nil
}

// Run checks the leaders until ctx ends.
func (w *Watch) Run(ctx context.Context, leaders func() []string, check func(context.Context, string) error) {
	ticker := time.NewTicker(checkEvery)
	defer ticker.Stop()
	var failingSince map[string]time.Time
	for chans.Await(ctx, ticker.C) {
		names, start := leaders(), time.Now()
		failing, found := make(map[string]time.Time), make(map[string]string)
		for i, err := range checkAll(ctx, names, check) {
			switch since, again := failingSince[names[i]]; {
			case err == nil:
			case !again:
				failing[names[i]] = start
			default:
				if failing[names[i]] = since; time.Since(since) >= faultAfter {
					found[names[i]] = err.Error()
				}
			}
		}
		failingSince = failing
		w.found.Store(&found)
	}
}

func checkAll(ctx context.Context, names []string, check func(context.Context, string) error) []error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	errs := make([]error, len(names))
	var checks sync.WaitGroup
	for i, name := range names {
		checks.Go(func() { errs[i] = check(ctx, name) })
	}
	checks.Wait()
	return errs
}
