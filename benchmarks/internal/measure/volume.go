package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// The part volume runs brokers on the throttled disk of package slowdisk. benchmarks/README.md describes its loads.

const (
	volumeBodySize = 1024
	volumeQueues   = 100

	ours   = "millrace"
	theirs = "rabbitmq"
)

// volumeBench holds the flags of the part.
type volumeBench struct {
	rows, measured string // lists with commas
	perQueue       int
	idle, runTime  time.Duration
}

func newVolumeBench(flags *flag.FlagSet) *volumeBench {
	b := &volumeBench{}
	flags.StringVar(&b.rows, "volume-rows", strings.Join(volumeRowNames(), ","), "volume: rows to measure; -store drops the others")
	flags.StringVar(&b.measured, "volume-brokers", ours+","+theirs, "volume: brokers to measure; the other's figures are the stored ones. -store needs both")
	flags.IntVar(&b.perQueue, "volume-backlog", 4000, "volume: messages in each queue or stream")
	flags.DurationVar(&b.idle, "volume-idle", time.Minute, "volume: time without clients before a backlog is read")
	flags.DurationVar(&b.runTime, "volume-time", 10*time.Second, "volume: duration of each row that publishes")
	return b
}

func (b *volumeBench) validate() (err error) {
	for list, known := range map[string][]string{b.rows: volumeRowNames(), b.measured: {ours, theirs}} {
		for name := range strings.SplitSeq(list, ",") {
			if !slices.Contains(known, name) {
				err = errors.Join(err, fmt.Errorf("volume: %q is not one of %s", name, strings.Join(known, ", ")))
			}
		}
	}
	return err
}

// volumeRun is one run of the part.
type volumeRun struct {
	*volumeBench
	*trial
	figures volumeFigures
	memory  proc.MemoryGroup // of the brokers that are started now, or ""
}

func (b *volumeBench) measure(ctx context.Context, t *trial) error {
	if t.flags.store && (!strings.Contains(b.measured, ours) || !strings.Contains(b.measured, theirs)) {
		return errors.New("-store needs both brokers in -volume-brokers")
	}
	if err := t.checkRabbitMQToStore(); err != nil {
		return err
	}
	r := &volumeRun{volumeBench: b, trial: t}
	if strings.Contains(b.measured, theirs) && (!t.flags.withRabbitMQ || proc.RabbitMQ4Home() == "") {
		if b.measured == theirs {
			return errors.New("RabbitMQ 4 is not on the PATH, or -rabbitmq is false")
		}
		fmt.Fprintln(t.progress, "RabbitMQ 4 is not measured")
		b.measured = ours
	}
	if err := r.loadStored(manual(".")); err != nil {
		return err
	}
	var failed error
	for broker := range strings.SplitSeq(b.measured, ",") {
		for _, step := range r.steps(broker) {
			// The steps are independent, and a quiet machine is scarce. So the run goes on after a failure.
			if err := step(ctx); err != nil && ctx.Err() == nil {
				fmt.Fprintf(t.progress, "%s: %v\n", broker, err)
				failed = errors.Join(failed, err)
			}
		}
	}
	r.figures.tabulate(t.sheet)
	r.figures.judge(t.sheet)
	if t.flags.store && failed != nil && ctx.Err() == nil && len(r.figures.Rows) > 0 { // the caller stores only complete runs
		failed = errors.Join(failed, manual(".").store(t.part, t.sheet.result), manual(".").write())
	}
	return failed
}

// steps returns the measurements of a broker. Each starts its own processes, unless none of its rows is wanted.
func (r *volumeRun) steps(broker string) []func(context.Context) error {
	steps := []func(context.Context) error{
		func(ctx context.Context) error { return r.readBacklogs(ctx, broker, 1, singleBacklogs) },
		func(ctx context.Context) error { return r.drainBesidePublishers(ctx, broker) },
		func(ctx context.Context) error { return r.publishAll(ctx, broker) },
	}
	for _, n := range neighbours {
		if broker == ours || n.onRabbitMQ {
			steps = append(steps, func(ctx context.Context) error { return r.publishBeside(ctx, broker, n) })
		}
	}
	if broker == ours {
		steps = append(steps, func(ctx context.Context) error { return r.readBacklogs(ctx, broker, 3, clusterBacklogs) })
	}
	return steps
}

// wants reports whether any of the rows is to be measured.
func (r *volumeRun) wants(rows ...string) bool {
	return slices.ContainsFunc(strings.Split(r.rows, ","), func(row string) bool { return slices.Contains(rows, row) })
}

// loadStored takes the wanted rows of a broker that is not measured from the stored result, if that has the same sizes. A run with -store
// measures both brokers, so a stored result never mixes runs.
func (r *volumeRun) loadStored(m manual) error {
	r.figures = volumeFigures{PerQueue: r.perQueue, Idle: r.idle, RunTime: r.runTime}
	stored, err := m.load(r.part)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if old := stored.Volume; old != nil && old.PerQueue == r.perQueue && old.Idle == r.idle && old.RunTime == r.runTime {
		r.figures.Rows = slices.DeleteFunc(old.Rows, func(f volumeFigure) bool { return !r.wants(f.Row) || strings.Contains(r.measured, f.Broker) })
	}
	return err
}

// record keeps a figure, and prints it at once.
func (r *volumeRun) record(row string, b *volumeBroker, f volumeFigure) {
	f.Row, f.Broker, f.Version = row, b.name, b.version
	r.figures.Rows = append(r.figures.Rows, f)
	fmt.Fprintf(r.progress, "%s %-8s %-13s %s\n", time.Now().Format(time.TimeOnly), f.Broker, row, &f)
}
