package measure

import (
	"cmp"
	"context"
	"errors"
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

// aged runs the whole load on Millrace.
func (b *bench) aged(ctx context.Context) error {
	r, err := b.runAged(ctx, b.startAgedMillrace, true)
	if err != nil {
		return err
	}
	b.tabulateAged(r)
	b.Target(r.alarms == 0, "%d disk alarms; the target is none", r.alarms)
	if b.age.megabytes >= fullAgedDisk { // the quarters of a short run differ by chance
		second, last := r.quarter(2), r.quarter(4)
		b.Target(last.rate() >= 0.8*second.rate(), "the last quarter has %.2f times the rate of the second; the target is at least 0.8", last.rate()/second.rate())
		b.Target(last.p99() <= 1.2*second.p99(), "the last quarter has %.2f times the confirm p99 of the second; the target is at most 1.2", last.p99()/second.p99())
	}
	if !b.store {
		return nil
	}
	return r.draw()
}

// agedStreams runs only the streams, on Millrace and then on RabbitMQ.
func (b *bench) agedStreams(ctx context.Context) error {
	starts := []agedStart{b.startAgedMillrace}
	if b.withRabbitMQ && proc.RabbitMQ4Home() != "" {
		starts = append(starts, b.startAgedRabbitMQ)
	}
	var runs []*agedRun
	for _, start := range starts {
		r, err := b.runAged(ctx, start, false)
		if err != nil {
			return err
		}
		runs = append(runs, r)
	}
	b.tabulateAged(runs...)
	b.Target(runs[0].alarms == 0, "%d disk alarms; the target is none", runs[0].alarms)
	return nil
}

// agedBroker is a broker with its own disk and control group.
type agedBroker struct {
	dir, amqp, streams string
	prepare            func(*exec.Cmd)

	// An agedStart sets these.
	name, binary string
	process      *proc.Process
}

// agedStart starts a broker that logs to its standard output or error. The caller calls stop, unless there is an error.
type agedStart func(context.Context, *agedBroker) (stop func(), err error)

func (b *bench) startAgedMillrace(_ context.Context, a *agedBroker) (stop func(), err error) {
	cmd := exec.Command(b.millrace, "serve", "--data", a.dir+"/data", "--listen", a.amqp, "--stream", a.streams, "--http=none", "--mqtt=none")
	cmd.Args = append(cmd.Args, b.agedFlags()...)
	a.prepare(cmd)
	a.name, a.binary = "Millrace", b.millrace
	a.process, err = proc.Start(cmd)
	return a.process.Kill, err
}

func (b *bench) agedFlags() (flags []string) {
	if b.age.megabytes < fullAgedDisk { // a smaller disk holds as many files
		flags = append(flags, fmt.Sprintf("--segment-size=%dMiB", 64*b.age.megabytes/fullAgedDisk))
	}
	return append(flags, strings.Fields(b.serve)...)
}

func (b *bench) startAgedRabbitMQ(ctx context.Context, a *agedBroker) (stop func(), err error) {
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

// runAged makes a disk, and runs the load on a broker there.
func (b *bench) runAged(ctx context.Context, start agedStart, withQueues bool) (r *agedRun, err error) {
	dir, err := os.MkdirTemp(b.folder.Path, "")
	if err != nil {
		return nil, err
	}
	disk, err := smalldisk.Mount(dir, smalldisk.Ext4.Sized(b.age.disk()>>20))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	if err := disk.BypassCache(); err != nil {
		fmt.Fprintln(b.progress, "the machine's page cache may serve reads:", err)
	}
	log, err := os.Create(filepath.Join(dir, "broker.log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	r = &agedRun{agedSize: b.age, volume: disk, progress: b.progress, withQueues: withQueues}
	err = b.confine(ctx, r, start, log)
	text, readErr := os.ReadFile(log.Name())
	r.alarms = len(diskAlarm.FindAll(text, -1))
	if err != nil {
		return nil, fmt.Errorf("after %d MB and %d disk alarms: %w\nthe broker's log ends:\n%s", r.published/1e6, r.alarms, err, text[max(len(text)-2000, 0):])
	}
	return r, readErr
}

// confine runs the load on a broker that has agedMemory, page cache included. Only a run that is not stored may do without that limit.
func (b *bench) confine(ctx context.Context, r *agedRun, start agedStart, log *os.File) error {
	group, err := proc.NewMemoryGroup(agedMemory)
	switch {
	case err == nil:
		defer group.Remove()
	case b.store:
		return err
	default:
		fmt.Fprintln(b.progress, "running without a memory limit:", err)
	}
	a := &r.broker
	a.dir, a.prepare = r.volume.Folder, func(cmd *exec.Cmd) {
		workIn(b.folder)(cmd)
		cmd.Stdout, cmd.Stderr = log, log
		if group != "" {
			cmd.Args = slices.Concat(group.Wrapper(), cmd.Args)
			cmd.Path = cmd.Args[0]
		}
	}
	var ports proc.Ports
	defer ports.Release()
	if err := ports.Assign("127.0.0.1", &a.amqp, &a.streams); err != nil {
		return err
	}
	stop, err := start(ctx, a)
	if err != nil {
		return err
	}
	defer stop()
	if err := a.process.AwaitPort(ctx, a.streams); err != nil {
		return err
	}
	err = r.run(ctx, contender.NewMeter(a.process.PID()))
	if err = cmp.Or(a.process.CheckRunning(), err); err != nil || r.past == nil {
		return err
	}
	return r.past.checkAll(ctx, b)
}
