package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// idle declares so many durable queues at once.
func idle(f *coretest.Fixture, queues int) {
	f.Helper()
	var text strings.Builder
	for i := range queues {
		fmt.Fprintf(&text, `{"name":"millrace-bench.idle.%d","vhost":"/","durable":true,"auto_delete":false,"arguments":{}},`, i)
	}
	f.Define(`{"queues":[`+strings.TrimSuffix(text.String(), ",")+`]}`, nil)
}

// BenchmarkSegmentStart is how long the append takes that begins a segment with a topology snapshot of so many idle queues: all
// others wait for it. Of a machine that does other things too the least figure tells most.
func BenchmarkSegmentStart(b *testing.B) {
	sizes := []int{100, 100_000}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, queues := range sizes {
		b.Run(fmt.Sprint("queues=", queues), func(b *testing.B) {
			f := coretest.OpenWith(b, broker.Config{SegmentSize: 64 << 20, Sync: wal.SyncOS})
			idle(f, queues)
			c := f.Client()
			name := c.Queue(topology.QueueDeclaration{Exclusive: true})
			c.MustConsume(name, queue.Consumer{Tag: "c", NoAck: true})
			body := strings.Repeat("x", 64<<10)
			var took []time.Duration
			for b.Loop() {
				for begun := false; !begun; {
					before := f.Broker.Log().Segments()
					c.Stage(c.Ch, "", name, coretest.Persistent, body)
					start := time.Now()
					c.MustFlush()
					elapsed := time.Since(start)
					c.Sink.Take()
					files := f.Broker.Log().Segments()
					newest := files[len(files)-1]
					if begun = newest.Base > before[len(before)-1].Base && !newest.Continues; begun {
						took = append(took, elapsed)
					}
				}
			}
			slices.Sort(took)
			b.ReportMetric(float64(took[0].Microseconds())/1000, "ms-least")
			b.ReportMetric(float64(took[len(took)/2].Microseconds())/1000, "ms-median")
		})
	}
}
