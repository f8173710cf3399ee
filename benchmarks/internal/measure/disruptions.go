package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

const (
	faultTime  = 10 * time.Second // of a pause, and of slow syncs
	syncDelay  = 2 * time.Second
	warmUpTime = 4 * time.Second // a new leader does not hand over at once

	rollingRestart = "restart"
	slowSyncs      = "syncs"
)

// disruption is a row of the table. Its event gets the nodes with the leader first.
type disruption struct {
	name, title string
	event       func(context.Context, []member, *fleet) error
}

var disruptions = []disruption{
	{"leader", "leader killed", func(_ context.Context, nodes []member, _ *fleet) error { return nodes[0].end(syscall.SIGKILL) }},
	{"follower", "follower killed", func(_ context.Context, nodes []member, _ *fleet) error { return nodes[1].end(syscall.SIGKILL) }},
	{rollingRestart, "rolling restart", restartInTurn},
	{"pause", "leader paused for 10 s", pauseLeader},
	{slowSyncs, "leader's syncs take 2 s", delaySyncs},
}

// disruptionBench counts what the clients of a cluster notice when a node fails or restarts, beside RabbitMQ.
type disruptionBench struct {
	rows string
}

func newDisruptionBench(flags *flag.FlagSet) *disruptionBench {
	b := &disruptionBench{}
	flags.StringVar(&b.rows, "events", strings.Join(disruptionNames(), ","), "disruptions: rows to measure")
	return b
}

func disruptionNames() (names []string) {
	for _, d := range disruptions {
		names = append(names, d.name)
	}
	return names
}

func (b *disruptionBench) validate() (err error) {
	for name := range strings.SplitSeq(b.rows, ",") {
		if !slices.Contains(disruptionNames(), name) {
			err = errors.Join(err, fmt.Errorf("disruptions: %q is not one of %s", name, strings.Join(disruptionNames(), ", ")))
		}
	}
	return err
}

// harms has one broker's results, by the name of the disruption.
type harms map[string]harm

func (b *disruptionBench) measure(ctx context.Context, t *trial) error {
	rows := slices.DeleteFunc(slices.Clone(disruptions), func(d disruption) bool { return !slices.Contains(strings.Split(b.rows, ","), d.name) })
	if t.flags.withRabbitMQ && proc.RabbitMQ4Home() == "" {
		return errors.New("RabbitMQ 4 is not on the PATH; -rabbitmq=false measures Millrace alone")
	}
	ours, theirs := harms{}, harms{}
	for _, d := range rows { // a leader remembers earlier faults, so each row gets a new cluster
		err := t.brokers.withMQTT().withCluster(ctx, nil, func(c *cluster, leader *proc.Node) error {
			return ours.add(ctx, t, "Millrace", d, c.members(leader))
		})
		if err != nil {
			return err
		}
	}
	if t.flags.withRabbitMQ {
		if err := theirs.addRabbitMQ(ctx, t, rows); err != nil {
			return err
		}
	}
	reportDisruptions(t.sheet, rows, ours, theirs)
	return nil
}

// addRabbitMQ measures all rows on one cluster, because a start is slow.
func (h harms) addRabbitMQ(ctx context.Context, t *trial, rows []disruption) (err error) {
	r, err := startRabbitMQ(ctx, t.brokers.data, 3, proc.RabbitMQ{MQTT: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.stop()) }()
	t.sheet.result.Beside = []string{"RabbitMQ " + proc.RabbitMQVersion(r.Home)}
	nodes := r.members()
	for _, d := range rows {
		for _, n := range nodes {
			if !n.process().Running() {
				if err := n.start(ctx); err != nil {
					return err
				}
			}
		}
		if err := h.add(ctx, t, "RabbitMQ", d, nodes); err != nil {
			return err
		}
	}
	return nil
}

// add runs a fleet through one disruption.
func (h harms) add(ctx context.Context, t *trial, broker string, d disruption, nodes []member) (err error) {
	began := time.Now()
	if h[d.name], err = d.run(ctx, nodes); err != nil {
		return fmt.Errorf("%s, %s: %w", broker, d.title, err)
	}
	fmt.Fprintf(t.progress, "%s, %s: %+v; took %v\n", broker, d.title, h[d.name], time.Since(began).Round(time.Second))
	return nil
}

