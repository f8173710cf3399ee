package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	// The header matchHeader numbers every matchEvery-th message from 1, and is 0 in the others.
	matchHeader = "job"
	matchEvery  = 1000
	// probeInterval is how often a consumer without a selector asks for a message.
	probeInterval = 2 * time.Millisecond
	// leastBacklog keeps that consumer's queue from running empty.
	leastBacklog = 100_000
	// maxDelay is the target for the 99th percentile of its waits.
	maxDelay = 20 * time.Millisecond
)

// probedQueues are the queue that the selector searches, and another one.
var probedQueues = [2]string{"jobs", "other"}

// selectorBench measures how long other consumers wait, alone and while a selector searches a backlog.
type selectorBench struct {
	messages int
	watch    time.Duration
}

func newSelectorBench(flags *flag.FlagSet) *selectorBench {
	b := &selectorBench{}
	flags.IntVar(&b.messages, "backlog", 10_000_000, "selector: messages in the queue")
	flags.DurationVar(&b.watch, "watch", 10*time.Second, "selector: how long waits are measured before the search")
	return b
}

func (b *selectorBench) validate() error {
	if b.messages < leastBacklog {
		return fmt.Errorf("-backlog must be at least %d", leastBacklog)
	}
	return nil
}

func (b *selectorBench) measure(ctx context.Context, t *trial) error {
	return t.brokers.withBroker(ctx, "", func(broker *contender.Running) error {
		jobs := backlog(probedQueues[0], b.messages)
		jobs.Label = &load.Label{Header: matchHeader, Numeric: true, Value: func(n uint64) uint64 {
			if (n+1)%matchEvery != 0 {
				return 0
			}
			return (n + 1) / matchEvery
		}}
		for _, w := range []load.Workload{jobs, backlog(probedQueues[1], leastBacklog)} {
			if _, err := runLoad(ctx, w, broker.Address, broker.Meter); err != nil {
				return err
			}
		}
		alone, err := probeDuring(ctx, broker.Address, func() error { return lab.Sleep(ctx, b.watch) })
		if err != nil {
			return err
		}
		began := time.Now()
		beside, err := probeDuring(ctx, broker.Address, func() error { return b.search(ctx, broker.Address) })
		if err != nil {
			return err
		}
		t.sheet.Table(fmt.Sprintf("Wait for a delivery in ms, while a selector finds 1 in %d of %d messages in %.1f s",
			matchEvery, b.messages, time.Since(began).Seconds()), "consumer of", "p50", "p99", "longest")
		var missed []string
		for i, name := range []string{"the same queue", "another queue"} {
			t.sheet.Row(append([]string{name + ", alone"}, delayCells(alone[i])...)...)
			t.sheet.Row(append([]string{name + ", during the search"}, delayCells(beside[i])...)...)
			if scorecard.Percentile(beside[i], 99) > maxDelay {
				missed = append(missed, name)
			}
		}
		t.sheet.noneMissed(fmt.Sprintf("within %v at p99", maxDelay), missed)
		return nil
	})
}

// search consumes with a selector until it has the last match.
func (b *selectorBench) search(ctx context.Context, a client.Address) error {
	c, err := consume(ctx, a, probedQueues[0], 1000, amqp.Table{"x-selector": matchHeader + " > 0"})
	if err != nil {
		return err
	}
	defer c.HangUp()
	for {
		n, err := c.next(matchHeader)
		switch {
		case err != nil:
			return err
		case n == 0:
			return errors.New("the selector has let a wrong message through")
		case n == int64(b.messages/matchEvery):
			return nil
		}
		if err := c.ackEvery(100); err != nil {
			return err
		}
	}
}

// probeDuring probes each of probedQueues while work runs.
func probeDuring(ctx context.Context, a client.Address, work func() error) (waits [2][]time.Duration, err error) {
	var probes sync.WaitGroup
	var errs [2]error
	done := make(chan struct{})
	for i, queue := range probedQueues {
		probes.Go(func() { waits[i], errs[i] = probe(ctx, a, queue, done) })
	}
	err = work()
	close(done)
	probes.Wait()
	return waits, errors.Join(err, errs[0], errs[1])
}

// probe consumes with a prefetch limit of 1, and acks on a fixed schedule. A wait runs from the scheduled ack to the next delivery, so a
// stall counts for every ack that it delays.
func probe(ctx context.Context, a client.Address, queue string, done <-chan struct{}) (waits []time.Duration, err error) {
	c, err := consume(ctx, a, queue, 1, nil)
	if err != nil {
		return nil, err
	}
	defer c.HangUp()
	for asked := time.Now(); ; {
		if _, err := c.next(matchHeader); err != nil {
			return nil, err
		}
		waits = append(waits, time.Since(asked))
		asked = asked.Add(probeInterval)
		select {
		case <-done:
			if time.Now().Before(asked) || time.Since(asked) > client.CallTimeout { // it has caught up, or never will
				return waits, nil
			}
		case <-time.After(time.Until(asked)):
		}
		if err := c.ackEvery(1); err != nil {
			return nil, err
		}
	}
}
