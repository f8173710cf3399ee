package role

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/chans"
)

const (
	relayCheckEvery   = time.Second
	relayCheckTimeout = 2 * time.Second
	// relayFaultAfter is how long the checks of a node must fail in a row. It outlasts a pause of two seconds on either side.
	relayFaultAfter = 3 * time.Second
)

// relayWatch finds the leaders to which this node cannot relay clients. Raft has other connections, so it does not notice.
type relayWatch struct {
	found atomic.Pointer[map[string]string]
}

// faults returns the cause for each such leader. The caller must not change the map.
func (w *relayWatch) faults() map[string]string {
	if found := w.found.Load(); found != nil {
		return *found
	}
	return nil
}

// run checks the leaders until ctx ends.
func (w *relayWatch) run(ctx context.Context, leaders func() []string, check func(context.Context, string) error) {
	ticker := time.NewTicker(relayCheckEvery)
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
				if failing[names[i]] = since; time.Since(since) >= relayFaultAfter {
					found[names[i]] = err.Error()
				}
			}
		}
		failingSince = failing
		w.found.Store(&found)
	}
}

func checkAll(ctx context.Context, names []string, check func(context.Context, string) error) []error {
	ctx, cancel := context.WithTimeout(ctx, relayCheckTimeout)
	defer cancel()
	errs := make([]error, len(names))
	var checks sync.WaitGroup
	for i, name := range names {
		checks.Go(func() { errs[i] = check(ctx, name) })
	}
	checks.Wait()
	return errs
}

// otherLeaders returns the other nodes that lead a group.
func (m *member) otherLeaders() (names []string) {
	for group := range m.groups.Count() {
		if name, _ := m.groups.Leader(group); name != "" && name != m.cfg.Name && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
