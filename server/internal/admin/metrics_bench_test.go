package admin_test

import (
	"fmt"
	"runtime"
	"testing"
)

// BenchmarkScrape is what a page costs, and how large it is, beside many queues of which one in ten has a message.
func BenchmarkScrape(b *testing.B) {
	sizes := []int{10_000, 100_000}
	if testing.Short() {
		sizes = []int{100}
	}
	for _, n := range sizes {
		f := newMetricsFixture(b)
		f.queues(n)
		for i := range n / 10 {
			f.publish(fmt.Sprint("q", 10*i), 1)
		}
		for _, path := range []string{"/metrics", "/metrics/detailed?family=queue_coarse_metrics", "/metrics/per-object"} {
			b.Run(fmt.Sprintf("queues=%d%s", n, path[len("/metrics"):]), func(b *testing.B) {
				size := 0
				b.ReportAllocs()
				for b.Loop() {
					size = len(f.text(path))
				}
				b.ReportMetric(float64(b.Elapsed().Microseconds())/1000/float64(b.N), "ms/scrape")
				b.ReportMetric(float64(size)/1e6, "MB/page")
				runtime.GC()
			})
		}
	}
}
