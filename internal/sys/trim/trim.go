package trim

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// A rush is over when less than calmBytes were allocated in calmTime. That is longer than a connection takes to come to rest.
	calmTime  = 3 * time.Second
	calmBytes = 1 << 20
	// rushBytes is how much must have been allocated since the last trim, in times that were not calm, for another to be worth it.
	rushBytes = 8 << 20
	// pauseFactor is how many times longer than a trim the pause behind it is: rushes that repeat cost half a percent of a CPU.
	pauseFactor = 200
)

// Start trims the process from now on, for as long as it lives.
func Start() {
	collected := make(chan struct{}, 1)
	tellCollections(collected)
	go run(collected, allocated, release)
}

// run trims after each rush until collected is closed.
func run(collected <-chan struct{}, allocated func() uint64, release func()) {
	var calmAt uint64 // what was allocated when it was last calm
	for range collected {
		now, rush := allocated(), uint64(0)
		for before := calmAt; now-before >= calmBytes; before, now = now, allocated() {
			rush += now - before
			time.Sleep(calmTime)
		}
		if calmAt = now; rush < rushBytes {
			continue
		}
		began := time.Now()
		release()
		time.Sleep(pauseFactor * time.Since(began))
	}
}

// tellCollections signals after each garbage collection, and adjusts the settings for the next.
func tellCollections(collected chan<- struct{}) {
	runtime.AddCleanup(new(*byte), func(struct{}) { // an object without a pointer could share its memory with a live one
		adjustLimit()
		adjustPercent()
		select {
		case collected <- struct{}{}:
		default:
		}
		tellCollections(collected)
	}, struct{}{})
}

// allocated is how many bytes the process has allocated since it began.
func allocated() uint64 { return metric("/gc/heap/allocs:bytes") }

// metric reads one of the runtime's integer metrics.
func metric(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// release collects twice, as pools keep their contents through one collection.
func release() {
	runtime.GC()
	debug.FreeOSMemory()
}
