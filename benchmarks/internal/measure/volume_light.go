package measure

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/internal/slowdisk"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	// lightPause is the time between a confirm and the light publisher's next message.
	lightPause = 5 * time.Millisecond
	// lightSlice is the unit in which its confirms are kept or discarded.
	lightSlice = 500 * time.Millisecond
	// busyBytes in a slice show that the broker works in the background. The light publisher alone causes under a third of that.
	busyBytes = 3 << 20
	// quietSlices in a row show that the work has ended.
	quietSlices = 10
)

// neighbour is what shares the disk with the light publisher.
type neighbour struct {
	row        string
	onRabbitMQ bool
	flags      []string
	prepare    func(context.Context, *volumeRun, *volumeBroker) error // optional

	// run is a client's load. It returns when it has nothing more to do, or when its context ends.
	run func(context.Context, *volumeRun, *volumeBroker) error
	// Without run, the neighbour is the broker's own work, and only confirms count during which the disk was busy.
	// rewrites says that this work must leave a compacted file.
	rewrites bool
}

var neighbours = []neighbour{
	{row: "alone", onRabbitMQ: true, run: func(ctx context.Context, _ *volumeRun, _ *volumeBroker) error {
		<-ctx.Done()
		return nil
	}},
	{row: "bulk", onRabbitMQ: true, run: publishInBulk},
	{row: "scattered", prepare: fillQueues, run: func(ctx context.Context, r *volumeRun, b *volumeBroker) error {
		return readEach(ctx, r, b, nil)
	}},
	{row: "filtered", prepare: fillStreams, run: func(ctx context.Context, r *volumeRun, b *volumeBroker) error {
		return readEach(ctx, r, b, amqp.Table{"x-stream-offset": "first", "x-stream-filter": "eu", "x-stream-match-unfiltered": true})
	}},
	// With the default history, a further GiB would have to pass first.
	{row: "compaction", flags: []string{"--retain-bytes=64MiB"}, prepare: leaveAFifth, rewrites: true},
	{row: "regrouping", run: fillQueues},
	{row: "check", prepare: func(ctx context.Context, r *volumeRun, b *volumeBroker) error {
		if err := fillOneQueue(ctx, r, b); err != nil {
			return err
		}
		b.process.Stop(agedTimeout) // a start begins a pass
		return r.startMillrace(ctx, b)
	}},
	{row: "backup", prepare: fillOneQueue, run: backUpRepeatedly},
}

func fillQueues(ctx context.Context, r *volumeRun, b *volumeBroker) error {
	return interleaved{queues: volumeQueues, perQueue: r.perQueue}.fill(ctx, b.volumeNode)
}

func fillStreams(ctx context.Context, r *volumeRun, b *volumeBroker) error {
	return interleaved{volumeQueues, r.perQueue, true}.fill(ctx, b.volumeNode)
}

// fillOneQueue leaves nothing to regroup.
func fillOneQueue(ctx context.Context, r *volumeRun, b *volumeBroker) error {
	return interleaved{queues: 1, perQueue: volumeQueues * r.perQueue}.fill(ctx, b.volumeNode)
}

// leaveAFifth fills five queues with twice the usual backlog, and drains four.
func leaveAFifth(ctx context.Context, r *volumeRun, b *volumeBroker) error {
	l := interleaved{queues: 5, perQueue: 2 * volumeQueues * r.perQueue / 5}
	if err := l.fill(ctx, b.volumeNode); err != nil {
		return err
	}
	_, err := l.readCold(ctx, b.volumeNode, 1, l.queues)
	return err
}

func publishInBulk(ctx context.Context, r *volumeRun, b *volumeBroker) error {
	w := incompressible(64<<10, 2*r.runTime+time.Minute)
	w.Mode, w.Producers, w.Window = load.ModePublish, 8, 100
	_, err := runLoad(ctx, w, asGuest(b.amqp), nil)
	return err
}

// readEach reads one queue after the other, each from a cold cache.
func readEach(ctx context.Context, r *volumeRun, b *volumeBroker, arguments amqp.Table) error {
	for queue := range volumeQueues {
		read, err := interleaved{perQueue: r.perQueue}.openConsumer(ctx, b.volumeNode, queue, arguments)
		if err := cmp.Or(err, b.dropCache()); err != nil {
			return err
		}
		if _, err := read(); err != nil {
			return err
		}
	}
	return nil
}

func backUpRepeatedly(ctx context.Context, r *volumeRun, b *volumeBroker) error {
	for {
		cmd := r.command(ctx, r.brokers.millrace, "backup", "-", "--data", b.data())
		cmd.Stdout, cmd.Stderr = io.Discard, nil
		if err := cmp.Or(cmd.Run(), b.dropCache()); err != nil {
			return err
		}
	}
}

