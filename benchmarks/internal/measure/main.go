package measure

import (
	"context"
	"debug/buildinfo"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/server/client"
)

var parts = []struct {
	name    string
	measure func(*bench, context.Context) error
}{
	{"limit", (*bench).limit},
	{"compare", plan{rounds: 3, scale: 0.25, rabbitMQ: true, lavinMQ: true}.measure},
	{"apps", plan{rounds: 3, scale: 0.5, rabbitMQ: true, lavinMQ: true}.measure},
	{"ordinary", plan{rounds: 3, scale: 0.6, rabbitMQ: true, lavinMQ: true}.measure},
	{"streams", plan{rounds: 3, scale: 0.5, rabbitMQ: true}.measure},
	{"amqp1", plan{rounds: 3, scale: 1, rabbitMQ: true}.measure},
	{"amqp010", plan{rounds: 5, scale: 0.6}.measure},
	{"scaling", plan{rounds: 1, scale: 1}.measure},
	{"neighbours", plan{rounds: 2, scale: 0.5}.measure},
	{"connections", measureConnections},
	{"bare", (*bench).bare},
	{"restarts", fromTests("ScaleOf(ABacklog|IdleQueues|Connections)", "peak memory", "startup after kill -9", "after a clean stop", "the same, cold cache")},
	{"long", fromTests("ScaleOfALongRunInLittleMemory", "result")},
	{"interleaved", fromTests("ScaleOfInterleavedBacklogs", "messages/s", "CPU µs", "KiB read")},
	{"cold", fromTests("ScaleOfAColdDrain", "result")},
	{"history", fromTests("ScaleOf(AStream|AReplay|Restores)", "result")},
	{"triage", fromTests("ScaleOfTriage", "seconds", "another client's confirms in ms, p99", "slowest")},
	{"mqtt", fromTests("ScaleOfMQTT.*", "Millrace", "Mosquitto")},
	{"stomp", (*bench).stomp},
	{"shovels", fromTests("ShovelsAreCompared", "Millrace, messages/s", "RabbitMQ, messages/s", "ratio", "Millrace, CPU µs/message", "RabbitMQ, CPU µs/message")},
	{"cpu", (*bench).cpu},
	{"memory", (*bench).memory},
	{"due", (*bench).due},
	{"selector", (*bench).selector},
	{"transactions", (*bench).transactions},
	{"throughput", (*bench).throughput},
	{"serial", (*bench).serial},
	{"failover", (*bench).failover},
	{"rolling", (*bench).rolling},
	{"catchup", (*bench).catchUp},
	{"elections", (*bench).elections},
	{"idle", (*bench).idle},
	{"idle-groups", (*bench).idleGroups},
	{"groups", (*bench).groups},
	{"shards", (*bench).shards},
	{"backup", (*bench).backup},
	{"aged", (*bench).aged},
	{"aged-streams", (*bench).agedStreams},
	{"scans", measureScans},
	{"lookups", measureLookups},
	{"micro", (*bench).micro},
	{"console", fromBrowser("figures.mjs", "result")},
}

// bench holds the flags, and the state of the current part.
type bench struct {
	launcher
	sheet

	commit, match, testFlags, to, before                       string
	store, render, withRabbitMQ                                bool
	scale                                                      float64
	rounds, messages, backlog, open, failovers, queued, behind int
	rate, catchUpRate, groupsRate, shardsRate, groupsRounds    int
	runTime, watch, pacedTime, loadTime, idleTime, groupsTime  time.Duration
	age                                                        agedSize

	given    map[string]bool // the flags on the command line
	origin   origin
	progress io.Writer

	part   string
	folder *scratch.Folder // removed after the part
}

// Main runs the program, and exits. The command line overrides the default arguments.
func Main(defaults ...string) {
	if d, err := time.ParseDuration(os.Getenv(spinVariable)); err == nil {
		spin(d)
		return
	}
	lab.Main(func(ctx context.Context, args []string, out, errOut io.Writer) int {
		return run(ctx, append(defaults, args...), out, errOut)
	})
}

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	b := &bench{sheet: sheet{Card: scorecard.Card{Out: out}}, progress: errOut, given: map[string]bool{}}
	var all []lab.Part
	for _, p := range parts {
		all = append(all, lab.Part{Name: p.name, Measure: func(ctx context.Context) error { return b.measure(ctx, p.name, p.measure) }})
	}
	flags := b.flags()
	chosen, ok := lab.Parse(flags, args, all, func() error { return b.checkFlags(flags) })
	if !ok {
		return lab.ExitFailed
	}
	if b.render {
		chosen = []lab.Part{{Name: "render", Measure: func(context.Context) error { return manual(".").write() }}}
	}
	return lab.Run(ctx, "figures", chosen, &b.Card, errOut)
}

