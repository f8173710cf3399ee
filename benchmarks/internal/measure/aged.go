package measure

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

// The aged run passes many times a disk's size through a broker whose disk stays mostly live. benchmarks/README.md describes the load.

const (
	agedMemory   = 512 << 20
	fullAgedDisk = 10_000 // MB
	// leastAgedLive leaves the shortest stream several batches between its lagging reader and its retention limit.
	leastAgedLive = 200 // MB
)

// agedSize holds the flags of the aged run.
type agedSize struct {
	megabytes, livePercent, passes int
	rate                           int // in MB/s; 0 is no limit
}

func (s agedSize) disk() int64 { return int64(s.megabytes) * 1e6 }

// messages returns how many messages make up a percentage of the live data.
func (s agedSize) messages(percent int) uint64 {
	return uint64(s.disk() / 100 * int64(s.livePercent) / 100 * int64(percent) / agedBodySize)
}

// agedKind is the load of an aged run.
type agedKind int

const (
	onlyStreams agedKind = iota
	withQueues
	mixed
)

// agedBench measures brokers on a disk that stays mostly full.
type agedBench struct {
	size agedSize
}

func newAgedBench(flags *flag.FlagSet) *agedBench {
	b := &agedBench{}
	flags.IntVar(&b.size.megabytes, "aged-disk", fullAgedDisk, "aged, aged-mix, aged-streams: size of the disk in MB")
	flags.IntVar(&b.size.livePercent, "aged-live", 70, "aged, aged-mix, aged-streams: sum of all retention limits and backlogs, in percent of the disk")
	flags.IntVar(&b.size.passes, "aged-passes", 10, "aged, aged-mix, aged-streams: publish this many times the size of the disk")
	flags.IntVar(&b.size.rate, "aged-rate", 0, "aged, aged-mix, aged-streams: publish at most this many MB per second; 0 is full speed")
	return b
}

func (b *agedBench) validate() error {
	if b.size.megabytes*b.size.livePercent/100 < leastAgedLive {
		return fmt.Errorf("-aged-disk and -aged-live must give at least %d MB of live data", leastAgedLive)
	}
	return nil
}

// measure runs the whole load on Millrace.
func (b *agedBench) measure(ctx context.Context, t *trial) error {
	r, err := b.run(ctx, t, b.startMillrace, withQueues)
	if err != nil {
		return err
	}
	b.tabulate(t, r)
	t.sheet.Target(r.alarms == 0, "%d disk alarms; the target is none", r.alarms)
	if b.size.megabytes >= fullAgedDisk { // the quarters of a short run differ by chance
		second, last := r.quarter(2), r.quarter(4)
		t.sheet.Target(last.rate() >= 0.8*second.rate(), "the last quarter has %.2f times the rate of the second; the target is at least 0.8", last.rate()/second.rate())
		t.sheet.Target(last.p99() <= 1.2*second.p99(), "the last quarter has %.2f times the confirm p99 of the second; the target is at most 1.2", last.p99()/second.p99())
	}
	if !t.flags.store {
		return nil
	}
	return r.draw()
}

// measureStreams runs only the streams, on Millrace and then on RabbitMQ.
func (b *agedBench) measureStreams(ctx context.Context, t *trial) error {
	starts := []agedStart{b.startMillrace}
	if t.flags.withRabbitMQ && proc.RabbitMQ4Home() != "" {
		starts = append(starts, startAgedRabbitMQ)
	}
	var runs []*agedRun
	for _, start := range starts {
		r, err := b.run(ctx, t, start, onlyStreams)
		if err != nil {
			return err
		}
		runs = append(runs, r)
	}
	b.tabulate(t, runs...)
	t.sheet.Target(runs[0].alarms == 0, "%d disk alarms; the target is none", runs[0].alarms)
	return nil
}

// agedBroker is a broker with its own disk and control group.
type agedBroker struct {
	dir, amqp, streams, mqtt string
	prepare                  func(*exec.Cmd)

	// An agedStart sets these.
	name, binary string
	process      *proc.Process
}

// agedStart starts a broker that logs to its standard output or error. The caller calls stop, unless there is an error.
type agedStart func(context.Context, *trial, *agedBroker) (stop func(), err error)

