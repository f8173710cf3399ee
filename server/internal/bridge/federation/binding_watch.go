package federation

import (
	"maps"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// bindingChange says by how much the number of local bindings with one key and one set of arguments has changed.
type bindingChange struct {
	binding router.Binding
	by      int
}

// bindingWatch collects the changes of a local exchange's bindings. Changes that cancel each other are forgotten, so a slow upstream does
// not make it grow beyond the number of bindings.
type bindingWatch struct {
	wake chan struct{} // capacity 1

	mu struct { // a leaf lock, taken under the topology lock
		sync.Mutex
		changes map[string]bindingChange // by router.Binding.Criteria
		deleted bool
	}
}

// watchBindings starts to watch an exchange. It returns the present bindings as changes. The caller must call stop.
func watchBindings(h *state.Host, exchange string) (w *bindingWatch, present []bindingChange, stop func(), err error) {
	w = &bindingWatch{wake: make(chan struct{}, 1)}
	bindings, stop, err := h.WatchBindings(exchange, w)
	if err != nil {
		return nil, nil, nil, err
	}
	present = make([]bindingChange, len(bindings))
	for i, b := range bindings {
		present[i] = bindingChange{b, 1}
	}
	return w, present, stop, nil
}

// Changed implements [router.Watcher].
func (w *bindingWatch) Changed(b router.Binding, added bool) {
	criteria := b.Criteria()
	w.mu.Lock()
	defer w.mu.Unlock()
	change := bindingChange{b, w.mu.changes[criteria].by - 1}
	if added {
		change.by += 2
	}
	if change.by == 0 {
		delete(w.mu.changes, criteria)
		return
	}
	if w.mu.changes == nil {
		w.mu.changes = make(map[string]bindingChange)
	}
	w.mu.changes[criteria] = change
	w.signal()
}

// Deleted implements [router.Watcher].
func (w *bindingWatch) Deleted() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.deleted = true
	w.signal()
}

func (w *bindingWatch) signal() { chans.Signal(w.wake) }

// take returns the changes since the last call, and whether the exchange is gone.
func (w *bindingWatch) take() (changes []bindingChange, deleted bool) {
	w.mu.Lock()
	taken, deleted := w.mu.changes, w.mu.deleted
	w.mu.changes = nil
	w.mu.Unlock()
	return slices.Collect(maps.Values(taken)), deleted
}
