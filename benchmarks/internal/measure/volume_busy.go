package measure

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

const (
	// busyMemory limits the broker together with its page cache.
	busyMemory = 512 << 20
	// busyBacklogs is how many times the usual backlog is published. By default that is over three times busyMemory.
	busyBacklogs = 4
	// busyRate is the most that is published, in bytes per second.
	busyRate = 40_000_000
)

// drainBesidePublishers measures the row drain-busy. The publisher goes on with the queues that are not read.
func (r *volumeRun) drainBesidePublishers(ctx context.Context, name string) (err error) {
	const row = "drain-busy"
	if !r.wants(row) {
		return nil
	}
	if r.memory, err = proc.NewMemoryGroup(busyMemory); err != nil {
		return fmt.Errorf("%s: limit the memory: %w", row, err)
	}
	defer func() {
		r.memory.Remove()
		r.memory = ""
	}()
	return r.withBroker(ctx, name, nil, func(broker *volumeBroker) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		b := &backlogRun{interleaved: interleaved{queues: volumeQueues + samples, perQueue: busyBacklogs * r.perQueue}, broker: broker}
		d, err := b.openDealer(ctx, broker.volumeNode)
		for due := time.Now(); err == nil && d.rounds < b.perQueue; {
			err = d.dealAt(ctx, 0, &due)
		}
		if err == nil {
			err = d.Wait(ctx)
		}
		if err != nil {
			return fmt.Errorf("fill the backlog for %s: %w", row, err)
		}
		ended := make(chan error)
		go func() {
			var err error
			for due := time.Now(); err == nil; {
				err = d.dealAt(ctx, samples, &due)
			}
			if ctx.Err() != nil {
				err = nil
			}
			ended <- err
		}()
		err = r.readSamples(ctx, b, row, 0)
		cancel()
		return errors.Join(err, <-ended)
	})
}

// dealAt is deal at busyRate. It waits until the round is due, and then sets the time of the next.
func (d *dealer) dealAt(ctx context.Context, first int, due *time.Time) error {
	if err := lab.Sleep(ctx, time.Until(*due)); err != nil {
		return err
	}
	*due = due.Add(time.Duration(len(d.keys)-first) * volumeBodySize * time.Second / busyRate)
	return d.deal(ctx, first)
}
