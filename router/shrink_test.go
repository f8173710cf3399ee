package router_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/millrace-mq/millrace/router"
)

// The test is not parallel, because it measures the heap.
func TestUnbindingGivesMemoryBack(t *testing.T) {
	const bindings = 5000
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	for _, kind := range []string{router.Direct, router.Fanout, router.Topic, router.Headers, router.ConsistentHash} {
		r := router.New[int]()
		if _, err := r.Declare(router.Exchange{Name: "x", Type: kind}); err != nil || r.AddQueue("q", 1) != nil {
			t.Fatal(err)
		}
		binding := func(i int) router.Binding {
			key := fmt.Sprint(i + 1)
			return router.Binding{Source: "x", Destination: "q", Key: key, Arguments: map[string]any{key: key}}
		}
		before := heap()
		for i := range bindings {
			if _, err := r.Bind(binding(i)); err != nil {
				t.Fatal(err)
			}
		}
		for i := bindings - 1; i > 0; i-- {
			if _, err := r.Unbind(binding(i)); err != nil {
				t.Fatal(err)
			}
		}
		if kept := heap() - before; kept > 20*bindings || !r.HasBinding(binding(0)) {
			t.Errorf("%s: the last of %d bindings is lost, or keeps %d bytes", kind, bindings, kept)
		}
	}
}
