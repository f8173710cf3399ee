package measure

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/server/client"
)

const (
	timeHeader = "x-opt-delivery-time"
	// dueRate is how many messages become due per second. Ten million then last about an hour.
	dueRate = 2500
	// leastBacklog is the size of the small queues. They last 40 s.
	leastBacklog = 100_000
)

// measureDue measures how late scheduled messages arrive, in a small and a large queue.
func (b *backlogBench) measureDue(ctx context.Context, t *trial) error {
	t.sheet.Table(fmt.Sprintf("Time from the due time to the delivery in ms, at %d messages per second", dueRate), "scheduled", "p50", "p99", "longest")
	var missed []string
	for _, row := range []struct {
		messages int
		order    string
	}{{leastBacklog, "in order"}, {leastBacklog, "at random"}, {b.messages, "in order"}, {b.messages, "at random"}} {
		name := fmt.Sprintf("%d, due %s", row.messages, row.order)
		if !t.flags.wanted(name) {
			continue
		}
		var delays []time.Duration
		err := t.brokers.withBroker(ctx, "", func(broker *contender.Running) (err error) {
			if _, err = runLoad(ctx, schedule(row.messages, row.order == "at random"), broker.Address, broker.Meter); err == nil {
				delays, err = b.lateness(ctx, broker.Address)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		t.sheet.Row(append([]string{name}, delayCells(delays)...)...)
		if scorecard.Percentile(delays, 99) > maxDelay {
			missed = append(missed, name)
		}
	}
	t.sheet.noneMissed(fmt.Sprintf("within %v at p99", maxDelay), missed)
	return nil
}

// schedule returns a backlog whose messages become due at dueRate from now on.
func schedule(messages int, random bool) load.Workload {
	w, start := backlog("jobs", messages), uint64(time.Now().UnixMilli())
	w.Label = &load.Label{Header: timeHeader, Numeric: true, Value: func(n uint64) uint64 {
		if random {
			n = scatter(n) % uint64(messages)
		}
		return start + n*1000/dueRate
	}}
	return w
}

// lateness consumes the messages that became due while the queue was filled, and then measures those of the next b.watch. An early
// message is an error.
func (b *backlogBench) lateness(ctx context.Context, a client.Address) (delays []time.Duration, err error) {
	c, err := consume(ctx, a, "jobs", 1000, nil)
	if err != nil {
		return nil, err
	}
	defer c.HangUp()
	var from time.Time // zero until the consumer has caught up
	for began := time.Now(); ; {
		ms, err := c.next(timeHeader)
		due, now := time.UnixMilli(ms), time.Now()
		if err == nil {
			err = c.ackEvery(100)
		}
		if from.IsZero() && due.After(began) {
			from = now.Add(b.watch / 10)
		}
		switch {
		case err != nil:
			return nil, err
		case ms == 0:
			return nil, errors.New("a message has lost its due time")
		case now.Before(due):
			return nil, fmt.Errorf("a message came %v early", due.Sub(now))
		case from.IsZero() || due.Before(from):
		case due.Sub(from) > b.watch && len(delays) > 0:
			return delays, nil
		default:
			delays = append(delays, now.Sub(due))
		}
	}
}
