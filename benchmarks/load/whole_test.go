package load

import (
	"runtime"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/processors"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// startServer runs a server in this process until the test ends.
func startServer(tb testing.TB, segmentSize int64) client.Address {
	tb.Helper()
	a, _ := startStreamServer(tb, segmentSize)
	return a
}

// startStreamServer is startServer, and also returns the address of the stream protocol.
func startStreamServer(tb testing.TB, segmentSize int64) (client.Address, string) {
	tb.Helper()
	s := rig.Start(tb, rig.Options{Config: server.Config{SegmentSize: segmentSize}})
	a, err := client.ParseURL("amqp://"+s.AMQP, client.TLS{})
	if err != nil {
		tb.Fatal(err)
	}
	return a, s.StreamAddrs(false)[0].String()
}

// BenchmarkWholePath runs each workload on a server in this process, over loopback: publish, route,
// append, sync, confirm, deliver, acknowledge. An operation is a message published; with a backlog, one
// published and later delivered, and the parts have metrics of their own. cpu-µs/msg is the whole
// process's, the generator's small part included; allocs/msg is the server's, since the generator has
// none per message (TestGeneratorAllocatesNothing).
//
// The operations of Apps differ a hundredfold in cost. Each runs b.N millionths of its full size at most, so that none dominates
// the profile. Their allocs/msg include the generator's.
func BenchmarkWholePath(b *testing.B) {
	for _, w := range append(Catalogue(), Streams()...) {
		if w.Rate > 0 || w.Mode == ModeDeclare {
			continue // takes as long as it is told to, or sends nothing
		}
		if w.TLS {
			continue // this server has no TLS port
		}
		b.Run(w.Name, func(b *testing.B) {
			w.Messages = max(b.N/max(w.Size.Mean()>>10, 1), 1) // large bodies would fill the compiler's profile with copying
			for _, r := range runBenchmark(b, w) {
				reportMetrics(b, r, float64(w.Messages))
				if w.Messages < b.N {
					b.ReportMetric(1e3*r.PerMessage(r.Elapsed), "ns/op")
				}
			}
		})
	}
	for _, w := range Apps() {
		b.Run("apps/"+w.Name, func(b *testing.B) {
			r := runBenchmark(b, scaleApp(w, min(float64(b.N)/4e6, 1)))[0]
			reportMetrics(b, r, float64(r.messages()))
			b.ReportMetric(1e3*r.PerMessage(r.Elapsed), "ns/op")
		})
	}
}

func runBenchmark(b *testing.B, w Workload) []Result {
	b.StopTimer()
	m := Measurement{Workload: w, Meter: &benchmarkMeter{b: b}}
	m.Address, m.StreamHost = startStreamServer(b, 64<<20) // the broker's default
	results, err := m.Run(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	return results
}

func reportMetrics(b *testing.B, r Result, n float64) {
	if r.Failed() {
		b.Errorf("%s: %s", r.Title(), r.Trouble())
	}
	prefix := ""
	if r.Phase != "" {
		prefix = r.Phase + "-"
	}
	b.ReportMetric(n/r.Elapsed.Seconds(), prefix+"msgs/s")
	b.ReportMetric(r.PerMessage(r.Broker.CPU), prefix+"cpu-µs/msg")
	b.ReportMetric(float64(r.Broker.Mallocs)/n, prefix+"allocs/msg")
}

// benchmarkMeter measures this process, and runs the benchmark's timer in the phases only.
type benchmarkMeter struct {
	b       *testing.B
	cpu     time.Duration
	mallocs uint64
}

func (m *benchmarkMeter) Begin() error {
	runtime.GC() // of setting up: not to be paid by the messages
	m.mallocs, m.cpu = mallocs(), processors.Own()
	m.b.StartTimer()
	return nil
}

func (m *benchmarkMeter) End() (contender.Usage, error) {
	m.b.StopTimer()
	return contender.Usage{CPU: processors.Own() - m.cpu, Mallocs: mallocs() - m.mallocs}, nil
}

func (m *benchmarkMeter) Resident() (int64, error) { return 0, nil }

func mallocs() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.Mallocs
}
