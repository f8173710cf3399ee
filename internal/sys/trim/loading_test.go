package trim

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestCollectionsAreRareOnlyWhileALargeStateLoads(t *testing.T) {
	const usual = 90
	defer debug.SetGCPercent(debug.SetGCPercent(usual))
	want := func(when string, percent uint64) {
		t.Helper()
		runtime.GC()
		adjustPercent()
		if got := metric("/gc/gogc:percent"); got != percent {
			t.Errorf("%s: the collector has %d%%, want %d%%", when, got, percent)
		}
	}
	done := Loading()
	want("with a small heap", usual)
	state := make([]byte, largeState)
	want("with a large heap", loadingPercent)
	want("one collection later", loadingPercent)
	done()
	want("after the start", usual)
	want("one collection after the start", usual)
	runtime.KeepAlive(state)
}
