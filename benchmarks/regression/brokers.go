//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/client"
)

// brokers are the two builds.
type brokers struct {
	base, head contender.Contender
	settings   contender.Settings
	scale      float64 // of the numbers of messages

	// Only for -in-turns.
	pause time.Duration // before each run
	touch bool          // touch free memory before each run
}

func newBrokers(base, head string) (b brokers, err error) {
	for _, build := range []struct {
		name, path string
		to         *contender.Contender
	}{{"base", base, &b.base}, {"head", head, &b.head}} {
		found, parseErr := contender.Parse(build.name+"="+build.path, client.TLS{})
		if parseErr == nil && !found.Started() {
			parseErr = fmt.Errorf("-%s %s is no executable to start", build.name, build.path)
		}
		*build.to, err = found, errors.Join(err, parseErr)
	}
	return b, err
}

// start starts a build on an empty folder, with a TLS port if the workload needs one.
func (b *brokers) start(ctx context.Context, build *contender.Contender, w load.Workload) (*contender.Running, error) {
	settings := b.settings
	settings.TLS, settings.Stream = w.TLS, w.Stream
	running, err := build.Start(ctx, settings)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", build.Name, err)
	}
	return running, nil
}

// runs is how many there are in a round: starting and stopping the brokers takes about as long as one.
const runs = 3

// round starts both builds on empty folders: the chance by which a process lies well or badly in memory is drawn anew.
func (b *brokers) round(ctx context.Context, w load.Workload, headFirst bool) (base, head []cost, err error) {
	w.Scale(b.scale)
	order := []int{0, 1}
	if headFirst {
		order = []int{1, 0}
	}
	builds := []*contender.Contender{&b.base, &b.head}
	var running [2]*contender.Running
	for _, i := range order {
		if running[i], err = b.start(ctx, builds[i], w); err != nil {
			return nil, nil, err
		}
		defer func() { err = errors.Join(err, running[i].Stop()) }()
	}
	var costs [2][]cost
	for range runs {
		var loads sync.WaitGroup
		var errs [2]error
		for _, i := range order {
			loads.Go(func() {
				if costs[i], errs[i] = measure(ctx, w, running[i], costs[i]); errs[i] != nil {
					errs[i] = fmt.Errorf("%s: %w", builds[i].Name, errs[i])
				}
			})
		}
		loads.Wait()
		if err := errors.Join(errs[:]...); err != nil {
			return nil, nil, err
		}
	}
	return costs[0], costs[1], nil
}

// measure gives a broker the load once, and adds what each phase cost to what the runs before it did.
func measure(ctx context.Context, w load.Workload, broker *contender.Running, sum []cost) ([]cost, error) {
	results, err := runChecked(ctx, w, broker)
	if err != nil {
		return nil, err
	}
	if sum == nil {
		sum = make([]cost, len(results))
	}
	for i := range results {
		r := &results[i]
		sum[i].perMessage += r.PerMessage(r.Broker.CPU) / runs
	}
	return sum, nil
}

// runChecked gives a broker the load once. Lost or wrong messages are an error.
func runChecked(ctx context.Context, w load.Workload, broker *contender.Running) ([]load.Result, error) {
	return lab.RunChecked(ctx, load.Measurement{Workload: w, Address: broker.Address, StreamHost: broker.StreamHost, Meter: &meter{broker: broker}})
}

// meter measures CPU time to the nanosecond: a run takes so little of it that ticks would be seen.
type meter struct {
	broker *contender.Running
	before time.Duration
}

func (m *meter) Begin() (err error) {
	m.before, err = m.broker.CPU()
	return err
}

func (m *meter) End() (contender.Usage, error) {
	now, err := m.broker.CPU()
	return contender.Usage{CPU: now - m.before}, err
}

func (m *meter) Resident() (int64, error) { return m.broker.Meter.Resident() }
