package load

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// smallSegment makes a server start fast and change segments.
const smallSegment = 1 << 20

// tiny shrinks a workload for a test.
func tiny(w Workload) Workload {
	w.Messages = min(w.Messages, 500)
	w.Bindings = min(w.Bindings, 50)
	if w.Rate > 0 {
		w.Messages = 100
	}
	w.Connections = min(w.Connections, 10)
	if w.Producers > 50 {
		w.Producers, w.Consumers, w.Queues = 50, 50, 50
	}
	w.Queues = min(w.Queues, 100)
	return w
}

// lengthenUntilSteady is for checks that hold only if a run is long compared with the pauses of the machine. It calls run
// with a growing factor for the run's length until run returns nil, and fails the test if the longest run returns an error.
// Faults that no pause can explain must be reported by run itself.
func lengthenUntilSteady(t *testing.T, run func(factor int) error) {
	t.Helper()
	var err error
	for _, factor := range []int{1, 4, 16} {
		if err = run(factor); err == nil || t.Failed() {
			break
		}
		t.Logf("at %d times the length: %v", factor, err)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestEveryWorkloadRunsWithoutFault(t *testing.T) {
	t.Parallel()
	address := startServer(t, smallSegment)
	for _, w := range Catalogue() {
		if w.TLS {
			continue // differs from another workload only in the address
		}
		t.Run(w.Name, func(t *testing.T) {
			m := Measurement{Workload: tiny(w), Address: address}
			results, err := m.Run(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			wantComplete(t, &m, results)
		})
	}
}

// wantComplete checks that all was published and delivered without faults.
func wantComplete(t *testing.T, m *Measurement, results []Result) {
	t.Helper()
	w := &m.Workload
	var published, delivered, declared, expected uint64
	for _, r := range results {
		if r.Failed() {
			t.Errorf("%s: %s", r.Title(), r.Trouble())
		}
		if (r.Confirm == nil) == (w.latency() && w.Window > 0) || (r.EndToEnd == nil) == w.latency() {
			t.Errorf("latencies %v and %v", r.Confirm, r.EndToEnd)
		}
		published += r.Published
		delivered += r.Delivered
		declared += r.Declared
	}
	if w.Mode == ModeDeclare {
		if declared != uint64(w.Queues) {
			t.Errorf("%d queues declared", declared)
		}
		return
	}
	for _, n := range m.routing.expected(m.published.sent) {
		expected += n
	}
	if published != uint64(w.Messages) || delivered != expected || published == 0 {
		t.Errorf("%d published and %d of %d delivered", published, delivered, expected)
	}
}

// One queue is unbound during the run, so its messages never arrive.
func TestRunGivesUpWhenNothingMoves(t *testing.T) {
	t.Parallel()
	lengthenUntilSteady(t, func(factor int) error { return runWithUnboundQueue(t, time.Duration(factor)*time.Second) })
}

// runWithUnboundQueue returns an error unless the run gives up with only the messages of the unbound queue missing.
func runWithUnboundQueue(t *testing.T, patience time.Duration) error {
	broker := startServer(t, smallSegment)
	w, _ := Find("fanout-10")
	w = tiny(w)
	w.Window = 100 // only a confirmed message can be lost
	m := Measurement{Workload: w, Address: broker, Patience: patience}
	unbind := func(ctx context.Context) {
		c, err := dial(ctx, broker, 1)
		if err != nil {
			t.Error(err)
			return
		}
		if _, err := c.Call(client.FirstChannel, &amqp.QueueUnbind{Queue: w.queueName(3), Exchange: w.exchangeName()}, amqp.QueueUnbindOkID); err != nil {
			t.Error(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
	m.Meter = hook{func() { unbind(t.Context()) }}
	results, err := m.Run(t.Context())
	if err == nil {
		t.Fatal("the run did not give up")
	}
	if !strings.Contains(err.Error(), "4500 of 5000") {
		return fmt.Errorf("the run gave up at the wrong point: %w", err)
	}
	if len(results) != 1 || results[0].Faults != (Faults{Lost: 500}) {
		t.Errorf("results %+v", results)
	}
	return nil
}

func TestInterruptedRunLosesNothing(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	w, _ := Find("confirm-1k")
	m := Measurement{Workload: w, Address: startServer(t, smallSegment), Meter: hook{cancel}}
	if results, err := m.Run(ctx); !errors.Is(err, context.Canceled) || len(results) > 0 && results[0].Faults.Any() {
		t.Errorf("%+v, %v", results, err)
	}
}

// hook is a meter that does something before a phase.
type hook struct{ before func() }

func (h hook) Begin() error                { h.before(); return nil }
func (hook) End() (contender.Usage, error) { return contender.Usage{}, nil }
func (hook) Resident() (int64, error)      { return 0, nil }

// wantFault checks that an error says something.
func wantFault(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error %v does not name %q", err, want)
	}
}
