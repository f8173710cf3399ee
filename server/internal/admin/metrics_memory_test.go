package admin_test

import (
	"math"
	"testing"
)

func TestMemoryOfEachVirtualHost(t *testing.T) {
	f := newMetricsFixture(t)
	f.do("PUT", "/api/vhosts/empty", `{}`)
	f.do("PUT", "/api/vhost-limits/%2F/max-object-memory", `{"value":50000}`)
	f.queues(3)
	for _, path := range []string{"/metrics", "/metrics/per-object"} {
		all := f.read(path)
		used := func(vhost string) float64 {
			return f.value(all, "millrace_vhost_memory_bytes", "vhost="+vhost, "account=objects")
		}
		limit := func(account string) float64 {
			return f.value(all, "millrace_vhost_memory_limit_bytes", "vhost=/", "account="+account)
		}
		if used("/") <= 0 || used("empty") != 0 || limit("objects") != 50000 || !math.IsInf(limit("clients"), 1) {
			t.Errorf("%s: used %v and %v, limits %v and %v", path, used("/"), used("empty"), limit("objects"), limit("clients"))
		}
	}
}