func (d disruption) run(ctx context.Context, nodes []member) (harm, error) {
	f, err := startFleet(ctx, d.name, nodes)
	if err != nil {
		return harm{}, err
	}
	defer f.stop()
	if err := lab.Sleep(ctx, warmUpTime); err != nil {
		return harm{}, err
	}
	if err := d.event(ctx, nodes, f); err != nil {
		return harm{}, err
	}
	return f.finish(ctx)
}

// restartInTurn stops each node with SIGTERM and starts it again, the leader last.
func restartInTurn(ctx context.Context, nodes []member, f *fleet) error {
	for _, n := range slices.Backward(nodes) {
		if err := n.end(syscall.SIGTERM); err != nil {
			return err
		}
		if err := n.start(ctx); err != nil {
			return err
		}
		if err := f.awaitRecovery(ctx); err != nil {
			return err
		}
	}
	return nil
}

func pauseLeader(ctx context.Context, nodes []member, _ *fleet) error {
	nodes[0].process().Signal(syscall.SIGSTOP)
	defer nodes[0].process().Signal(syscall.SIGCONT)
	return lab.Sleep(ctx, faultTime)
}

// delaySyncs has strace hold back the result of each of the leader's syncs.
func delaySyncs(ctx context.Context, nodes []member, _ *fleet) error {
	const calls = "fsync,fdatasync"
	inject := fmt.Sprintf("inject=%s:delay_exit=%d", calls, syncDelay.Microseconds())
	tracer, err := proc.Start(exec.Command("strace", "-f", "-e", "trace="+calls, "-e", inject, "-p", fmt.Sprint(nodes[0].process().PID())))
	if err != nil {
		return err
	}
	err = lab.Sleep(ctx, faultTime)
	tracer.Stop(proc.ClusterTimeout)
	if err == nil && !strings.Contains(tracer.Output.String(), "(DELAYED)") {
		err = fmt.Errorf("strace has delayed no sync: %.500s", &tracer.Output)
	}
	return err
}

var harmColumns = []string{"closed connections", "repeated jobs", "failed calls", "missed transient deliveries", "wills", "longest wait for a confirm, s", "longest silence, s"}

// cells returns the figures for harmColumns.
func (h harm) cells() []string {
	return append(strings.Fields(fmt.Sprint(h.closed, h.repeatedJobs, h.failedCalls, h.missed, h.wills)), fmt.Sprintf("%.1f", h.longestWait.Seconds()),
		fmt.Sprintf("%.1f", h.longestSilence.Seconds()))
}

// reportDisruptions writes the table and the verdicts. theirs is empty if RabbitMQ was not measured.
func reportDisruptions(s *sheet, rows []disruption, ours, theirs harms) {
	title := "What the clients notice"
	if len(theirs) > 0 {
		title += ", on Millrace / on RabbitMQ. **Bold** marks where Millrace does worse"
	}
	s.Table(title, append([]string{"event"}, harmColumns...)...)
	for _, d := range rows {
		cells := ours[d.name].cells()
		if other, ok := theirs[d.name]; ok {
			for i, figure := range other.cells() {
				cells[i] = besideCell(cells[i], figure)
			}
		}
		s.Row(append([]string{d.title}, cells...)...)
	}
	if h, ok := ours[rollingRestart]; ok {
		s.Target(h.repeatedJobs == 0, "jobs that a rolling restart repeats: %d; the target is 0", h.repeatedJobs)
		s.Target(h.longestSilence < 2*time.Second, "the longest silence in a rolling restart: %.1f s; the target is under 2 s", h.longestSilence.Seconds())
		if other, ok := theirs[rollingRestart]; ok {
			s.Target(h.failedCalls <= other.failedCalls, "calls that a rolling restart fails: %d; the target is at most RabbitMQ's %d", h.failedCalls, other.failedCalls)
		}
	}
	if h, ok := ours[slowSyncs]; ok {
		s.Target(h.closed == 0, "connections that slow syncs close: %d; the target is 0", h.closed)
	}
}

// besideCell joins two figures, in bold if ours is higher.
func besideCell(ours, theirs string) string {
	if ratio(ours, "1") > ratio(theirs, "1") {
		return "**" + ours + " / " + theirs + "**"
	}
	return ours + " / " + theirs
}