func (b *agedBench) startMillrace(_ context.Context, t *trial, a *agedBroker) (stop func(), err error) {
	cmd := exec.Command(t.brokers.millrace, "serve", "--data", a.dir+"/data", "--listen", a.amqp, "--stream", a.streams, "--http=none", "--mqtt", a.mqtt)
	cmd.Args = append(cmd.Args, b.serveFlags(t)...)
	a.prepare(cmd)
	a.name, a.binary = "Millrace", t.brokers.millrace
	a.process, err = proc.Start(cmd)
	return a.process.Kill, err
}

func (b *agedBench) serveFlags(t *trial) (flags []string) {
	if b.size.megabytes < fullAgedDisk { // a smaller disk holds as many files
		flags = append(flags, fmt.Sprintf("--segment-size=%dMiB", 64*b.size.megabytes/fullAgedDisk))
	}
	return append(flags, strings.Fields(t.brokers.serve)...)
}

func startAgedRabbitMQ(ctx context.Context, _ *trial, a *agedBroker) (stop func(), err error) {
	r := &proc.RabbitMQ{
		Home: proc.RabbitMQ4Home(), Dir: a.dir, Prepare: a.prepare, Plugins: []string{"rabbitmq_stream"},
		Settings: fmt.Sprintf("stream.listeners.tcp.1 = %s\ntotal_memory_available_override_value = %d\nlog.console = true\n", a.streams, agedMemory),
	}
	if err := r.Start(ctx, 1); err != nil {
		r.Close()
		return nil, err
	}
	a.name, a.process = "RabbitMQ "+proc.RabbitMQVersion(r.Home), r.Nodes[0].Process
	return r.Close, nil
}

// diskAlarm matches the line that either broker logs when it blocks publishers. Polling could miss a short alarm.
var diskAlarm = regexp.MustCompile(`disk resource limit alarm set|alarm: publishers are blocked.*reason=.*low on (memory & )?disk`)

// run makes a disk, and runs the load on a broker there.
func (b *agedBench) run(ctx context.Context, t *trial, start agedStart, kind agedKind) (r *agedRun, err error) {
	dir, err := os.MkdirTemp(t.folder.Path, "")
	if err != nil {
		return nil, err
	}
	disk, err := smalldisk.Mount(dir, smalldisk.Ext4.Sized(b.size.disk()>>20))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	if err := disk.BypassCache(); err != nil {
		fmt.Fprintln(t.progress, "the machine's page cache may serve reads:", err)
	}
	log, err := os.Create(filepath.Join(dir, "broker.log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	r = &agedRun{agedSize: b.size, volume: disk, progress: t.progress, kind: kind}
	err = b.confine(ctx, t, r, start, log)
	text, readErr := os.ReadFile(log.Name())
	r.alarms = len(diskAlarm.FindAll(text, -1))
	if err != nil {
		return nil, fmt.Errorf("after %d MB and %d disk alarms: %w\nthe broker's log ends:\n%s", r.published/1e6, r.alarms, err, text[max(len(text)-2000, 0):])
	}
	return r, readErr
}

// confine runs the load on a broker that has agedMemory, page cache included. Only a run that is not stored may do without that limit.
func (b *agedBench) confine(ctx context.Context, t *trial, r *agedRun, start agedStart, log *os.File) error {
	group, err := proc.NewMemoryGroup(agedMemory)
	switch {
	case err == nil:
		defer group.Remove()
	case t.flags.store:
		return err
	default:
		fmt.Fprintln(t.progress, "running without a memory limit:", err)
	}
	a := &r.broker
	a.dir, a.prepare = r.volume.Folder, func(cmd *exec.Cmd) {
		workIn(t.folder)(cmd)
		cmd.Stdout, cmd.Stderr = log, log
		if group != "" {
			cmd.Args = slices.Concat(group.Wrapper(), cmd.Args)
			cmd.Path = cmd.Args[0]
		}
	}
	var ports proc.Ports
	defer ports.Release()
	if err := ports.Assign("127.0.0.1", &a.amqp, &a.streams, &a.mqtt); err != nil {
		return err
	}
	stop, err := start(ctx, t, a)
	if err != nil {
		return err
	}
	defer stop()
	if err := a.process.AwaitPort(ctx, a.streams); err != nil {
		return err
	}
	run := r.run
	if r.kind == mixed {
		run = r.runMix
	}
	err = run(ctx, contender.NewMeter(a.process.PID()))
	if err = cmp.Or(a.process.CheckRunning(), err); err != nil || r.past == nil {
		return err
	}
	return r.past.checkAll(ctx, t, b)
}
