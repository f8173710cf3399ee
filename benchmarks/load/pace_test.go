package load

import (
	"testing"
	"time"
)

func TestRatesAreReachedOrNot(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, test := range []struct {
		name string
		n    uint64 // at 1,000 a second
		took time.Duration
		p50  time.Duration // 0: nobody measured it
		want bool
	}{
		{"in time", 10_000, 10_000 * ms, ms, true},
		{"a little late, as each message", 100, 103 * ms, 3 * ms, true},
		{"half as fast", 10_000, 20_000 * ms, 5000 * ms, false},
		{"two percent too slow", 10_000, 10_200 * ms, 100 * ms, false},
		{"a pause at the end", 10_000, 10_200 * ms, ms, true},
		{"a short run, too slow", 50, 75 * ms, 12 * ms, false},
		{"too slow in its second half", 10_000, 12_000 * ms, ms, false},
		{"without latencies, in time", 10_000, 10_010 * ms, 0, true},
		{"without latencies, too slow", 10_000, 10_300 * ms, 0, false},
		{"interrupted before the first", 0, 5000 * ms, 0, false},
	} {
		var l *Latency
		if test.p50 > 0 {
			l = &Latency{P50: test.p50}
		}
		if got := kept(test.n, 1000, test.took, l); got != test.want {
			t.Errorf("%s: %v", test.name, got)
		}
	}
}

// A rate beyond what any broker does is not reached, and then there is no latency at it.
func TestLatencyAtARateThatWasNotReachedIsNone(t *testing.T) {
	t.Parallel()
	address := startServer(t, smallSegment)
	run := func(change func(*Workload)) *Result {
		t.Helper()
		w := Base()
		w.Name, w.Messages, w.Window, w.AckEvery, w.Prefetch = "pace", 30_000, 1000, 10, 100
		change(&w)
		m := Measurement{Workload: w, Address: address}
		results, err := m.Run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return &results[0]
	}
	r := run(func(w *Workload) { w.Rate = 100_000_000 })
	_, confirmed := r.ConfirmAtRate()
	if _, delivered := r.EndToEndAtRate(); confirmed || delivered || r.Confirm == nil {
		t.Errorf("reached: %+v", r.Pace)
	}
	// Consumers that fall behind have no latency. Whether publishing keeps up depends on the machine.
	r = run(func(w *Workload) { w.Rate, w.ConsumerRate, w.Messages = 500, 250, 500 })
	if _, delivered := r.EndToEndAtRate(); delivered {
		t.Errorf("slow consumers: %+v", r.Pace)
	}
	r = run(func(w *Workload) { w.Latency = true })
	l, _ := r.ConfirmAtRate()
	if e, _ := r.EndToEndAtRate(); l == nil || e == nil || r.Pace != nil {
		t.Errorf("without a rate: %+v", r)
	}
}

func TestConfirmsHaveALatencyWhenOnlyConsumersFallBehind(t *testing.T) {
	t.Parallel()
	m := Measurement{Workload: Base()}
	m.Workload.Rate = 500
	r := &Result{Published: 500, PublishTime: time.Second, Elapsed: 2 * time.Second, Confirm: &Latency{P50: time.Millisecond}}
	var run running
	run.produce = true
	r.Pace = m.pace(&run, r)
	if l, _ := r.ConfirmAtRate(); l == nil || r.Pace.Delivered {
		t.Errorf("pace %+v, confirm latency %v", r.Pace, l)
	}
}
