package main

import (
	"context"
	"flag"
	"io"
	"os"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/benchmarks/scratch"
)

// bench holds the flags, and the report's state.
type bench struct {
	millrace, data string
	serveFlags     []string

	rounds, failovers, queued, behind, catchUpRate int
	runTime, loadTime, idleTime                    time.Duration
	withRabbitMQ                                   bool

	groupsRate, shardsRate, groupsRounds int
	groupsTime                           time.Duration

	scorecard.Card
	progress io.Writer
}

func main() {
	if d, err := time.ParseDuration(os.Getenv(spinVariable)); err == nil {
		spin(d)
		return
	}
	lab.Main(run)
}

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	b := &bench{Card: scorecard.Card{Out: out}, progress: errOut}
	flags := flag.NewFlagSet("cluster", flag.ContinueOnError)
	flags.SetOutput(b.progress)
	serve := flags.String("serve", "", "more flags of millrace serve, separated by spaces")
	flags.StringVar(&b.millrace, "millrace", "bin/millrace", "executable to measure")
	flags.StringVar(&b.data, "data", "", "folder for the brokers' temporary data")
	flags.IntVar(&b.rounds, "rounds", 3, "throughput: number of rounds, in which the brokers take turns")
	flags.DurationVar(&b.runTime, "run-time", 5*time.Second, "throughput, serial: duration of each run")
	flags.BoolVar(&b.withRabbitMQ, "rabbitmq", true, "throughput, rolling: also measure the RabbitMQ whose rabbitmq-server is on the PATH")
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
	parts, ok := lab.Parse(flags, args, []lab.Part{
		{Name: "throughput", Measure: b.throughput},
		{Name: "serial", Measure: b.serial},
		{Name: "failover", Measure: b.failover},
		{Name: "rolling", Measure: b.rolling},
		{Name: "catchup", Measure: b.catchUp},
		{Name: "elections", Measure: b.elections},
		{Name: "idle", Measure: b.idle},
		{Name: "idle-groups", Measure: b.idleGroups},
		{Name: "groups", Measure: b.groups},
		{Name: "shards", Measure: b.shards},
	})
	if !ok {
		return lab.ExitFailed
	}
	b.serveFlags = strings.Fields(*serve)
	scratch.Clear(b.data)
	return lab.Run(ctx, "cluster", parts, &b.Card, errOut, errOut)
}
