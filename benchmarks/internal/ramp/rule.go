package ramp

import (
	"math"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

const (
	// tries is how often a rate must fail, so that one hiccup does not decide.
	tries = 2
	// precision is the ratio of the lowest failed rate to the limit at which a search ends.
	precision = 1.1
	// jitter is the latency up to which a late end of a step is no sign of a growing backlog.
	jitter = 100 * time.Millisecond
	// maxRate is the highest rate that a workload accepts.
	maxRate = 1_000_000_000
)

// Verdict says whether a step held, or why not.
type Verdict string

// The verdicts.
const (
	Held       Verdict = "held"
	TooSlow    Verdict = "over the bound"
	Behind     Verdict = "fell behind" // within the bound, but a backlog grew or messages were dropped
	Overloaded Verdict = "overloaded"  // stopped early
	Faulty     Verdict = "faults"
)

// Step is one run at a fixed rate.
type Step struct {
	Rate    int           `json:"rate"`
	P99     time.Duration `json:"p99"` // of confirms or deliveries, whichever is higher; 0 if there were none
	Verdict Verdict       `json:"verdict"`
	Result  load.Result   `json:"result"`
}

// judge turns a result into a step. stopped says that the run was ended early because of overload.
func judge(rate int, bound time.Duration, r load.Result, stopped bool) Step {
	s := Step{Rate: rate, Verdict: Held, Result: r}
	for _, l := range []*load.Latency{r.Confirm, r.EndToEnd} {
		if l != nil {
			s.P99 = max(s.P99, l.P99)
		}
	}
	_, published := r.ConfirmAtRate()
	_, delivered := r.EndToEndAtRate()
	switch {
	case r.Failed():
		s.Verdict = Faulty
	case stopped:
		s.Verdict = Overloaded
	case s.P99 > bound:
		s.Verdict = TooSlow
	case (!published || !delivered) && s.P99 > max(r.Elapsed/20, jitter):
		s.Verdict = Behind
	case !delivered && r.Delivered < r.Published*9/10: // QoS 0 and queues with a limit drop messages instead
		s.Verdict = Behind
	}
	return s
}

// bracket returns the highest step that held, and the last try of the lowest rate that failed every try. A missing one has the rate 0.
func bracket(steps []Step) (held, failed Step) {
	failures := map[int]int{}
	for _, s := range steps {
		if s.Verdict == Held {
			held = s // each rate is between the two, so the last is the highest
			continue
		}
		failures[s.Rate]++
		if failures[s.Rate] == tries {
			failed = s
		}
	}
	return held, failed
}

// nextRate returns the rate to try after the steps, or 0 if the search is over.
func nextRate(first int, steps []Step) int {
	if len(steps) == 0 {
		return first
	}
	held, failed := bracket(steps)
	low, high, last := held.Rate, failed.Rate, steps[len(steps)-1].Rate
	switch {
	case last != low && last != high:
		return last
	case low == maxRate, high == low+1:
		return 0
	case high == 0:
		return min(2*low, maxRate)
	case low == 0:
		return max(high/4, 1)
	case float64(high) <= precision*float64(low):
		return 0
	}
	middle := math.Sqrt(float64(low) * float64(high))
	unit := max(math.Pow(10, math.Floor(math.Log10(middle))-2), 1) // three digits
	return int(math.Round(middle/unit) * unit)
}

// overload notices that a step can no longer hold.
type overload struct {
	bound, warmUp, duration time.Duration

	late time.Duration // for how long most messages have been late
}

// observe reports whether the step should be stopped. Silence never stops it: the run itself must find out whether messages were lost.
func (o *overload) observe(t load.Tick) bool {
	late := func(count uint64, l *load.Latency) bool {
		if l == nil { // these messages are still from the warm-up
			return count > 0 && t.At > o.warmUp+o.bound
		}
		return l.P50 > o.bound
	}
	if !t.WarmUp && (late(t.Confirmed, t.Confirm) || late(t.Delivered, t.EndToEnd)) {
		o.late += t.Span
	} else if t.Confirmed+t.Delivered > 0 {
		o.late = 0
	}
	// Half of the messages in a fiftieth of the step are the 1% that may be late.
	return o.late > max(1500*time.Millisecond, o.duration/50)
}
