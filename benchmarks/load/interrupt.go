package load

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/client"
)

// interrupted ends a run whose context has ended: it finishes the results and deletes what was declared.
func (m *Measurement) interrupted(ctx context.Context, results []Result) ([]Result, error) {
	results = slices.DeleteFunc(results, func(r Result) bool { return r.Elapsed == 0 }) // it was not measured yet
	if len(results) > 0 {
		last := &results[len(results)-1]
		last.Interrupted = true
		last.Unchecked = append(m.Workload.Unchecked(), "the run was interrupted, so messages in flight are not checked")
		if m.team != nil || m.Workload.Existing != nil {
			last.Unverified = true
		} else if m.published.sent != nil && m.Workload.checked() {
			last.enter(m.audit(nil))
		} else if m.published.sent != nil {
			m.enterUnchecked(last)
		}
	}
	err := context.Cause(ctx)
	if !m.reached || !m.Workload.leads() || m.Workload.Mode == ModePublish || m.Workload.Mode == ModeConsume {
		return results, err // there are no queues yet, or they stay in any case
	}
	m.gaveUp = true
	// Each request has a timeout. One for all of them would leave queues behind on a broker that deletes slowly.
	return results, errors.Join(err, m.tidy(context.WithoutCancel(ctx)))
}

// checked says whether what was consumed is compared with what was published.
func (w *Workload) checked() bool {
	return w.produces() && w.consumes() && !w.StopReading && w.Existing == nil
}

// Leftovers is the error of a run that could not remove its queues or sessions from the broker.
type Leftovers struct{ error }

// Unwrap returns the cause.
func (l Leftovers) Unwrap() error { return l.error }

// tidy deletes what a workload declares, and what is in it.
func (m *Measurement) tidy(ctx context.Context) error {
	if m.Workload.mqtt && !m.Workload.Reconnect {
		return nil // clean sessions end with their connections
	}
	err := m.manage(ctx, func(a client.Address) error { return m.manager.remove(ctx, a) })
	switch {
	case err == nil:
		return nil
	case m.Workload.mqtt:
		return Leftovers{fmt.Errorf("the sessions %s-consumer-* were not removed: %w", m.sessions.name, err)}
	}
	return Leftovers{fmt.Errorf("queues were not deleted: %w", err)}
}
