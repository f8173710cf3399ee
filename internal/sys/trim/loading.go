package trim

import (
	"runtime"
	"runtime/debug"
	"sync"
)

const (
	// While a large state is loaded, the heap may grow by loadingPercent between two collections. Nearly all of it stays live, so a
	// collection frees little and only delays the start. The limit of SetLimit still holds.
	loadingPercent = 400
	// largeState is the live heap from which that applies, in bytes. A small broker starts with as little memory as it can.
	largeState = 16 << 20
)

var loading struct {
	sync.Mutex
	active  bool
	relaxed bool // the collector has loadingPercent
	percent int  // what it had before
}

// Loading makes garbage collections rare until done is called, once the heap is large. [Start] must have been called.
func Loading() (done func()) {
	loading.Lock()
	defer loading.Unlock()
	loading.active = true
	return func() {
		loading.Lock()
		defer loading.Unlock()
		if loading.active = false; loading.relaxed {
			// Restoring the percentage now would leave the heap far above its goal, and the first clients would have to help collect.
			go runtime.GC()
		}
	}
}

// adjustPercent begins or ends the effect of Loading after a collection.
func adjustPercent() {
	loading.Lock()
	defer loading.Unlock()
	switch {
	case loading.active && !loading.relaxed && metric("/gc/heap/live:bytes") >= largeState:
		loading.percent, loading.relaxed = debug.SetGCPercent(loadingPercent), true
	case !loading.active && loading.relaxed:
		debug.SetGCPercent(loading.percent)
		loading.relaxed = false
	}
}
