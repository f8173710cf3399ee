package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// run is one run of the command. Its first error cancels ctx, and from then on its steps do nothing. So a fault is a plain list of steps.
type run struct {
	options
	cluster
	ctx  context.Context
	fail context.CancelCauseFunc
	load *load

	began  time.Time
	rounds int
	rand   *rand.Rand // of the round
	leader *node      // as of the last awaitHealthy
	// committed is the last record that all nodes had committed at the last awaitHealthy.
	committed uint64
	id        string // of the cluster
	periods   uint64 // counts the values of node.minority
	totals    totals
}

// runIn plays the rounds in the work folder and prints the result. isolated says that the process has new namespaces.
func runIn(interrupted context.Context, o options, work string, isolated bool) (err error) {
	r := &run{options: o, cluster: cluster{work: work}, totals: totals{byFault: map[string]*faultTotals{}, current: new(faultTotals)}}
	r.ctx, r.fail = context.WithCancelCause(interrupted)
	defer r.fail(nil)
	defer func() { err = errors.Join(err, r.close()) }()
	if err := r.setUp(o, isolated); err != nil {
		return err
	}
	chosen, skipped, err := chooseFaults(o, r.has)
	if err != nil {
		return err
	}
	if len(chosen) == 0 {
		return fmt.Errorf("no fault to inject; not possible here: %q", skipped)
	}

	r.began = time.Now()
	fmt.Printf("seed %d, %d messages/s for %v, logs in %s\n", o.seed, o.rate, o.duration, work)
	r.load = &load{nodes: r.nodes, log: &logFile{path: filepath.Join(work, "clients.log")}, fail: r.fail}
	r.play(chosen)
	failure := context.Cause(r.ctx)
	r.fail(nil)
	r.load.clients.Wait()
	r.report(os.Stdout, skipped)
	return r.conclude(failure, interrupted.Err() != nil)
}

// chooseFaults returns the faults to inject, and the names of those that the machine cannot do.
func chooseFaults(o options, has feature) (chosen []fault, skipped []string, err error) {
	pattern, err := regexp.Compile(o.fault)
	if err != nil {
		return nil, nil, fmt.Errorf("-fault: %w", err)
	}
	for _, f := range faults {
		switch {
		case !pattern.MatchString(f.name) || o.control && o.fault == "" && !f.control:
		case f.needs&^has != 0:
			skipped = append(skipped, f.name)
		default:
			chosen = append(chosen, f)
		}
	}
	return chosen, skipped, nil
}

// play forms the cluster, plays the rounds and makes the last checks.
func (r *run) play(chosen []fault) {
	r.start(r.nodes...)
	r.awaitHealthy()
	r.await("the queues to be declared", func(context.Context) error { return declareQueues(r.leader) })
	r.await("the shovels to be created", func(ctx context.Context) error { return createShovels(ctx, r.leader, r.nodes) })
	ctx, stopLoad := context.WithCancel(r.ctx)
	defer stopLoad()
	r.load.start(ctx, r.rate)
	r.checkFlows(false)

	// Each fault has its turn before any comes again.
	order := rand.New(rand.NewPCG(r.seed, 0))
	var deck []fault
	for r.ok() && (r.rounds == 0 || time.Since(r.began) < r.duration) {
		if len(deck) == 0 {
			deck = slices.Clone(chosen)
			order.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		r.round(deck[0])
		deck = deck[1:]
	}

	r.checkFlows(true)
	stopLoad()
	r.awaitHealthy()
	if r.ok() {
		r.terminate(append(r.others(r.leader), r.leader)...)
	}
	for _, n := range r.nodes {
		r.do(func() error { return r.verify(n) })
	}
	r.do(func() error { return r.compareLogs(true) })
}

// round injects a fault, heals it and checks the cluster.
func (r *run) round(f fault) {
	r.rounds++
	r.rand = rand.New(rand.NewPCG(r.seed, uint64(r.rounds)))
	r.totals.begin(f.name)
	fmt.Printf("%7v  round %d: %s (%s leads)\n", time.Since(r.began).Round(time.Second), r.rounds, f.name, r.leader)
	r.note("round %d: %s", r.rounds, f.name)

	r.pause(0, time.Second)
	followers := r.others(r.leader)
	if r.rand.IntN(2) == 0 {
		slices.Reverse(followers)
	}
	f.inject(r, roles{leader: r.leader, follower: followers[0], other: followers[1]})
	r.heal()
	r.awaitHealthy()
	r.checkFlows(r.rand.IntN(10) == 0)
	r.awaitHealthy()
	r.do(func() error { return r.compareLogs(false) })
	for _, n := range r.nodes {
		r.do(func() error { return checkUndamaged(n) })
		r.totals.measure(n)
	}
}

func (r *run) ok() bool { return r.ctx.Err() == nil }

// do runs a step, unless the run has ended.
func (r *run) do(step func() error) {
	if !r.ok() {
		return
	}
	if err := step(); err != nil {
		r.fail(err)
	}
}

// note writes a line to all logs, so that each shows the faults among its own events.
func (r *run) note(format string, args ...any) {
	if !r.ok() {
		return
	}
	r.load.log.note(format, args...)
	for _, n := range r.nodes {
		n.log.note(format, args...)
	}
}

// pause waits for a random time.
func (r *run) pause(least, most time.Duration) {
	sleep(r.ctx, least+time.Duration(r.rand.Int64N(int64(most-least))))
}

// await tries until attempt succeeds. The run fails if that takes longer than the timeout.
func (r *run) await(what string, attempt func(context.Context) error) {
	r.do(func() error {
		for deadline := time.Now().Add(r.timeout); ; {
			err := attempt(r.ctx)
			if err == nil {
				return nil
			}
			if time.Now().After(deadline) || !sleep(r.ctx, tick) {
				return fmt.Errorf("waited %v for %s: %s", r.timeout, what, strings.ReplaceAll(err.Error(), "\n", "; "))
			}
		}
	})
}
