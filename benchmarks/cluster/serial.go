package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// serial measures the share of the work that only one CPU at a time can do.
func (b *bench) serial(ctx context.Context) error {
	w := confirmed()
	w.Producers, w.Window, w.Duration, w.WarmUp = 100, 1, b.runTime, b.runTime/2
	var single, leading load.Result
	if err := errors.Join(
		b.withSingle(ctx, func(r *contender.Running) (err error) {
			single, err = runLoad(ctx, w, r.Address, r.Meter)
			return err
		}),
		b.withCluster(ctx, nil, func(c *cluster, leader *proc.Node) (err error) {
			meter := contender.NewMeter(leader.Process.PID())
			meter.Data = leader.Dir
			leading, err = runLoad(ctx, w, asGuest(leader.AMQP), meter)
			return err
		}),
	); err != nil {
		return err
	}
	if single.Broker.Serial == nil || leading.Broker.Serial == nil {
		return errors.New("the broker does not report its serial time")
	}
	b.Table("100 publishers that wait for each confirm: serial time as a share of the CPU time",
		"", "messages/s", "CPU µs per message", "append lock", "state lock", "confirming")
	var locks, confirming float64
	row := func(name string, r *load.Result) {
		percent := func(d time.Duration) float64 { return 100 * d.Seconds() / r.Broker.CPU.Seconds() }
		cell := func(d time.Duration) string { return fmt.Sprintf("%.1f %%", percent(d)) }
		s := r.Broker.Serial
		b.Row(name, fmt.Sprintf("%.0f", r.PublishRate()), fmt.Sprintf("%.1f", r.PerMessage(r.Broker.CPU)), cell(s.Append), cell(s.State), cell(s.Confirm))
		locks, confirming = max(locks, percent(s.Append+s.State)), max(confirming, percent(s.Confirm))
	}
	row("single node", &single)
	row("leader", &leading)
	b.Target(locks < 10, "both locks take up to %.1f %%; the target is 10 %%", locks)
	b.Target(confirming < 3, "confirming takes up to %.1f %%; the target is 3 %%", confirming)
	s, messages := leading.Broker.Serial, float64(leading.Published)
	steps, sends := float64(s.RaftSteps)/messages, float64(s.RaftSends)/messages
	b.Target(max(steps, sends) < 0.2, "%.2f raft steps and %.2f writes to followers per message; the target is 0.2 each", steps, sends)
	return nil
}
