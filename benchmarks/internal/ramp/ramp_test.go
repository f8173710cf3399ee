package ramp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/processors"
)

const bound = 500 * time.Millisecond

var fast, slow = &load.Latency{P50: time.Millisecond, P99: bound}, &load.Latency{P50: 2 * bound, P99: 3 * bound}

// climb searches a broker with that capacity. The step with the number hiccup, counted from 1, fails in any case.
func climb(capacity, hiccup int) (rates []int, limit int) {
	var steps []Step
	for rate := 1000; rate > 0 && len(steps) < 100; rate = nextRate(1000, steps) {
		rates = append(rates, rate)
		s := Step{Rate: rate, Verdict: Held}
		if rate > capacity || len(rates) == hiccup {
			s.Verdict = TooSlow
		}
		steps = append(steps, s)
	}
	held, _ := bracket(steps)
	return rates, held.Rate
}

func TestRatesRiseFallAndNarrow(t *testing.T) {
	for capacity, want := range map[int][]int{
		3000: {1000, 2000, 4000, 4000, 2830, 3360, 3360, 3080, 3080},
		990:  {1000, 1000, 250, 500, 707, 841, 917},
		0:    {1000, 1000, 250, 250, 62, 62, 15, 15, 3, 3, 1, 1},
	} {
		if got, _ := climb(capacity, 0); !slices.Equal(got, want) {
			t.Errorf("capacity %d: rates %v, want %v", capacity, got, want)
		}
	}
}

func TestLimitIsFoundDespiteAnyOneHiccup(t *testing.T) {
	for capacity := 1; capacity < maxRate; capacity += capacity/5 + 1 {
		for hiccup := range 30 {
			if rates, got := climb(capacity, hiccup); got > capacity || float64(got)*precision < float64(capacity) || len(rates) > 30 {
				t.Fatalf("capacity %d, hiccup %d: limit %d after %v", capacity, hiccup, got, rates)
			}
		}
	}
}

func TestVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		result  load.Result
		stopped bool
		want    Verdict
	}{
		"at the bound":      {load.Result{Confirm: fast, EndToEnd: fast}, false, Held},
		"no consumers":      {load.Result{Confirm: fast, Pace: &load.Pace{Published: true}}, false, Held},
		"slow confirms":     {load.Result{Confirm: slow, EndToEnd: fast}, false, TooSlow},
		"slow deliveries":   {load.Result{Confirm: fast, EndToEnd: slow}, false, TooSlow},
		"growing backlog":   {load.Result{EndToEnd: fast, Pace: &load.Pace{Published: true}}, false, Behind},
		"jitter at the end": {load.Result{EndToEnd: &load.Latency{P99: jitter}, Pace: &load.Pace{}}, false, Held},
		"dropped":           {load.Result{Published: 10, Delivered: 5, EndToEnd: &load.Latency{P99: 1}, Pace: &load.Pace{}}, false, Behind},
		"stopped":           {load.Result{}, true, Overloaded},
		"reordered":         {load.Result{Faults: load.Faults{Reordered: 1}}, true, Faulty},
	} {
		if got := judge(1, bound, c.result, c.stopped).Verdict; got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyLastingOverloadStopsAStep(t *testing.T) {
	ticks := map[string]load.Tick{
		"fast": {Delivered: 1, EndToEnd: fast}, "slow": {Delivered: 1, EndToEnd: slow}, "silent": {},
		"warm": {Delivered: 1, WarmUp: true}, "stale": {Delivered: 1},
	}
	for seconds, want := range map[string]bool{
		"fast slow slow": true, "slow fast slow": false, "slow silent silent": false, "warm warm warm": false, "warm stale stale": true,
	} {
		o, got := overload{bound: bound, duration: 10 * time.Second}, false
		for i, name := range strings.Fields(seconds) {
			tick := ticks[name]
			tick.At, tick.Span = time.Duration(i+1)*time.Second, time.Second
			got = o.observe(tick)
		}
		if got != want {
			t.Errorf("%s: stopped is %t", seconds, got)
		}
	}
}

func TestCauses(t *testing.T) {
	for name, c := range map[string]struct {
		w                         load.Workload
		cpus                      int
		generator, broker, others time.Duration // percent of a CPU
		want                      Cause
	}{
		"busy broker":       {load.Workload{Window: 100}, 2, 20, 175, 0, ByBroker},
		"slow disk":         {load.Workload{Window: 100}, 2, 10, 10, 0, ByBroker},
		"busy generator":    {load.Workload{}, 2, 190, 0, 0, ByGenerator},
		"one busy producer": {load.Workload{}, 16, 110, 60, 0, ByGenerator},
		"shared CPUs":       {load.Workload{}, 2, 80, 100, 0, ByMachine},
		"other processes":   {load.Workload{}, 2, 10, 40, 140, ByMachine},
		"consumer time":     {load.Workload{ConsumerTime: time.Millisecond}, 2, 5, 5, 0, ByConsumers},
		"consumer rate":     {load.Workload{ConsumerRate: 950}, 2, 5, 5, 0, ByConsumers},
		"small window":      {load.Workload{Window: 1}, 2, 5, 5, 0, ByWindow},
	} {
		c.w.Producers, c.w.Consumers = 1, 1
		const percent = time.Second / 100
		r := load.Result{
			Elapsed: time.Second, GeneratorCPU: c.generator * percent, Broker: &load.Cost{CPU: c.broker * percent},
			Machine: &processors.Shared{CPUs: c.cpus, Others: c.others * percent},
		}
		if got, reason := explain(&c.w, c.cpus, Step{Result: load.Result{Confirm: fast}}, Step{Rate: 1000, Result: r}); got != c.want {
			t.Errorf("%s: %s (%s), want %s", name, got, reason, c.want)
		}
	}
}

func TestABusyMachineIsNotBlamedOnAnUnknownProcess(t *testing.T) {
	r := load.Result{Elapsed: time.Second, Machine: &processors.Shared{CPUs: 2, Elapsed: time.Second, Others: 1900 * time.Millisecond, Broker: true}}
	if got, reason := explain(&load.Workload{Producers: 1, Consumers: 1}, 2, Step{}, Step{Rate: 1000, Result: r}); got != ByUnknown {
		t.Errorf("%s (%s), want %s", got, reason, ByUnknown)
	}
}

func TestBrokersTakeTurnsAndFailAlone(t *testing.T) {
	var order string
	s := Search{Workload: load.Workload{Rate: 1000}, Bound: bound, Brokers: []string{"sound", "lossy", "stuck"}, RecordedRate: 100, Progress: func(string, Step) {}}
	s.Measure = func(ctx context.Context, broker int, w load.Workload, ticks func(load.Tick)) (_ []load.Result, err error) {
		order += fmt.Sprint(broker)
		switch {
		case w.Rate <= 2000:
			return []load.Result{{EndToEnd: fast}}, nil
		case broker == 1:
			return []load.Result{{Faults: load.Faults{Lost: 3}}}, nil
		case broker == 2:
			err = errors.New("queues were not deleted")
		}
		ticks(load.Tick{Span: 2 * time.Second, EndToEnd: slow})
		return nil, errors.Join(context.Cause(ctx), err)
	}
	o, err := s.Run(t.Context())
	if fmt.Sprint(err) != "lossy: at 4000 messages per second: 3 lost\nstuck: queues were not deleted" || order != "0120120120000000" {
		t.Errorf("order %s, error %v", order, err)
	}
	for i, l := range o.Limits {
		if l.Rate != 2000 || l.Speed != 20 || l.Complete != (i == 0) {
			t.Errorf("got %+v", l)
		}
	}

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	s.Progress = func(string, Step) { interrupt() }
	o, err = s.Run(ctx)
	if l := o.Limits[0]; !errors.Is(err, context.Canceled) || l.Rate != 1000 || l.Complete {
		t.Errorf("after an interrupt: %+v, %v", l, err)
	}
}
