package coretest

import (
	"errors"
	"runtime"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// ObjectMemory returns the bytes charged for the objects of the virtual host "/".
func (f *Fixture) ObjectMemory() int64 {
	used, _ := f.Broker.VHost("/").Memory.Objects.Usage()
	return used
}

// LimitObjectMemory sets the limit of the default virtual host.
func (f *Fixture) LimitObjectMemory(bytes int64) {
	f.Helper()
	f.Succeeds(f.Broker.ChangeAccess(access.SetVHostLimits{VHost: "/", Limits: access.Limits{access.MaxObjectMemory: bytes}}))
}

// WantLimit checks that err reports a limit, and contains text.
func WantLimit(t testing.TB, what string, err error, text string) {
	t.Helper()
	if refused, ok := errors.AsType[*refusal.Error](err); !ok || !refused.Limit || refused.Cause != refusal.Precondition || !strings.Contains(refused.Text, text) {
		t.Errorf("%s: got %v, want a refusal that names %q", what, err, text)
	}
}

// LiveHeap returns the heap's size in bytes after a garbage collection.
func LiveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
