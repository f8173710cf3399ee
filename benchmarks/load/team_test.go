package load

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"
)

// runInstances runs a measurement as several instances, and returns their parts as they are read from files.
func runInstances(t *testing.T, whole Measurement, n int, change func(instance int, m *Measurement)) (parts []*Part, errs []error) {
	parts, errs = make([]*Part, n), make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		m := whole
		m.Workload.Run, m.Workload.Instance, m.Workload.Instances = t.Name(), i, n
		if change != nil {
			change(i, &m)
		}
		all.Go(func() {
			var results []Result
			if results, errs[i] = m.Run(t.Context()); len(results) > 0 {
				text, err := json.Marshal(m.Part(results[0], errs[i]))
				if err = errors.Join(err, json.Unmarshal(text, &parts[i])); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	return parts, errs
}

func TestTamperingIsCountedExactlyWithRejectionsAndInstances(t *testing.T) {
	t.Parallel()
	broker := startServer(t, smallSegment)
	type test struct {
		instances, consumers int
		reject, requeue      float64
		at                   map[uint64]trick
		want                 Faults
	}
	// No trick hits a tenth delivery, whose rejection the broker would then get twice.
	all := func() map[uint64]trick { return map[uint64]trick{103: dropIt, 304: doubleIt, 506: delayIt} }
	each := Faults{Lost: 1, Duplicated: 1, Reordered: 1}
	sideBySide(t, map[string]test{
		"rejections":                   {0, 1, 0.1, 0, all(), each},
		"requeues":                     {0, 1, 0, 0.1, map[uint64]trick{103: dropIt, 304: doubleIt}, Faults{Lost: 1, Duplicated: 1}},
		"two instances":                {2, 1, 0, 0, all(), each},
		"two instances and rejections": {2, 1, 0.1, 0, all(), each},
		"a consumer on each":           {2, 2, 0, 0, map[uint64]trick{13: dropIt, 24: doubleIt}, Faults{Lost: 1, Duplicated: 1}},
		"no tampering":                 {3, 4, 0.1, 0.2, nil, Faults{}},
	}, func(t *testing.T, test test) {
		m := ride(t, broker)
		w := &m.Workload
		w.Reconnect, w.Consumers, w.Reject, w.Requeue, w.Latency = false, test.consumers, test.reject, test.requeue, true
		if test.want.Lost > 0 { // a loss shows when the patience ends
			m.Patience = 5 * time.Second
		}
		m.Address.Host = (&tamperer{deliveries: test.at}).start(t, broker.Host)
		var r Result
		var err error
		if test.instances == 0 {
			r, err = lastResult(t, m)
		} else {
			parts, errs := runInstances(t, *m, test.instances, nil)
			var merged *Result
			if merged, err = Merge(parts); merged == nil {
				t.Fatal(err, errs)
			}
			r = *merged
		}
		if r.Faults != test.want || r.Fates != (Fates{}) || (err != nil) != (test.want.Lost > 0) || r.Left > 0 {
			t.Errorf("faults %+v, fates %+v, left %d, error %v; want %+v", r.Faults, r.Fates, r.Left, err, test.want)
		}
		if r.Published != 1000 || r.Delivered != 1000-test.want.Lost || r.EndToEndHistogram.TotalCount() != int64(r.Delivered) {
			t.Errorf("%d published, %d delivered, %d latencies", r.Published, r.Delivered, r.EndToEndHistogram.TotalCount())
		}
		near := func(got uint64, share float64) bool { // each consumer rounds down
			return got <= uint64(1000*share) && got+uint64(test.consumers) >= uint64(1000*share)
		}
		if !near(r.Rejected, test.reject) || !near(r.Requeued, test.requeue) {
			t.Errorf("%d rejected and %d requeued", r.Rejected, r.Requeued)
		}
	})
}

func TestInstancesWithDifferentWorkloadsDoNotStart(t *testing.T) {
	t.Parallel()
	_, errs := runInstances(t, *ride(t, startServer(t, smallSegment)), 2, func(instance int, m *Measurement) { m.Workload.Messages += instance })
	for i, err := range errs {
		if err == nil || !strings.Contains(err.Error(), "another workload") {
			t.Errorf("instance %d: %v", i+1, err)
		}
	}
}

func TestAnInterruptedInstanceEndsTheRunWithoutAFault(t *testing.T) {
	t.Parallel()
	first := ride(t, startServer(t, smallSegment))
	w := &first.Workload
	w.Reconnect, w.Messages, w.Duration, w.Rate, w.Run, w.Instances = false, 0, time.Hour, 200, "interrupted", 2
	second := *first
	ctx, interrupt := context.WithCancel(t.Context())
	second.Workload.Instance, second.Ticks = 1, func(Tick) { interrupt() }
	parts := make([]*Part, 2)
	var all sync.WaitGroup
	for m, ctx := range map[*Measurement]context.Context{first: t.Context(), &second: ctx} {
		all.Go(func() {
			results, err := m.Run(ctx)
			parts[m.Workload.Instance] = m.Part(results[0], err)
		})
	}
	all.Wait()
	if r, err := Merge(parts); err == nil || r == nil || r.Failed() || !r.Interrupted {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestMergeRefusesPartsThatAreNotOneWholeRun(t *testing.T) {
	t.Parallel()
	m := ride(t, startServer(t, smallSegment))
	a, _ := runInstances(t, *m, 2, nil)
	b, _ := runInstances(t, *m, 2, nil)
	damaged := *a[0]
	damaged.Consumers = []savedLedger{{Queue: 7}}
	for want, parts := range map[string][]*Part{
		"instance 1 of 2 is missing": {a[1]}, "given twice": {a[0], a[0]}, "different runs": {a[0], b[1]}, "damaged": {&damaged, a[1]}, "not those of a run": {{}},
	} {
		if r, err := Merge(parts); r != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
