//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// workVariable passes the work folder to the process in the new namespaces.
const workVariable = "CHAOS_WORK"

// options are the flags.
type options struct {
	duration, timeout    time.Duration
	seed                 uint64
	rate, nodes, groups  int
	binary, keep, fault  string
	loopback, control    bool
	backup, backupFolder bool
}

// shapes returns the options of each cluster that the command runs.
func (o options) shapes() ([]options, error) {
	small, large := o, o
	small.nodes, small.groups, large.nodes, large.groups = 3, 1, 5, 4
	if o.nodes == 0 && o.groups == 0 {
		switch chosen, _, err := chooseFaults(small, ^(severalGroups | spareNodes)); {
		case err != nil:
			return nil, err
		case o.control:
			return []options{small}, nil
		case len(chosen) == 0:
			return []options{large}, nil
		}
		small.duration, large.duration = o.duration/2, o.duration/2
		return []options{small, large}, nil
	}
	o.nodes, o.groups = cmp.Or(o.nodes, voters), cmp.Or(o.groups, 1)
	if o.nodes < voters || o.nodes > 7 || o.groups < 1 || o.groups > maxGroups || o.nodes > voters && o.groups == 1 {
		return nil, fmt.Errorf("-nodes is 3 to 7 and -groups 1 to %d, and more than 3 nodes need several groups", maxGroups)
	}
	return []options{o}, nil
}

func main() {
	var o options
	flag.DurationVar(&o.duration, "duration", 5*time.Minute, "begin no round after this time")
	flag.DurationVar(&o.timeout, "timeout", 2*time.Minute, "how long the cluster may take for each step, such as catching up")
	flag.Uint64Var(&o.seed, "seed", 0, "seed that chooses the faults; 0 picks one")
	flag.IntVar(&o.rate, "rate", 500, "messages per second, of all publishers together")
	flag.IntVar(&o.nodes, "nodes", 0, "number of nodes, 3 to 7; without it and -groups, 3 nodes with 1 group and 5 with 4 share the time")
	flag.IntVar(&o.groups, "groups", 0, "number of groups, 1 to 16; more than 3 nodes need several")
	flag.StringVar(&o.binary, "binary", "", "broker to test, without clock jumps; by default this checkout is built")
	flag.StringVar(&o.keep, "keep", os.TempDir(), "folder below which the run works, and keeps logs and data after a failure")
	flag.StringVar(&o.fault, "fault", "", "inject only the faults whose names match this regular expression")
	flag.BoolVar(&o.loopback, "loopback", false, "use no namespaces and no disks, like a user who is not root")
	flag.BoolVar(&o.control, "control", false, "build a broker that confirms before a majority has synced, and succeed only if it is caught")
	flag.BoolVar(&o.backup, "backup", false, "back up to SeaweedFS, which fails at times; at the end, restore and compare digests")
	flag.BoolVar(&o.backupFolder, "backup-folder", false, "like -backup, but to a folder, which is emptied, swapped and unmounted")
	flag.Parse()
	o.backup = o.backup || o.backupFolder
	if flag.NArg() > 0 || o.rate < 1 || o.duration <= 0 || o.timeout <= 0 || o.control && o.binary != "" {
		fmt.Fprintln(os.Stderr, "chaos: rate and times are above 0, -control builds its own binary, and there are no arguments")
		os.Exit(2)
	}
	if _, err := o.shapes(); err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(2)
	}
	if o.seed == 0 {
		o.seed = 1 + rand.Uint64N(1e9)
	}

	// The signals stay caught until the end, so that a second Ctrl-C does not interrupt the cleanup.
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	var err error
	if work := os.Getenv(workVariable); work != "" {
		err = runIn(ctx, o, work, true)
	} else {
		err = launch(ctx, o)
	}
	var reported exitCode
	switch {
	case errors.As(err, &reported):
		os.Exit(int(reported))
	case ctx.Err() != nil:
		os.Exit(130)
	case err != nil:
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
}

// exitCode is the failure of a process that has printed its own message.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// launch makes the work folder, builds the broker, and runs one cluster after the other.
func launch(ctx context.Context, o options) error {
	parent, err := filepath.Abs(o.keep)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return err
	}
	work, err := os.MkdirTemp(parent, "millrace-chaos-")
	if err != nil {
		return err
	}
	defer func() {
		if _, err := os.Stat(filepath.Join(work, failureFile)); err != nil {
			os.RemoveAll(work)
		}
	}()
	if o.binary == "" {
		if err := build(ctx, work, o.control); err != nil {
			return err
		}
	}
	shapes, err := o.shapes()
	for _, shape := range shapes {
		if err == nil {
			err = launchCluster(ctx, shape, work)
		}
	}
	return err
}

// launchCluster runs the rounds in new namespaces if it can.
func launchCluster(ctx context.Context, o options, work string) error {
	if o.loopback {
		return runIn(ctx, o, work, false)
	}
	if err := probeNamespaces(); err != nil {
		fmt.Println("no network namespaces:", err)
		return runIn(ctx, o, work, false)
	}

	shape := fmt.Sprintf("-nodes=%d -groups=%d -duration=%v -seed=%d", o.nodes, o.groups, o.duration, o.seed)
	inner := exec.CommandContext(ctx, "/proc/self/exe", slices.Concat(os.Args[1:], strings.Fields(shape))...)
	inner.Env = append(os.Environ(), workVariable+"="+work)
	inner.Stdout, inner.Stderr = os.Stdout, os.Stderr
	inner.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGTERM}
	inner.Cancel = func() error { return inner.Process.Signal(syscall.SIGTERM) }
	err := inner.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return exitCode(exit.ExitCode())
	}
	return err
}
