package trim

import (
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// limit is the memory that the process should stay below, or 0.
var limit struct {
	sync.Mutex
	bytes uint64
}

// SetLimit makes the garbage collector run early enough that garbage does not take the process past bytes; 0 is no limit. By default the
// collector lets the heap grow to twice the live data.
func SetLimit(bytes uint64) {
	limit.Lock()
	limit.bytes = bytes
	limit.Unlock()
	if bytes == 0 {
		debug.SetMemoryLimit(math.MaxInt64)
	}
	adjustLimit()
}

// adjustLimit sets the runtime's limit for the next collection.
func adjustLimit() {
	limit.Lock()
	defer limit.Unlock()
	if limit.bytes > 0 {
		debug.SetMemoryLimit(int64(min(softLimit(limit.bytes, needed()), math.MaxInt64)))
	}
}

// softLimit stays a little below the limit. If the process needs more than that, it still leaves room for some garbage: otherwise the
// collector would run all the time, and slow down the consumers that could free memory.
func softLimit(limit, needed uint64) uint64 {
	const minRoom = 16 << 20
	return max(limit-limit/10, needed+max(needed/8, minRoom))
}

// needed returns the bytes that the process would hold without any garbage.
func needed() uint64 {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	bytes := samples[0].Value.Uint64() + samples[1].Value.Uint64()
	for _, s := range samples[2:] {
		bytes -= s.Value.Uint64()
	}
	return bytes
}
