package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
)

// Exit codes.
const (
	exitMissed = 1
	exitFailed = 2
)

// bench holds the flags, and the report's state.
type bench struct {
	millrace, data string
	serveFlags     []string
	parts          []part

	rounds, failovers, queued, behind, catchUpRate int
	runTime, loadTime, idleTime                    time.Duration
	withRabbitMQ                                   bool

	groupsRate, groupsRounds int
	groupsTime               time.Duration

	scorecard.Card
	progress io.Writer
}

// part is one measurement, which -only selects by name.
type part struct {
	name    string
	measure func(*bench, context.Context) error
}

var parts = []part{
	{"throughput", (*bench).throughput},
	{"serial", (*bench).serial},
	{"failover", (*bench).failover},
	{"catchup", (*bench).catchUp},
	{"elections", (*bench).elections},
	{"idle", (*bench).idle},
	{"idle-groups", (*bench).idleGroups},
	{"groups", (*bench).groups},
}

func main() {
	if d, err := time.ParseDuration(os.Getenv(spinVariable)); err == nil {
		spin(d)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	b := &bench{Card: scorecard.Card{Out: out}, progress: errOut}
	if !b.parse(args) {
		return exitFailed
	}
	scratch.Clear(b.data)
	code := 0
	for _, p := range b.parts {
		began := time.Now()
		if err := p.measure(b, ctx); err != nil {
			fmt.Fprintf(errOut, "cluster: %s: %v\n", p.name, err)
			code = exitFailed
		}
		if ctx.Err() != nil {
			return exitFailed
		}
		fmt.Fprintf(errOut, "%s took %v\n", p.name, time.Since(began).Round(time.Second))
	}
	if code == 0 && b.Missed {
		return exitMissed
	}
	return code
}

// parse reads the flags, and reports what is wrong with them.
func (b *bench) parse(args []string) (ok bool) {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	flags := flag.NewFlagSet("cluster", flag.ContinueOnError)
	flags.SetOutput(b.progress)
	only := flags.String("only", strings.Join(names, ","), "parts to measure")
	serve := flags.String("serve", "", "more flags of millrace serve, separated by spaces")
	flags.StringVar(&b.millrace, "millrace", "bin/millrace", "executable to measure")
	flags.StringVar(&b.data, "data", "", "folder for the brokers' temporary data")
	flags.IntVar(&b.rounds, "rounds", 3, "throughput: number of rounds, in which the brokers take turns")
	flags.DurationVar(&b.runTime, "run-time", 5*time.Second, "throughput, serial: duration of each run")
	flags.BoolVar(&b.withRabbitMQ, "rabbitmq", true, "throughput: also measure the RabbitMQ whose rabbitmq-server is on the PATH")
	flags.IntVar(&b.failovers, "failovers", 100, "failover: how often the leader is killed")
	flags.IntVar(&b.queued, "queued", 10_000_000, "failover: messages in the queue")
	flags.IntVar(&b.behind, "behind", 1_000_000, "catchup: messages of 1 KiB that the follower misses")
	flags.IntVar(&b.catchUpRate, "catchup-rate", 20_000, "catchup: messages per second of the paced load")
	flags.DurationVar(&b.loadTime, "load-time", 10*time.Minute, "elections: duration of the load")
	flags.DurationVar(&b.idleTime, "idle-time", time.Minute, "idle, idle-groups: duration of the measurement")
	flags.IntVar(&b.groupsRate, "groups-rate", 21_000, "groups: messages per second, of all publishers together")
	flags.IntVar(&b.groupsRounds, "groups-rounds", 3, "groups: number of rounds, in which the sizes take turns")
	flags.DurationVar(&b.groupsTime, "groups-time", 15*time.Second, "groups: duration of each load")
	if flags.Parse(args) != nil {
		return false
	}
	b.serveFlags = strings.Fields(*serve)
	var err error
	for name := range strings.SplitSeq(*only, ",") {
		if i := slices.Index(names, name); i >= 0 {
			b.parts = append(b.parts, parts[i])
		} else {
			err = errors.Join(err, fmt.Errorf("unknown part %q; the parts are %s", name, strings.Join(names, ", ")))
		}
	}
	if min(b.rounds, b.failovers, b.queued, b.behind, b.catchUpRate, b.groupsRate, b.groupsRounds) <= 0 ||
		min(b.runTime, b.loadTime, b.idleTime, b.groupsTime) <= 0 {
		err = errors.Join(err, errors.New("numbers and durations must be positive"))
	}
	if flags.NArg() > 0 {
		err = errors.Join(err, fmt.Errorf("unexpected argument %q", flags.Arg(0)))
	}
	if err != nil {
		fmt.Fprintln(b.progress, "cluster:", err)
	}
	return err == nil
}
