package load

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Existing names the parts of a user's own topology that a run loads. The run declares and deletes nothing. It knows neither the bindings
// nor what the user's services do to a message, so it counts messages and finds no faults.
type Existing struct {
	Exchange string   // to publish to, unless the run only consumes
	Queues   []string // to consume from, unless it only publishes
	Watched  []string // their ready messages count as backlog, as those of Queues do
}

// UseExisting makes the workload load an existing topology. It consumes if that has Queues.
func (w *Workload) UseExisting(e Existing, publishes bool) {
	w.Existing, w.Exchange, w.Queues, w.Mode = &e, ExchangeExisting, max(len(e.Queues), 1), ModeFlow
	if !publishes {
		w.Mode = ModeConsume
	} else if len(e.Queues) == 0 {
		w.Mode = ModePublish
	}
}

func (e *Existing) observed() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(e.Queues, e.Watched))))
}

// existingManager is the [manager] of an existing topology.
type existingManager struct{ queueManager }

// declare only checks that the exchange and the queues exist.
func (e existingManager) declare(ctx context.Context, a client.Address) error {
	existing := e.run.Workload.Existing
	c, err := dial(ctx, a, 1)
	if err != nil {
		return err
	}
	defer c.HangUp()
	if existing.Exchange != "" {
		if _, err := call(c, &amqp.ExchangeDeclare{Exchange: existing.Exchange, Passive: true}, amqp.ExchangeDeclareOkID); err != nil {
			return permanent{fmt.Errorf("exchange %s: %w", existing.Exchange, err)}
		}
	}
	_, err = sumReady(c, existing.observed())
	return closeAfter(c, err)
}

func (existingManager) remove(context.Context, client.Address) error { return nil }

func sumReady(c *client.Conn, queues []string) (n uint64, err error) {
	for _, queue := range queues {
		state, err := queueState(c, queue)
		if err != nil {
			return 0, err
		}
		n += uint64(state.MessageCount)
	}
	return n, nil
}

// depth is the latest count of the ready messages in an existing topology's queues.
type depth struct {
	ready atomic.Uint64
	asked atomic.Int64 // when that count began, on the run's clock
}

// follow counts until ctx ends. It has a goroutine of its own, because a broker may take long to answer.
func (d *depth) follow(ctx context.Context, nodes []client.Address, queues []string, clock clock) {
	for try := 0; ctx.Err() == nil; try++ {
		c, err := dial(context.WithoutCancel(ctx), nodes[try%len(nodes)], 1)
		if err != nil {
			chans.Sleep(ctx, sampleEvery)
			continue
		}
		stop := context.AfterFunc(ctx, func() { time.AfterFunc(leaveTime, c.HangUp) })
		for more := true; more; more = chans.Sleep(ctx, sampleEvery/2) && err == nil {
			var n uint64
			asked := clock.now()
			if n, err = sumReady(c, queues); err == nil {
				d.ready.Store(n)
				d.asked.Store(int64(asked))
			}
		}
		_ = closeAfter(c, err) // the next attempt, or the run's links, will see a broken broker
		stop()
		c.HangUp()
	}
}

const (
	// lastWordTime is the pause in deliveries that ends a run on an existing topology, once its queues are empty.
	lastWordTime = time.Second
	// otherTrafficTime ends it if the user's own traffic leaves no such pause.
	otherTrafficTime = 5 * time.Second
)

// aftermath decides how long a run on an existing topology goes on after its last publish. The number of deliveries is not known.
type aftermath struct {
	began   time.Duration
	least   uint64        // the smallest backlog since
	fell    time.Duration // when it was reached
	emptied time.Duration // 0 until the backlog has gone
}

// isOver reports whether the run should end, and when its work ended.
func (a *aftermath) isOver(m *Measurement, r *running) (over bool, at time.Duration) {
	now, ready := m.clock.now(), r.depth.ready.Load()
	if a.began == 0 {
		*a = aftermath{began: now, least: ready, fell: now}
	}
	if len(m.Workload.Existing.observed()) == 0 {
		return true, now
	}
	if ready < a.least {
		a.least, a.fell = ready, now
	}
	if a.emptied == 0 && ready == 0 && time.Duration(r.depth.asked.Load()) > a.began {
		a.emptied = now
	}
	last := time.Duration(m.progress.last.Load())
	if a.emptied == 0 {
		return now-max(a.fell, last) > m.Patience || now-a.fell > 2*m.Patience, max(a.fell, last)
	}
	return !r.consume || now-max(last, a.emptied) > lastWordTime || now-a.emptied > otherTrafficTime, max(last, a.emptied)
}

// concludeExisting counts what came back.
func (m *Measurement) concludeExisting(last *Result) error {
	last.Unverified, last.Unconfirmed = true, m.published.unconfirmed()
	if w := &m.Workload; w.Mode == ModeFlow {
		last.Return = &Return{}
		seen := make([]track, w.Producers)
		for _, l := range slices.Concat(m.byQueue...) {
			last.Return.Others += l.foreign
			for producer, t := range l.producers {
				if t == nil {
					continue
				}
				for n := range t.all() {
					if seen[producer].add(n) {
						last.Return.Own++
					}
				}
			}
		}
	}
	if last.Unroutable > 0 && last.Unroutable >= sum(m.published.sent) {
		return fmt.Errorf("exchange %q routed no message to a queue; check --routing-key", m.Workload.Existing.Exchange)
	}
	return nil
}
