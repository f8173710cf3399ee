package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// confirmed returns W3 on a quorum queue, without a size: persistent messages of 1 KiB, confirmed, consumed and acknowledged.
func confirmed() load.Workload {
	w := w3(0)
	w.Arguments = amqp.Table{"x-queue-type": "quorum"}
	return w
}

// sample is one broker's turn in one round.
type sample struct {
	full, lone load.Result
	cpu        []time.Duration // of each process under the full load, the leader's first
}

// setup is a row of the table.
type setup struct {
	name    string
	measure func() (sample, error)
	samples []sample
}

// median returns the sample with the median rate.
func (s *setup) median() *sample {
	slices.SortFunc(s.samples, func(a, b sample) int { return cmp.Compare(a.full.DeliverRate(), b.full.DeliverRate()) })
	return &s.samples[(len(s.samples)-1)/2]
}

func (s *setup) rate() float64 { return s.median().full.DeliverRate() }

func measureThroughput(ctx context.Context, t *trial) (err error) {
	single := &setup{name: "Millrace, single node", measure: func() (sample, error) { return sampleSingle(ctx, t) }}
	leader := &setup{name: "Millrace, clients at the leader", measure: func() (sample, error) { return sampleCluster(ctx, t, 0) }}
	relay := &setup{name: "Millrace, clients at follower 1", measure: func() (sample, error) { return sampleCluster(ctx, t, 1) }}
	setups := []*setup{single, leader, relay}
	var rabbit *setup
	if t.flags.withRabbitMQ {
		r, startErr := startRabbitMQ(ctx, t.brokers.data, 3, proc.RabbitMQ{})
		switch {
		case errors.Is(startErr, exec.ErrNotFound):
			fmt.Fprintln(t.progress, "RabbitMQ is skipped:", startErr)
		case startErr != nil:
			return startErr
		default:
			defer func() { err = errors.Join(err, r.stop()) }()
			// A quorum queue's leader is the node at which it was declared.
			rabbit = &setup{name: r.version + ", clients at the leader", measure: func() (sample, error) { return takeSample(ctx, t, asGuest(r.Nodes[0].AMQP), newMeters(r.processes())) }}
			setups = append(setups, rabbit)
		}
	}
	for round := range t.flags.rounds {
		for _, s := range setups {
			got, err := s.measure()
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			fmt.Fprintf(t.progress, "round %d: %s: %.0f messages/s; %v\n", round+1, s.name, got.full.DeliverRate(), got.full.Machine)
			s.samples = append(s.samples, got)
		}
	}
	reportThroughput(t, setups[1:]) // the single node only sets a target; the manual has its figures from the part compare
	fmt.Fprintf(t.sheet.Out, "\nThrough a follower: %.0f %% of the rate at the leader\n", 100*relay.rate()/leader.rate())
	t.sheet.Target(leader.rate() >= single.rate()/4, "%.0f %% of a single node's rate; the target is 25 %%", 100*leader.rate()/single.rate())
	if rabbit != nil {
		t.sheet.Target(leader.rate() >= 15*rabbit.rate(), "%.1f times RabbitMQ's rate; the target is 15", leader.rate()/rabbit.rate())
	}
	return nil
}

func reportThroughput(t *trial, setups []*setup) {
	t.sheet.Table(fmt.Sprintf("Confirmed and consumed messages of 1 KiB: the median of %d runs of %v", t.flags.rounds, t.flags.runTime),
		"", "messages/s", "slowest to fastest run", "CPU µs per message: leader + followers", "lone confirm in ms, p50 / p99")
	for _, s := range setups {
		middle := s.median()
		var cpu []string
		for _, used := range middle.cpu {
			cpu = append(cpu, fmt.Sprintf("%.1f", middle.full.PerMessage(used)))
		}
		var p50, p99 []float64
		for _, one := range s.samples {
			p50, p99 = append(p50, one.lone.Confirm.P50.Seconds()*1000), append(p99, one.lone.Confirm.P99.Seconds()*1000)
		}
		t.sheet.Row(s.name, fmt.Sprintf("%.0f", s.rate()),
			fmt.Sprintf("%.0f to %.0f", s.samples[0].full.DeliverRate(), s.samples[len(s.samples)-1].full.DeliverRate()),
			strings.Join(cpu, " + "), fmt.Sprintf("%.2f / %.2f", scorecard.Percentile(p50, 50), scorecard.Percentile(p99, 50)))
	}
}

