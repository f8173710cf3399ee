package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// catchUpResult covers the time from the follower's start until it has caught up.
type catchUpResult struct {
	took            time.Duration
	copied, arrived uint64 // records that the follower has stored, and that the leader has committed meanwhile
}

// megabytesPerSecond counts 1 KiB for each record. Nearly all records are messages, and each also has headers.
func (r catchUpResult) megabytesPerSecond() float64 {
	return float64(r.copied<<10) / 1e6 / r.took.Seconds()
}

// catchUpBench measures a follower that returns after an absence.
type catchUpBench struct {
	behind int
	rate   int
}

func newCatchUpBench(flags *flag.FlagSet) *catchUpBench {
	b := &catchUpBench{}
	flags.IntVar(&b.behind, "behind", 1_000_000, "catchup: messages of 1 KiB that the follower misses")
	flags.IntVar(&b.rate, "catchup-rate", 20_000, "catchup: messages per second of the paced load")
	return b
}

func (b *catchUpBench) measure(ctx context.Context, t *trial) error {
	var results []catchUpResult
	// The history covers the follower's absence, so that it gets the log and not a copy of the folder.
	flags := []string{"--retain-bytes", fmt.Sprint(2*b.behind+1<<20, "KiB")}
	for _, rate := range []int{b.rate, 0} {
		if err := t.brokers.withCluster(ctx, flags, func(c *cluster, leader *proc.Node) error {
			result, err := b.measureAt(ctx, c, leader, rate)
			results = append(results, result)
			return err
		}); err != nil {
			return err
		}
	}
	t.sheet.Table(fmt.Sprintf("A follower returns after missing %d messages of 1 KiB", b.behind), "load", "messages/s meanwhile", "seconds", "MB/s")
	for i, name := range []string{"paced", "full"} {
		r := results[i]
		t.sheet.Row(name, fmt.Sprintf("%.0f", float64(r.arrived)/r.took.Seconds()), fmt.Sprintf("%.1f", r.took.Seconds()), fmt.Sprintf("%.0f", r.megabytesPerSecond()))
	}
	slower := min(results[0].megabytesPerSecond(), results[1].megabytesPerSecond())
	t.sheet.Target(slower >= 200, "%.0f MB/s under the load that slows it more; the target is 200", slower)
	return nil
}

// measureAt measures one return beside a load of rate messages per second, or a full load if rate is 0.
func (b *catchUpBench) measureAt(ctx context.Context, c *cluster, leader *proc.Node, rate int) (result catchUpResult, err error) {
	follower := c.leaderFirst(leader)[1]
	left, err := follower.Status(ctx)
	if err != nil {
		return result, err
	}
	follower.Kill()
	missed, beside := confirmed(), confirmed()
	missed.Messages = b.behind
	if _, err := runLoad(ctx, missed, asGuest(leader.AMQP), nil); err != nil {
		return result, err
	}
	beside.Duration, beside.Rate = 2*proc.ClusterTimeout, rate
	ctx, stop := context.WithCancelCause(ctx)
	loadEnded := make(chan struct{})
	go func() {
		defer close(loadEnded)
		_, err := runLoad(ctx, beside, asGuest(leader.AMQP), nil)
		stop(errors.Join(errors.New("the load has ended"), err))
	}()
	defer func() {
		stop(nil)
		<-loadEnded
	}()
	if err := lab.Sleep(ctx, 500*time.Millisecond); err != nil { // for the load to begin
		return result, err
	}
	return c.timeReturn(ctx, leader, follower, left.Committed)
}

// timeReturn starts a follower that has the log up to record had, and waits until it has caught up.
func (c *cluster) timeReturn(ctx context.Context, leader, follower *proc.Node, had uint64) (result catchUpResult, err error) {
	before, err := leader.Status(ctx)
	if err != nil {
		return result, err
	}
	began := time.Now()
	if err := follower.Start(); err != nil {
		return result, err
	}
	err = c.nodes.Await(ctx, func() error {
		view, err := leader.Status(ctx)
		if err != nil {
			return err
		}
		if err := follower.CheckVoter(view.Members); err != nil {
			return err
		}
		own, err := follower.Status(ctx)
		if err != nil {
			return err
		}
		if own.Committed < before.Committed {
			return fmt.Errorf("the follower has record %d of %d", own.Committed, view.Committed)
		}
		result = catchUpResult{took: time.Since(began), copied: own.Committed - had, arrived: view.Committed - before.Committed}
		return nil
	})
	return result, err
}
