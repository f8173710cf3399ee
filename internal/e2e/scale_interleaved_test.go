package e2e_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// coldMeter drops the broker's files from the page cache before it measures.
type coldMeter struct {
	*contender.Meter
	forget func()
}

func (m coldMeter) Begin() error {
	m.forget()
	return m.Meter.Begin()
}

// TestScaleOfInterleavedBacklogs drains queues that were filled in turn. They must read at most 8 KiB for each 1 KiB message.
func TestScaleOfInterleavedBacklogs(t *testing.T) {
	const memory, tenfold = 256 << 20, 10 * 256 << 10
	cases := []struct{ drained, queues, prefetch, messages int }{
		{1, 100, 1, 600_000},
		{1, 100, 250, tenfold},
		{1, 1000, 250, tenfold},
		{100, 100, 250, tenfold},
	}
	if !*scaleFull {
		cases = cases[:2]
	}
	apps := load.Apps()
	w := apps[slices.IndexFunc(apps, func(w load.Workload) bool { return w.Name == "drain-one" })]
	for _, c := range cases {
		name := fmt.Sprintf("%d of %d queues, prefetch %d, backlog of %d MiB", c.drained, c.queues, c.prefetch, c.messages>>10)
		t.Run(name, func(t *testing.T) {
			s, segment := newScale(t), "64MiB"
			if w.Consumers, w.Queues, w.Prefetch, w.Messages = c.drained, c.queues, c.prefetch, c.messages; !*scaleFull {
				w.Messages, segment = 30_000, "4MiB"
			}
			s.broker = brokertest.StartConfined(t, memory, s.dir, "--segment-size", segment)
			address, err := client.ParseURL(s.broker.URL, client.TLS{})
			if err != nil {
				t.Fatal(err)
			}
			m := load.Measurement{Workload: w, Address: address, Meter: coldMeter{contender.NewMeter(s.broker.PID()), s.forget}}
			results, err := m.Run(t.Context())
			if err != nil || results[0].Failed() || results[0].Broker.DiskRead == nil {
				t.Fatalf("%v: %+v", err, results)
			}
			r := &results[0]
			read := float64(*r.Broker.DiskRead) / 1024 / float64(r.Delivered)
			record(t, "row", name, fmt.Sprintf("%.0f", r.DeliverRate()), fmt.Sprintf("%.1f", r.PerMessage(r.Broker.CPU)), fmt.Sprintf("%.1f", read))
			s.goal("KiB read per message", read, 8)
		})
	}
}
