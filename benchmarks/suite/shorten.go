package suite

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	firstTrial  = 0.02 // share of the workload
	secondTrial = 0.2  // share of what the first trial says will fit
)

// share returns the part of a case that a broker finishes within RunTime; 1 is all of it. Unless the workload has a
// fixed rate, trial runs decide. Their results are not reported, unless they fail.
func (cfg *Config) share(ctx context.Context, c Case, broker int, o *Outcome) (float64, error) {
	w := c.Workload
	if cfg.RunTime == 0 || c.Axis != "" {
		return 1, nil
	}
	if w.Rate > 0 {
		return min(1, cfg.RunTime.Seconds()*float64(w.Rate)/float64(w.Messages)), nil
	}
	share, err := cfg.trial(ctx, c, firstTrial, broker, o)
	if err != nil || share == 1 || share*secondTrial <= firstTrial {
		return share, err
	}
	// The first trial was so short that fixed delays distort it.
	return cfg.trial(ctx, c, share*secondTrial, broker, o)
}

// trial runs a part of a case, and estimates from its duration which share fits in RunTime.
func (cfg *Config) trial(ctx context.Context, c Case, part float64, broker int, o *Outcome) (float64, error) {
	w := c.Workload
	c.Workload.Scale(part)
	results, err := cfg.measure(ctx, c, &cfg.Contenders[broker], &o.Versions[broker])
	if err != nil {
		return 1, fmt.Errorf("trial run: %w", err)
	}
	var took time.Duration
	for i := range results {
		if results[i].Failed() {
			return 1, fmt.Errorf("trial run: %s", results[i].Trouble())
		}
		took += results[i].Elapsed
	}
	// Scale has lower bounds, so the trial may be larger than part. It changes either messages or queues.
	tried := float64(c.Workload.Queues) / float64(w.Queues)
	if w.Messages > 0 {
		tried = float64(c.Workload.Messages) / float64(w.Messages)
	}
	return min(1, tried*cfg.RunTime.Seconds()/took.Seconds()), nil
}

// shortenedNotes lists, for each broker, the workloads that were shortened and the share of them that it ran.
func (r *Report) shortenedNotes() (notes []string) {
	for broker, name := range r.Brokers {
		var shortened []string
		for _, row := range r.Rows {
			if share, ok := row.Shortened[broker]; ok {
				shortened = append(shortened, fmt.Sprintf("%s %s %%", row.Case.Workload.Name, digits(100*share)))
			}
		}
		if len(shortened) > 0 {
			notes = append(notes, name+" ran only part of these workloads, to limit the run time: "+
				strings.Join(slices.Compact(shortened), ", "))
		}
	}
	return notes
}
