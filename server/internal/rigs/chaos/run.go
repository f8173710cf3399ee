//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// run is one run of the command. Its first error cancels ctx, and from then on its steps do nothing. So a fault is a plain list of steps.
type run struct {
	options
	cluster
	ctx  context.Context
	fail context.CancelCauseFunc

	clientLog *logFile
	loads     []*load // one for each virtual host; with several groups the last is that of roamingHost
	deleted   []*load // of the virtual hosts that were deleted

	began   time.Time
	rounds  int
	rand    *rand.Rand  // of the round
	target  int         // the group at which the round aims
	placed  []placement // of each group, as of the last awaitHealthy
	id      string      // of the cluster
	periods uint64      // counts the values of node.minority
	totals  totals

	stopwatch stopwatch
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
	if len(skipped) > 0 && !o.loopback && o.binary == "" {
		return fmt.Errorf("not possible here: %q; leave these faults out with -loopback or -fault", skipped)
	}

	if o.backup {
		if err := r.setUpBackup(r.ctx, o.backupFolder); err != nil {
			return err
		}
	}

	r.began = time.Now()
	fmt.Printf("%s, %d messages/s for %v, logs in %s\n", o.repeat(), o.rate, o.duration, r.work)
	r.clientLog = &logFile{path: filepath.Join(r.work, "clients.log")}
	var sampling sync.WaitGroup
	sampling.Go(func() { r.stopwatch.run(r.ctx) })
	r.play(chosen)
	failure := context.Cause(r.ctx)
	r.fail(nil)
	sampling.Wait()
	for _, l := range r.loads {
		l.stop()
	}
	r.report(os.Stdout, skipped)
	return r.conclude(failure, interrupted.Err() != nil)
}

// repeat returns the flags that repeat a run's faults.
func (o options) repeat() string {
	flags := fmt.Sprintf("-nodes %d -groups %d -seed %d", o.nodes, o.groups, o.seed)
	if o.backupFolder {
		flags += " -backup-folder"
	} else if o.backup {
		flags += " -backup"
	}
	return flags
}

// chooseFaults returns the faults to inject, and the names of those that the machine cannot do.
func chooseFaults(o options, has feature) (chosen []fault, skipped []string, err error) {
	pattern, err := regexp.Compile(o.fault)
	if err != nil {
		return nil, nil, fmt.Errorf("-fault: %w", err)
	}
	var shape feature
	if o.groups > 1 {
		shape |= severalGroups
	}
	if o.nodes > voters {
		shape |= spareNodes
	}
	if o.backupFolder {
		shape |= backupFolder
	} else if o.backup {
		shape |= backups
	}
	for _, f := range faults {
		switch {
		case f.needs&(severalGroups|spareNodes|backups|backupFolder)&^shape != 0:
		case !pattern.MatchString(f.name) || o.control && o.fault == "" && !f.control:
		case f.needs&^(has|shape) != 0:
			skipped = append(skipped, f.name)
		default:
			chosen = append(chosen, f)
		}
	}
	return chosen, skipped, nil
}

// play forms the cluster, plays the rounds and makes the last checks.
func (r *run) play(chosen []fault) {
	r.start(r.members...)
	r.awaitHealthy()
	r.addHosts()
	r.checkFlows(false)

	// Each fault has its turn before any comes again.
	order := rand.New(rand.NewPCG(r.seed, 0))
	var deck []fault
	for r.ok() && (r.rounds == 0 || time.Since(r.began) < r.duration) {
		if len(deck) == 0 {
			deck = slices.Clone(chosen)
			order.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
			if r.rounds == 0 { // even a short run must see nodes leave and join, and the bucket fail
				const first = severalGroups | backups | backupFolder
				slices.SortStableFunc(deck, func(a, b fault) int { return cmp.Compare(b.needs&first, a.needs&first) })
			}
		}
		r.round(deck[0])
		deck = deck[1:]
	}

	r.checkFlows(true)
	if r.backup {
		sleep(r.ctx, 2*time.Second) // the backlog fills again, so that there are messages to restore
	}
	for _, l := range r.loads {
		l.stop()
	}
	r.awaitEven()
	var backedUp []digest
	if r.backup {
		backedUp = r.endBackup()
	}
	r.do(r.checkConservation)
	if r.ok() {
		r.terminate(append(r.others(r.leader(0)), r.leader(0))...)
	}
	for _, n := range r.members {
		r.do(func() error { return r.verify(n) })
	}
	r.do(func() error { return r.compareLogs(true) })
	if r.backup {
		r.do(func() error { return r.checkRestore(backedUp) })
	}
}

// round injects a fault, heals it and checks the cluster.
func (r *run) round(f fault) {
	r.rounds++
	r.rand = rand.New(rand.NewPCG(r.seed, uint64(r.rounds)))
	r.totals.begin(f.name)
	aim := ""
	if r.groups > 1 {
		r.target = r.rand.IntN(r.groups)
		aim = fmt.Sprintf(" group %d of %v", r.target, r.placed)
	}
	leader := r.leader(r.target)
	r.print("round %d: %s (%s leads%s)", r.rounds, f.name, leader, aim)

	r.pause(0, time.Second)
	followers := slices.Clone(r.placed[r.target].followers)
	if r.rand.IntN(2) == 0 {
		slices.Reverse(followers)
	}
	f.inject(r, roles{leader: leader, follower: followers[0], other: followers[1]})
	r.heal()
	r.awaitService()
	if f.needs&spareNodes == 0 && len(r.members) < len(r.all) {
		r.awaitHealthy()
		r.addNodes()
	}
	r.awaitHealthy()
	r.checkFlows(r.rand.IntN(10) == 0)
	if r.backup && f.needs&backupFolder == 0 { // those faults have just checked it
		r.checkBackup()
	}
	r.awaitHealthy()
	r.do(func() error { return r.compareLogs(false) })
	for _, n := range r.members {
		r.do(func() error { return r.checkUndamaged(n) })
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
	r.clientLog.note(format, args...)
	for _, n := range r.members {
		n.log.note(format, args...)
	}
}

// print writes a line to the output and to all logs.
func (r *run) print(format string, args ...any) {
	fmt.Printf("%7v  %s\n", time.Since(r.began).Round(time.Second), fmt.Sprintf(format, args...))
	r.note(format, args...)
}

// pause waits for a random time.
func (r *run) pause(least, most time.Duration) {
	sleep(r.ctx, least+time.Duration(r.rand.Int64N(int64(most-least))))
}

// slow is the time after which a wait prints its reason, and then prints it again.
const slow = 10 * time.Second

// await tries until attempt succeeds. The run fails if that takes longer than the timeout.
func (r *run) await(what string, attempt func(context.Context) error) {
	r.do(func() error {
		for began, next := time.Now(), slow; ; {
			err := attempt(r.ctx)
			if err == nil {
				return nil
			}
			waited, why := time.Since(began), strings.ReplaceAll(err.Error(), "\n", "; ")
			if waited > r.timeout || !sleep(r.ctx, tick) {
				return fmt.Errorf("waited %v for %s: %s", r.timeout, what, why)
			}
			if waited > next {
				r.print("  slow: %v so far for %s: %.300s", waited.Round(time.Second), what, why)
				next = waited + slow
			}
		}
	})
}
