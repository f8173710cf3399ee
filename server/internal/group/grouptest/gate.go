package grouptest

import (
	"sync"
	"testing"
)

// Gate holds Safe back while the local log goes on syncing. The zero value is open.
type Gate struct {
	mu      sync.Mutex
	held    bool
	waiting []func()
}

// Replicate is a group.Replicate.
func (g *Gate) Replicate(committed func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.held {
		g.waiting = append(g.waiting, committed)
	} else {
		go committed()
	}
}

// Hold keeps the records that are synced from now on from becoming safe, until release is called or the test ends.
func (g *Gate) Hold(t testing.TB) (release func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = true
	release = sync.OnceFunc(func() {
		g.mu.Lock()
		waiting := g.waiting
		g.held, g.waiting = false, nil
		g.mu.Unlock()
		for _, committed := range waiting {
			committed()
		}
	})
	t.Cleanup(release)
	return release
}
