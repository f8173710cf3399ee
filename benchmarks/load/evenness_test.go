package load

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// tallied is a tally of queues that have some consumers each.
func tallied(consumers ...int) *tally {
	t := newTally(len(consumers), newClock())
	for q, n := range consumers {
		for range n {
			t.consumer(q)
		}
	}
	return t
}

func (t *tally) deliver(queue, consumer int, n uint64) {
	t.add(queue, t.queues[queue].consumers[consumer], n)
}

func TestSharesAreComparedWhileAllHaveWork(t *testing.T) {
	t.Parallel()
	y := tallied(1, 2)
	y.deliver(0, 0, 70) // before all had begun
	y.begin()
	y.supplied(0, 170)
	y.supplied(1, 300)
	y.deliver(1, 0, 40)
	y.deliver(1, 1, 10)
	y.deliver(0, 0, 100) // the first queue is empty: what comes now nobody competes for
	y.deliver(1, 0, 5)
	y.deliver(1, 1, 245)
	y.end()
	e := y.evenness([]uint64{1, 1})
	if e == nil || e.Queues != (Shares{2, 50, 100, 50 / 75.0, 100 / 75.0}) || e.Consumers != (Shares{3, 10, 100, 10 / 37.5, 100 / 75.0}) {
		t.Errorf("%+v", e)
	}
	// A queue to which the workload sends twice as much is to get twice as much.
	if e := y.evenness([]uint64{2, 1}); e.Queues.LeastOfEven != 1 || e.Queues.MostOfEven != 1 {
		t.Errorf("%+v", e)
	}
}

func TestQueuesAreEmptyWhenTheirProducersHaveEnded(t *testing.T) {
	t.Parallel()
	y := tallied(1, 1)
	both, second := []route{{queues: []int{0, 1}}}, []route{{queues: []int{1}}}
	y.feeds(both)
	y.feeds(second)
	y.begin()
	y.deliver(1, 0, 10) // as many as it gets of the first producer, and the second one still publishes
	y.ended(both, 10)
	y.deliver(0, 0, 9)
	if y.mu.to.got != nil {
		t.Error("no queue is empty")
	}
	y.deliver(0, 0, 1)
	if y.mu.to.got == nil {
		t.Error("the first queue is empty")
	}
}

func TestNothingIsComparedWithoutWork(t *testing.T) {
	t.Parallel()
	y := tallied(1, 1)
	y.end()
	if y.evenness([]uint64{1, 1}) != nil {
		t.Error("before it began")
	}
	y.begin()
	y.end()
	if y.evenness([]uint64{1, 1}) != nil {
		t.Error("nothing was delivered")
	}
}

// Whatever the kind of run, its result says how deliveries were spread.
func TestRunsTellHowEvenTheyWere(t *testing.T) {
	t.Parallel()
	address := startServer(t, smallSegment)
	for name, test := range map[string]struct {
		change            func(*Workload)
		queues, consumers int
		least             float64 // of an even share
	}{
		"flow":      {func(w *Workload) { w.Queues, w.Consumers, w.Producers, w.Window = 2, 4, 2, 100 }, 2, 4, 0},
		"one queue": {func(w *Workload) {}, 1, 1, 1},
		"fanout":    {func(w *Workload) { w.Exchange, w.Queues, w.Consumers = ExchangeFanout, 3, 3 }, 3, 3, 0.1},
		"backlog":   {func(w *Workload) { w.Mode, w.Queues, w.Consumers = ModeBacklog, 3, 3 }, 3, 3, 0},
		"rate":      {func(w *Workload) { w.Rate, w.Messages, w.Queues, w.Consumers, w.AckEvery = 2000, 600, 3, 3, 1 }, 3, 3, 0.5},
		"time":      {func(w *Workload) { w.Messages, w.Duration, w.Queues, w.Consumers = 0, 100*time.Millisecond, 2, 2 }, 2, 2, 0.1},
		"unused": {func(w *Workload) {
			w.Exchange, w.Queues, w.Consumers = ExchangeDirect, 2, 2
			w.BindingKeys, w.RoutingKeys = []string{"a", "b"}, []string{"a"}
		}, 1, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			lengthenUntilSteady(t, func(factor int) error {
				w := Base()
				w.Name, w.Messages, w.Prefetch, w.AckEvery = "even", 6000, 50, 10
				test.change(&w)
				w.Messages *= factor
				w.Duration *= time.Duration(factor)
				m := Measurement{Workload: w, Address: address}
				results, err := m.Run(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				e := results[len(results)-1].Evenness
				if e == nil || e.Consumers.LeastOfEven < test.least {
					return fmt.Errorf("a consumer got too little: %+v", e)
				}
				if e.Elapsed <= 0 || e.Queues.Count != test.queues || e.Consumers.Count != test.consumers || e.Consumers.Most == 0 {
					t.Errorf("%+v", e)
				}
				return nil
			})
		})
	}
}

// A consumer that gets nothing although its queue is full shows: here by the user's own wish.
func TestOneThatGetsNothingShows(t *testing.T) {
	t.Parallel()
	w := Base()
	w.Name, w.Messages, w.Consumers, w.Arguments = "uneven", 2000, 2, amqp.Table{"x-single-active-consumer": true}
	m := Measurement{Workload: w, Address: startServer(t, smallSegment)}
	results, err := m.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if e := results[0].Evenness; e == nil || e.Consumers.Least != 0 || e.Consumers.Most != 2000 || e.Consumers.MostOfEven != 2 {
		t.Errorf("%+v", e)
	}
}
