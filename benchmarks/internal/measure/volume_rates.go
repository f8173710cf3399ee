package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

// samples is the number of queues that are read one by one for a row. The row shows the one with the median rate.
const samples = 3

// backlogRows names the rows that one backlog serves. Any may be empty.
type backlogRows struct {
	streams                bool
	fill, fresh, idle, all string
}

// Streams come first, because RabbitMQ fills them sooner and replays them at once.
var (
	singleBacklogs  = []backlogRows{{true, "fill-streams", "replay-fresh", "replay", ""}, {false, "fill", "drain-fresh", "drain", "drain-all"}}
	clusterBacklogs = []backlogRows{{streams: true, idle: "replay-leader"}, {idle: "drain-leader"}}
)

// backlogRun is a broker with one backlog.
type backlogRun struct {
	interleaved
	rows      backlogRows
	broker    *volumeBroker
	idleSince time.Time
}

// readBacklogs gives each backlog its own broker. One is filled while the other is idle, which saves a minute.
func (r *volumeRun) readBacklogs(ctx context.Context, name string, nodes int, backlogs []backlogRows) (err error) {
	var runs []*backlogRun
	for _, rows := range backlogs {
		if !r.wants(rows.fill, rows.fresh, rows.idle, rows.all) {
			continue
		}
		// The samples are extra queues, so that 100 are left for the last row.
		b := &backlogRun{interleaved: interleaved{volumeQueues + 2*samples, r.perQueue, rows.streams}, rows: rows}
		if b.broker, err = r.start(ctx, name, nodes); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.broker.close()) }()
		f, err := b.broker.count(func() (int, error) { return b.queues * b.perQueue, b.fill(ctx, b.broker.volumeNode) })
		if err != nil {
			return fmt.Errorf("fill the backlog for %s: %w", rows.idle, err)
		}
		if r.wants(rows.fill) {
			r.record(rows.fill, b.broker, f)
		}
		if err := r.readSamples(ctx, b, rows.fresh, 0); err != nil {
			return err
		}
		b.idleSince, runs = time.Now(), append(runs, b)
	}
	for _, b := range runs {
		if r.wants(b.rows.idle, b.rows.all) {
			err = errors.Join(err, r.readAfterIdling(ctx, b))
		}
		b.broker.stop()
	}
	return err
}

func (r *volumeRun) readAfterIdling(ctx context.Context, b *backlogRun) error {
	if err := lab.Sleep(ctx, r.idle-time.Since(b.idleSince)); err != nil {
		return err
	}
	if b.broker.cluster != nil {
		if err := b.broker.replaceLeader(ctx); err != nil {
			return err
		}
	}
	if err := r.readSamples(ctx, b, b.rows.idle, samples); err != nil || !r.wants(b.rows.all) {
		return err
	}
	f, err := b.readCold(ctx, b.broker.volumeNode, 2*samples, b.queues)
	if err != nil {
		return fmt.Errorf("%s: %w", b.rows.all, err)
	}
	r.record(b.rows.all, b.broker, f)
	return nil
}

// readSamples measures a row, if it is wanted, on the queues from first on.
func (r *volumeRun) readSamples(ctx context.Context, b *backlogRun, row string, first int) error {
	if !r.wants(row) {
		return nil
	}
	var figures []volumeFigure
	for queue := first; queue < first+samples; queue++ {
		f, err := b.readCold(ctx, b.broker.volumeNode, queue, queue+1)
		if err != nil {
			return fmt.Errorf("%s: %w", row, err)
		}
		figures = append(figures, f)
	}
	slices.SortFunc(figures, func(a, b volumeFigure) int { return cmp.Compare(a.Elapsed, b.Elapsed) })
	r.record(row, b.broker, figures[samples/2])
	return nil
}

// readCold drops the page cache, and then reads the queues from first to before end, all at once.
func (l interleaved) readCold(ctx context.Context, n *volumeNode, first, end int) (volumeFigure, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	readers, errs := make([]reader, end-first), make([]error, end-first)
	for i := range readers {
		readers[i], errs[i] = l.openReader(ctx, n, first+i)
	}
	if err := cmp.Or(cmp.Or(errs...), n.dropCache()); err != nil {
		return volumeFigure{}, err
	}
	return n.count(func() (int, error) {
		var running sync.WaitGroup
		for i, read := range readers {
			running.Go(func() { _, errs[i] = read() })
		}
		running.Wait()
		return len(readers) * l.perQueue, cmp.Or(errs...)
	})
}

// incompressible returns W3 with random bodies of a size, for a time.
func incompressible(size int, d time.Duration) load.Workload {
	w, random := w3(0), rand.NewChaCha8([32]byte{})
	w.Duration, w.Size = d, load.Bytes(size)
	for range distinctBytes / 4 / size {
		body := make([]byte, size)
		_, _ = random.Read(body)
		w.Bodies = append(w.Bodies, body)
	}
	return w
}

// publishAll measures the rows that publish. The one that leaves a backlog comes last.
func (r *volumeRun) publishAll(ctx context.Context, name string) error {
	if !r.wants("paced", "flow", "publish") {
		return nil
	}
	return r.withBroker(ctx, name, nil, func(b *volumeBroker) error {
		for _, row := range []string{"paced", "flow", "publish"} {
			w := incompressible(volumeBodySize, r.runTime)
			switch {
			case !r.wants(row):
				continue
			case row == "paced":
				w.Rate = 5000
			case row == "publish":
				w.Mode = load.ModePublish
			}
			var result load.Result
			f, err := b.count(func() (_ int, err error) {
				result, err = runLoad(ctx, w, asGuest(b.amqp), nil)
				return int(result.Published), err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", row, err)
			}
			f.Elapsed = result.Elapsed // without the declarations
			r.record(row, b, f)
		}
		return nil
	})
}
