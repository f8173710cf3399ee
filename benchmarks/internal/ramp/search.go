package ramp

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// Search looks for the limit of each broker. The brokers take turns, a step each.
type Search struct {
	Workload load.Workload // the first step, with a rate and a duration
	Bound    time.Duration // on the 99th percentile
	Brokers  []string
	// Measure runs a step on the broker with that index, as [load.Measurement.Run] does.
	Measure  func(ctx context.Context, broker int, w load.Workload, ticks func(load.Tick)) ([]load.Result, error)
	Progress func(broker string, s Step)
	// RecordedRate is the mean rate of the recording that the workload plays, or 0.
	RecordedRate float64
}

// Outcome is the result of a search. Durations are encoded in nanoseconds.
type Outcome struct {
	Workload     string        `json:"workload"`
	Bound        time.Duration `json:"bound"`
	StepTime     time.Duration `json:"step_time"`
	RecordedRate float64       `json:"recorded_rate,omitempty"`
	Limits       []Limit       `json:"limits"`
}

// Limit is the outcome for one broker.
type Limit struct {
	Broker   string        `json:"broker"`
	Rate     int           `json:"rate"`            // the highest that held, or 0
	Speed    float64       `json:"speed,omitempty"` // as a multiple of the recording's
	P99      time.Duration `json:"p99"`
	Complete bool          `json:"complete"` // false after an interrupt or an error
	Cause    Cause         `json:"limited_by,omitempty"`
	Reason   string        `json:"reason,omitempty"`
	Error    string        `json:"error,omitempty"`
	Steps    []Step        `json:"steps"`
}

// Run always returns the outcome so far. An error or a fault ends the search on that broker only.
func (s Search) Run(ctx context.Context) (o Outcome, err error) {
	o = Outcome{Workload: s.Workload.Name, Bound: s.Bound, StepTime: s.Workload.Duration, RecordedRate: s.RecordedRate}
	for _, name := range s.Brokers {
		o.Limits = append(o.Limits, Limit{Broker: name, Steps: []Step{}})
	}
	kept := make([]load.KeptQueues, len(s.Brokers))
	for searching := true; searching; {
		searching = false
		for i := range o.Limits {
			l := &o.Limits[i]
			if l.Complete || l.Error != "" || ctx.Err() != nil {
				continue
			}
			searching, s.Workload.Kept = true, &kept[i]
			if stepErr := s.step(ctx, i, l); stepErr != nil {
				l.Error, err = stepErr.Error(), errors.Join(err, fmt.Errorf("%s: %w", l.Broker, stepErr))
			}
		}
	}
	for i := range kept {
		err = errors.Join(err, kept[i].Remove(ctx))
	}
	return o, errors.Join(err, context.Cause(ctx))
}

var errOverloaded = errors.New("the step was stopped because of overload")

// step runs a broker's next step, and updates its limit.
func (s Search) step(parent context.Context, broker int, l *Limit) error {
	w := s.Workload
	w.Rate = nextRate(w.Rate, l.Steps)
	ctx, stop := context.WithCancelCause(parent)
	defer stop(nil)
	watch := overload{bound: s.Bound, warmUp: w.WarmUp, duration: w.Duration}
	results, err := s.Measure(ctx, broker, w, func(t load.Tick) {
		// A stopped step must delete its queues and declare new ones, which may take longer than letting it finish.
		if watch.observe(t) && watch.late > 2*w.Kept.DeclareTime {
			stop(errOverloaded)
		}
	})
	if parent.Err() != nil {
		return nil // part of a step proves nothing
	}
	var result load.Result
	if len(results) > 0 {
		result = results[len(results)-1]
	}
	step := judge(w.Rate, s.Bound, result, ctx.Err() != nil)
	err = withoutOverload(err)
	switch {
	case step.Verdict == Faulty:
		l.Steps = append(l.Steps, step)
		return errors.Join(fmt.Errorf("at %d messages per second: %s", w.Rate, result.Trouble()), err)
	case err != nil:
		return err
	case step.Verdict == Held && step.P99 == 0:
		return errors.New("no message was confirmed or delivered, so there is no latency to judge")
	}
	l.Steps = append(l.Steps, step)
	s.Progress(l.Broker, step)
	s.update(l)
	return nil
}

// update derives a limit from its steps.
func (s Search) update(l *Limit) {
	held, failed := bracket(l.Steps)
	l.Rate, l.P99, l.Complete = held.Rate, held.P99, nextRate(s.Workload.Rate, l.Steps) == 0
	if s.RecordedRate > 0 {
		l.Speed = float64(l.Rate) / s.RecordedRate
	}
	if l.Complete {
		l.Cause, l.Reason = explain(&s.Workload, runtime.GOMAXPROCS(0), held, failed)
	}
}

// withoutOverload keeps the other errors of a stopped step, such as a failure to delete its queues.
func withoutOverload(err error) (rest error) {
	if !errors.Is(err, errOverloaded) {
		return err
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, part := range joined.Unwrap() {
			rest = errors.Join(rest, withoutOverload(part))
		}
	}
	return rest
}
