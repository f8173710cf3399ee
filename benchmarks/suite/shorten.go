package suite

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// trialShare is the part of a workload that shows how long the whole would take.
const trialShare = 0.02

// share returns the part of a case that a broker finishes within RunTime; 1 is all of it. Unless the workload has a
// fixed rate, a short trial run decides. The trial's results are not reported, unless it fails.
func (cfg *Config) share(ctx context.Context, c Case, broker int, o *Outcome) (float64, error) {
	w := c.Workload
	if cfg.RunTime == 0 || c.Axis != "" {
		return 1, nil
	}
	if w.Rate > 0 {
		return min(1, cfg.RunTime.Seconds()*float64(w.Rate)/float64(w.Messages)), nil
	}
	c.Workload.Scale(trialShare)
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
	// Scale has lower bounds, so the trial may be larger than trialShare. It changes either messages or queues.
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
			notes = append(notes, name+" ran only a part of these workloads, to bound the time of a run: "+
				strings.Join(slices.Compact(shortened), ", "))
		}
	}
	return notes
}