func sampleSingle(ctx context.Context, t *trial) (s sample, err error) {
	err = t.brokers.withBroker(ctx, "", func(r *contender.Running) (err error) {
		s, err = takeSample(ctx, t, r.Address, &meters{each: []*contender.Meter{r.Meter}, cpu: make([]time.Duration, 1)})
		return err
	})
	return s, err
}

// sampleCluster measures a new cluster. The clients connect to the leader if entry is 0, and to a follower if it is 1.
func sampleCluster(ctx context.Context, t *trial, entry int) (s sample, err error) {
	err = t.brokers.withCluster(ctx, nil, func(c *cluster, leader *proc.Node) (err error) {
		nodes := c.leaderFirst(leader)
		s, err = takeSample(ctx, t, asGuest(nodes[entry].AMQP), newMeters(nodes.Processes()))
		return err
	})
	return s, err
}

// takeSample measures a publisher that waits for each confirm, and then one with a full window.
func takeSample(ctx context.Context, t *trial, address client.Address, m *meters) (s sample, err error) {
	lone, full := confirmed(), confirmed()
	lone.Duration, lone.Window, lone.Latency = t.flags.runTime/5, 1, true
	full.Duration, full.WarmUp = t.flags.runTime, t.flags.runTime/5
	if s.lone, err = runLoad(ctx, lone, address, nil); err != nil {
		return s, err
	}
	if s.lone.Confirm == nil {
		return s, errors.New("no message was confirmed; -run-time is too short")
	}
	s.full, err = runLoad(ctx, full, address, m)
	s.cpu = m.cpu
	if err == nil && s.full.Delivered == 0 { // one stall can cover a short run, and a rate of 0 would spoil the ratios
		err = errors.New("no message was delivered after the warm-up; -run-time is too short")
	}
	return s, err
}

const usefulCPUs = "useful CPUs, **calculated**"

// measureSerial measures the share of the work that only one CPU at a time can do.
func measureSerial(ctx context.Context, t *trial) error {
	w := confirmed()
	w.Producers, w.Window, w.Duration, w.WarmUp = 100, 1, t.flags.runTime, t.flags.runTime/2
	var single, leading load.Result
	if err := errors.Join(
		t.brokers.withBroker(ctx, "", func(r *contender.Running) (err error) {
			single, err = runLoad(ctx, w, r.Address, r.Meter)
			return err
		}),
		t.brokers.withCluster(ctx, nil, func(c *cluster, leader *proc.Node) (err error) {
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
	t.sheet.Table("100 publishers that wait for each confirm: serial time as a share of the CPU time",
		"", "messages/s", "CPU µs per message", "append lock", "state lock", "confirming", usefulCPUs)
	var locks, confirming float64
	row := func(name string, r *load.Result) {
		percent := func(d time.Duration) float64 { return 100 * d.Seconds() / r.Broker.CPU.Seconds() }
		cell := func(d time.Duration) string { return fmt.Sprintf("%.1f %%", percent(d)) }
		s := r.Broker.Serial
		t.sheet.Row(name, fmt.Sprintf("%.0f", r.PublishRate()), fmt.Sprintf("%.1f", r.PerMessage(r.Broker.CPU)), cell(s.Append), cell(s.State), cell(s.Confirm),
			fmt.Sprintf("%.0f", 100/percent(s.Append+s.State)))
		locks, confirming = max(locks, percent(s.Append+s.State)), max(confirming, percent(s.Confirm))
	}
	row("single node", &single)
	row("leader", &leading)
	t.sheet.Target(locks < 10, "both locks take up to %.1f %%; the target is 10 %%", locks)
	t.sheet.Target(confirming < 3, "confirming takes up to %.1f %%; the target is 3 %%", confirming)
	s, messages := leading.Broker.Serial, float64(leading.Published)
	steps, sends := float64(s.RaftSteps)/messages, float64(s.RaftSends)/messages
	t.sheet.Target(max(steps, sends) < 0.2, "%.2f raft steps and %.2f writes to followers per message; the target is 0.2 each", steps, sends)
	return nil
}
