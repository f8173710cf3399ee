package load

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/recording"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/archive"
)

// recorded returns a workload with a message at each of these milliseconds. They go to two queues in turn.
func recorded(t *testing.T, times ...int64) *Workload {
	t.Helper()
	b, err := recording.NewBuilder(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	for i, ms := range times {
		queue, header := fmt.Sprint("q", i%2), amqp.AppendHeader(nil, 1, &amqp.Properties{DeliveryMode: amqp.Persistent})
		if err := b.Message(&archive.Message{Time: time.UnixMilli(ms), Key: queue, Queues: []string{queue}, Header: header, Body: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	r, err := b.Finish(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	w := Base()
	w.Play(r)
	w.Window = 10
	return &w
}

func TestRecordingKeepsItsTiming(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*Workload)
		due    []time.Duration // in ms
	}{
		"as recorded, and again":  {func(w *Workload) { w.Speed = 1 }, []time.Duration{0, 100, 200, 3000, 4000, 4100}},
		"faster":                  {func(w *Workload) { w.Speed = 10 }, []time.Duration{0, 10, 20, 300}},
		"one of two producers":    {func(w *Workload) { w.Speed, w.Producers = 1, 2 }, []time.Duration{0, 200, 4000}},
		"at a mean rate":          {func(w *Workload) { w.Rate = 2 }, []time.Duration{0, 50, 100, 1500, 2000}},
		"after a warm-up":         {func(w *Workload) { w.Rate, w.WarmUp = 2, time.Second }, []time.Duration{0, 500, 1000, 2400, 2900, 2950, 3000}},
		"the mean of a short run": {func(w *Workload) { w.Rate, w.Messages, w.Duration = 2, 0, time.Second }, []time.Duration{0, 500, 1000}},
	} {
		w := recorded(t, 5000, 5200, 5100, 8000) // as from two shards
		test.change(w)
		p := w.recordedPacer(time.Hour, 0)
		for i, ms := range test.due {
			n, want := uint64(i), time.Hour+ms*time.Millisecond
			if p.due(n) != want || p.ready(want) != n+1 || p.ready(want-1) != n {
				t.Errorf("%s: message %d is due at %v, want %v; %d are ready then", name, n, p.due(n), want, p.ready(want))
			}
		}
	}
}

func TestPauseOfARecordingIsNoStall(t *testing.T) {
	w := recorded(t, 0, time.Hour.Milliseconds())
	w.Speed = 1
	p := &producer{total: 2, pace: w.recordedPacer(0, 0)}
	p.sent.Store(1)
	if all := []*producer{p}; !pausing(all, time.Minute) || pausing(all, time.Hour+time.Minute) {
		t.Error("want a pause until the next message is due, and no longer")
	}
}

func TestAuditOfARecording(t *testing.T) {
	w := recorded(t, 0, 1, 2) // played twice, so the first queue gets 0, 2, 3 and 5
	for want, consumers := range map[Faults][][]uint64{
		{}:                       {{0, 3}, {2, 5}},
		{Lost: 1}:                {{0, 2, 5}},
		{Reordered: 1}:           {{0, 3, 2, 5}},
		{Duplicated: 1}:          {{0, 2, 2, 3, 5}},
		{Lost: 1, Duplicated: 1}: {{0, 2}, {2, 5}},
		{Lost: 1, Misrouted: 1}:  {{0, 2, 4, 5}},
		{Lost: 1, Foreign: 1}:    {{0, 2, 3, 6}},
	} {
		a := newAccount(w.routing())
		a.sent[0] = 6
		var ledgers []*ledger
		for _, sequences := range consumers {
			l, body := newLedger(w), make([]byte, stampSize)
			for _, n := range sequences {
				stamp{sequence: n}.put(body)
				l.enter(body, false)
			}
			ledgers = append(ledgers, l)
		}
		if got := a.auditQueue(0, ledgers, remains{complete: true}).Faults; got != want {
			t.Errorf("%v: got %+v, want %+v", consumers, got, want)
		}
	}
}

func TestSparseTrackAtEveryDensity(t *testing.T) {
	for _, step := range []uint64{1, 7, 1000} {
		set := track{sparse: true}
		var want []uint64
		for n := uint64(0); n < 2*chunkSize+10; n += step {
			if set.has(n) || !set.add(n) || set.add(n) || !set.has(n) {
				t.Fatalf("step %d: %d was not added exactly once", step, n)
			}
			want = append(want, n)
		}
		if !slices.Equal(slices.Collect(set.all()), want) || (set.chunks[0].seen != nil) != (step == 7) {
			t.Errorf("step %d: wrong numbers, or a needless bitmap", step)
		}
	}
}

func TestPlayerDoesNotAllocate(t *testing.T) {
	p := newPlayer(recorded(t, 0, 1, 2), 1, 4096)
	allocations := testing.AllocsPerRun(10, func() {
		if _, n, err := p.take(100, func(i int) stamp { return stamp{sequence: uint64(i)} }); n != 100 {
			t.Fatal(n, err)
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations for 100 messages", allocations)
	}
}
