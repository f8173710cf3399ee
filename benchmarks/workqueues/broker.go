package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

// withBroker calls use with a broker that has default settings and an empty folder.
func (b *bench) withBroker(ctx context.Context, use func(*contender.Running) error) error {
	broker, err := b.millrace.Start(ctx, contender.Settings{Data: b.data})
	if err != nil {
		return err
	}
	err = use(broker)
	return errors.Join(err, broker.Stop())
}

// runAlone runs a workload on a new broker.
func (b *bench) runAlone(ctx context.Context, w load.Workload) (result load.Result, err error) {
	err = b.withBroker(ctx, func(broker *contender.Running) error {
		result, err = runLoad(ctx, w, broker)
		return err
	})
	return result, err
}

// runLoad runs a workload, and returns the result of its first phase with the peak memory of all. A lost or duplicated message is an error.
func runLoad(ctx context.Context, w load.Workload, broker *contender.Running) (load.Result, error) {
	m := load.Measurement{Workload: w, Address: broker.Address, Meter: broker.Meter}
	results, err := m.Run(ctx)
	if err != nil {
		return load.Result{}, err
	}
	cost := results[0].Broker
	for _, r := range results {
		if r.Failed() {
			return load.Result{}, fmt.Errorf("messages are missing or wrong: %s", r.Trouble())
		}
		cost.PeakRSS, cost.PeakAnon = max(cost.PeakRSS, r.Broker.PeakRSS), max(cost.PeakAnon, r.Broker.PeakAnon)
	}
	return results[0], nil
}

// w3 returns the workload that features are compared with: persistent 1 KiB messages, confirmed and acked.
func w3(messages int) load.Workload {
	w, _ := load.Find("W3")
	w.Messages = messages
	return w
}

// backlog returns a workload that leaves persistent messages of 16 bytes in a queue.
func backlog(queue string, messages int) load.Workload {
	w := w3(messages)
	w.Mode, w.QueueName, w.Size, w.Window = load.ModePublish, queue, load.Bytes(16), 10_000
	return w
}

// scatter maps consecutive numbers to distinct ones that look random. It is the finalizer of SplitMix64.
func scatter(n uint64) uint64 {
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return n ^ n>>31
}

// cycle returns a label that takes a number of values in turn.
func cycle(header string, values int) *load.Label {
	return &load.Label{Header: header, Value: func(n uint64) uint64 { return scatter(n % uint64(values)) }}
}