func (b *bench) flags() *flag.FlagSet {
	flags := flag.NewFlagSet("figures", flag.ContinueOnError)
	flags.SetOutput(b.progress)
	flags.StringVar(&b.millrace, "millrace", "bin/millrace", "executable to measure")
	flags.StringVar(&b.commit, "commit", "", "commit that the executable was built from; -store needs it")
	flags.StringVar(&b.before, "before", "", "scans: executable of commit 2372097e, with which log cat is compared")
	flags.BoolVar(&b.store, "store", false, "store the results in docs/results, and render the pages")
	flags.BoolVar(&b.render, "render", false, "measure nothing, and render the pages from the stored results")
	flags.StringVar(&b.data, "data", os.TempDir(), "folder for the brokers' temporary data")
	flags.StringVar(&b.match, "match", "", "suites: only these workloads, such as W3,W9; cpu, memory, due, micro: only the rows that contain this text")
	flags.Float64Var(&b.scale, "scale", 1, "suites, limit, scans, lookups: multiply the usual size; below 1, the scale tests run at their smallest")
	flags.IntVar(&b.rounds, "rounds", 3, "suites, stomp, cpu, transactions, throughput, backup, scans: number of rounds; some suites have their own default")
	flags.DurationVar(&b.runTime, "run-time", 5*time.Second, "throughput, serial: duration of each run; connections: of each step, 2s by default; suites: its limit, 3s by default")
	flags.BoolVar(&b.withRabbitMQ, "rabbitmq", true, "suites, connections, stomp, throughput, rolling, aged-streams: also measure the RabbitMQ whose rabbitmq-server is on the PATH")
	flags.StringVar(&b.serve, "serve", "", "clusters, aged: more flags of millrace serve, separated by spaces")
	flags.StringVar(&b.testFlags, "test-flags", "", "scale tests, shovels: more flags of the tests in internal/e2e")
	flags.IntVar(&b.messages, "messages", 500_000, "cpu, transactions, backup: messages in each run")
	flags.IntVar(&b.backlog, "backlog", 10_000_000, "memory, due, selector: messages in the queue")
	flags.IntVar(&b.open, "open", 100_000, "transactions: how many are left open")
	flags.DurationVar(&b.watch, "watch", 10*time.Second, "due, selector: how long delays are measured")
	flags.IntVar(&b.failovers, "failovers", 100, "failover: how often the leader is killed")
	flags.IntVar(&b.queued, "queued", 10_000_000, "failover: messages in the queue")
	flags.IntVar(&b.behind, "behind", 1_000_000, "catchup: messages of 1 KiB that the follower misses")
	flags.IntVar(&b.catchUpRate, "catchup-rate", 20_000, "catchup: messages per second of the paced load")
	flags.DurationVar(&b.loadTime, "load-time", 10*time.Minute, "elections: duration of the load")
	flags.DurationVar(&b.idleTime, "idle-time", time.Minute, "idle, idle-groups: duration of the measurement")
	flags.IntVar(&b.groupsRate, "groups-rate", 21_000, "groups: messages per second, of all publishers together")
	flags.IntVar(&b.shardsRate, "shards-rate", 36_000, "shards: messages per second, of all publishers together")
	flags.IntVar(&b.groupsRounds, "groups-rounds", 3, "groups, shards: number of rounds, in which the sizes take turns")
	flags.DurationVar(&b.groupsTime, "groups-time", 15*time.Second, "groups, shards: duration of each load")
	flags.StringVar(&b.to, "to", "", "back up below this s3://bucket/prefix or folder, instead of a temporary folder")
	flags.IntVar(&b.rate, "rate", 200, "backup: messages per second; at a low rate, no chunk fills before it is due")
	flags.DurationVar(&b.pacedTime, "paced-time", 12*time.Second, "backup: duration of the paced load")
	flags.IntVar(&b.age.megabytes, "aged-disk", fullAgedDisk, "aged, aged-streams: size of the disk in MB")
	flags.IntVar(&b.age.livePercent, "aged-live", 70, "aged, aged-streams: sum of all retention limits and backlogs, in percent of the disk")
	flags.IntVar(&b.age.passes, "aged-passes", 10, "aged, aged-streams: publish this many times the size of the disk")
	flags.IntVar(&b.age.rate, "aged-rate", 0, "aged, aged-streams: publish at most this many MB per second; 0 is full speed")
	return flags
}

// checkFlags also finds the executable to measure, and the origin of its results.
func (b *bench) checkFlags(flags *flag.FlagSet) (err error) {
	switch {
	case b.render:
		return nil
	case b.backlog < leastBacklog:
		return fmt.Errorf("-backlog must be at least %d", leastBacklog)
	case b.age.megabytes*b.age.livePercent/100 < leastAgedLive:
		return fmt.Errorf("-aged-disk and -aged-live must give at least %d MB of live data", leastAgedLive)
	case b.store && (b.match != "" || b.commit == ""):
		return errors.New("-store needs -commit, and whole parts without -match")
	}
	if b.millrace, err = filepath.Abs(b.millrace); err != nil {
		return err
	}
	info, err := buildinfo.ReadFile(b.millrace)
	if err != nil {
		return fmt.Errorf("-millrace must be the path of an executable: %w", err)
	}
	b.origin = origin{Commit: b.commit, Date: time.Now().UTC().Format(time.DateOnly), Machine: lab.Machine(), Build: info.GoVersion + " without PGO"}
	for _, s := range info.Settings {
		if s.Key == "-pgo" {
			b.origin.Build, s.Value = info.GoVersion+" with PGO", filepath.Base(s.Value)
		}
		b.origin.BuildFlags = append(b.origin.BuildFlags, s.Key+"="+s.Value)
	}
	flags.Visit(func(f *flag.Flag) {
		if b.given[f.Name] = true; !slices.Contains([]string{"millrace", "before", "commit", "store", "data", "only"}, f.Name) {
			b.origin.Flags = append(b.origin.Flags, "-"+f.Name+"="+f.Value.String())
		}
	})
	b.contender, err = contender.Parse("millrace="+b.millrace, client.TLS{})
	return err
}

// measure runs one part. It stores the result at once, so that an interrupt loses only the current part.
func (b *bench) measure(ctx context.Context, name string, part func(*bench, context.Context) error) (err error) {
	scratch.Clear(b.data)
	b.part, b.result = name, result{origin: b.origin}
	if b.folder, err = scratch.Make(b.data, scratch.Bench); err != nil {
		return err
	}
	if err := errors.Join(part(b, ctx), ctx.Err(), b.folder.Remove()); err != nil || !b.store {
		return err
	}
	return errors.Join(manual(".").store(name, b.result), manual(".").write())
}