// publishBeside measures a light publisher beside a neighbour, on a new broker.
func (r *volumeRun) publishBeside(ctx context.Context, name string, n neighbour) error {
	if !r.wants(n.row) {
		return nil
	}
	err := r.withBroker(ctx, name, n.flags, func(b *volumeBroker) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		if n.prepare != nil {
			if err := n.prepare(ctx, r, b); err != nil {
				return err
			}
		}
		p, keys, err := openPublisher(ctx, b.volumeNode, "light")
		if err := cmp.Or(err, b.dropCache()); err != nil {
			return err
		}
		light := &lightPublisher{Publisher: p, keys: keys[0], node: b.volumeNode, random: rand.NewChaCha8([32]byte{1})}
		if n.run != nil {
			err = light.besideClient(ctx, r.runTime, func(ctx context.Context) error { return n.run(ctx, r, b) })
		} else {
			err = light.besideBroker(ctx, r.runTime, r.idle, n.rewrites)
		}
		if err == nil {
			r.record(n.row, b, light.kept.figure())
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", n.row, err)
	}
	return nil
}

// lightPublisher awaits each confirm.
type lightPublisher struct {
	*client.Publisher
	keys   amqp.Keys
	node   *volumeNode
	random *rand.ChaCha8
	kept   confirms
}

// confirms are the light publisher's waits during some time, with all that the disk did meanwhile.
type confirms struct {
	waits   []time.Duration
	elapsed time.Duration
	disk    slowdisk.Counts
}

func (c *confirms) add(more confirms) {
	c.waits, c.elapsed, c.disk = append(c.waits, more.waits...), c.elapsed+more.elapsed, c.disk.Plus(more.disk)
}

func (c *confirms) figure() volumeFigure {
	f := volumeFigure{Messages: len(c.waits), Elapsed: c.elapsed, Disk: c.disk}
	if f.Messages > 0 {
		f.P50, f.P99, f.Max = scorecard.Percentile(c.waits, 50), scorecard.Percentile(c.waits, 99), scorecard.Percentile(c.waits, 100)
	}
	return f
}

// slice publishes for lightSlice, or until a slower confirm has come.
func (p *lightPublisher) slice(ctx context.Context) (c confirms, err error) {
	body := make([]byte, volumeBodySize)
	f, err := p.node.count(func() (int, error) {
		for end := time.Now().Add(lightSlice); time.Now().Before(end); {
			_, _ = p.random.Read(body)
			sent := time.Now()
			_, err := p.Publish(ctx, client.Publishing{Keys: p.keys, Header: persistent, Body: body})
			if err := cmp.Or(err, p.Wait(ctx)); err != nil {
				return 0, err
			}
			c.waits = append(c.waits, time.Since(sent))
			if err := lab.Sleep(ctx, lightPause); err != nil {
				return 0, err
			}
		}
		return len(c.waits), nil
	})
	c.elapsed, c.disk = f.Elapsed, f.Disk
	return c, err
}

// besideClient keeps all confirms from the start of a load until its end, or for the given time. The light publisher is there first.
func (p *lightPublisher) besideClient(ctx context.Context, d time.Duration, run func(context.Context) error) error {
	if _, err := p.slice(ctx); err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	var failed error
	go func() {
		defer close(ended)
		failed = run(running)
	}()
	defer func() {
		stop()
		<-ended
	}()
	for p.kept.elapsed < d {
		c, err := p.slice(ctx)
		if err != nil {
			return err
		}
		p.kept.add(c)
		select {
		case <-ended:
			return failed
		default:
		}
	}
	return nil
}

// besideBroker keeps the confirms of the slices in which the disk was busy, until they cover d or the work has ended. It keeps none if
// the work has not been seen within the given patience.
func (p *lightPublisher) besideBroker(ctx context.Context, d, patience time.Duration, rewrites bool) error {
	compacted := func() int {
		files, _ := filepath.Glob(filepath.Join(p.node.data(), "log", "*.old"))
		return len(files)
	}
	for began, before, quiet := time.Now(), compacted(), 0; ; {
		c, err := p.slice(ctx)
		if err != nil {
			return err
		}
		if quiet++; c.disk.Bytes() >= busyBytes {
			p.kept.add(c)
			quiet = 0
		}
		seen := p.kept.disk.BytesRead >= busyBytes && (!rewrites || compacted() != before)
		if seen && (p.kept.elapsed >= d || quiet >= quietSlices) {
			return nil
		}
		if !seen && time.Since(began) > patience {
			p.kept = confirms{}
			return nil
		}
	}
}
