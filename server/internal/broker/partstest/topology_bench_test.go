package partstest_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// BenchmarkImport applies definitions of so many queues and bindings to an empty broker.
func BenchmarkImport(b *testing.B) {
	sizes := []int{100, 10_000, 100_000}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, queues := range sizes {
		b.Run(fmt.Sprint("queues=", queues), func(b *testing.B) {
			d := coretest.ParseDefinitions(b, coretest.ManyQueues(queues))
			for b.Loop() {
				b.StopTimer()
				f := coretest.OpenWith(b, broker.Config{SegmentSize: 64 << 20, Sync: wal.SyncOS})
				b.StartTimer()
				if err := f.Broker.ApplyDefinitions(d, nil); err != nil {
					b.Fatal(err)
				}
				b.StopTimer()
				f.Stop()
				b.StartTimer()
			}
			b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*queues), "µs/queue")
		})
	}
}
