package processors

import "testing"

// The machine's own /proc is what the others stand for.
func TestThisMachineCanBeWatched(t *testing.T) {
	w := Begin()
	w.End(0)
	if got := w.Shared(); got == nil || got.CPUs == 0 {
		t.Errorf("%+v", got)
	}
}
