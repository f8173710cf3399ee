package monitor

import (
	"os"
	"slices"
	"syscall"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store/timeline"
)

// Totals are sums over virtual hosts.
type Totals struct {
	Queues, Exchanges, Consumers int
	Ready, Unsettled             int
	Waiting                      queue.Waiting
	Bytes                        int64
	Counts                       queue.Counts // of queues that are deleted too
	Published                    broker.Published
}

func (t *Totals) add(o *Totals) {
	t.Queues += o.Queues
	t.Exchanges += o.Exchanges
	t.Consumers += o.Consumers
	t.Ready += o.Ready
	t.Unsettled += o.Unsettled
	addWaiting(&t.Waiting, o.Waiting)
	t.Bytes += o.Bytes
	t.Counts.Add(&o.Counts)
	t.Published.Add(o.Published)
}

func addWaiting(sum *queue.Waiting, w queue.Waiting) {
	sum.Scheduled += w.Scheduled
	sum.Retrying += w.Retrying
	sum.Parked += w.Parked
	sum.Bytes += w.Bytes
	sum.BlockedGroups += w.BlockedGroups
}

// Trend is the totals of some virtual hosts, now and Span milliseconds ago. Before has only the message counts.
type Trend struct {
	Now, Before Totals
	Span        int64

	hosts []*state.Host
}

// Rate returns the increase of a counter per second.
func Rate(now, before uint64, span int64) float64 {
	if span <= 0 || now < before {
		return 0
	}
	return float64(now-before) * 1000 / float64(span)
}

// Of returns the totals of a virtual host.
func (m *Monitor) Of(h *state.Host) Trend { return m.trend([]*state.Host{h}) }

// Totals returns the totals of the virtual hosts that pass.
func (m *Monitor) Totals(pass func(vhost string) bool) Trend { return m.trend(m.Hosts(pass)) }

// Hosts returns the virtual hosts that pass.
func (m *Monitor) Hosts(pass func(vhost string) bool) []*state.Host {
	return slices.DeleteFunc(slices.Clone(m.broker.Hosts()), func(h *state.Host) bool { return !pass(h.Name) })
}

func (m *Monitor) totalsOf(h *state.Host) Totals {
	t := Totals{Queues: int(h.QueueCount.Load()), Exchanges: int(h.ExchangeCount.Load())}
	if vh, ok := h.Leader().(*broker.VHost); ok {
		t.Published = vh.Published()
	}
	for _, length := range h.QueueLengths() {
		if length.Holds != queue.ForConsumers {
			continue
		}
		t.Ready += length.Ready
		t.Unsettled += length.Unsettled
		addWaiting(&t.Waiting, length.Waiting)
		t.Consumers += length.Consumers
	}
	counts := h.QueueTotals()
	t.Counts = counts.Classic.Counts
	t.Counts.Add(&counts.Quorum.Counts)
	t.Counts.Add(&counts.Stream.Counts)
	return t
}

// trend takes the recent changes from the timeline first, so the totals include them.
func (m *Monitor) trend(hosts []*state.Host) Trend {
	lately := m.broker.Timeline().Lately(hosts)
	t := Trend{Span: lately.To - lately.From, hosts: hosts}
	for _, h := range hosts {
		one := m.totalsOf(h)
		t.Now.add(&one)
	}
	e := func(kind timeline.Event) uint64 { return uint64(lately.Events[kind]) }
	t.Before.Ready = t.Now.Ready - int(lately.After.Ready-lately.Before.Ready)
	t.Before.Unsettled = t.Now.Unsettled - int(lately.After.Unacked-lately.Before.Unacked)
	t.Before.Counts = t.Now.Counts.Since(queue.Counts{
		Delivered: e(timeline.Delivered), DeliveredSettled: e(timeline.DeliveredNoAck), Got: e(timeline.Got), GotSettled: e(timeline.GotNoAck),
		GotNothing: e(timeline.GotNothing), Redelivered: e(timeline.Redelivered), Acked: e(timeline.Acked),
	})
	p := &t.Now.Published
	t.Before.Published = broker.Published{
		Messages: p.Messages - e(timeline.Published), Confirmed: p.Confirmed - e(timeline.Confirmed),
		Returned: p.Returned - e(timeline.Returned), Dropped: p.Dropped - e(timeline.Dropped),
	}
	return t
}

// Node is a snapshot of the process and its machine.
type Node struct {
	alarm.Figures
	Alarms      alarm.Set
	Files       int // descriptors in use
	FileLimit   int
	Connections int
	Channels    int
	DataFolder  string
}

// Node looks at the process.
func (m *Monitor) Node() Node {
	n := Node{Figures: m.broker.Alarms().Figures(), Alarms: m.broker.Alarms().Active(), DataFolder: m.broker.Folder()}
	n.Connections, n.Channels = m.broker.CountConnected()
	n.Files, n.FileLimit = OpenFiles()
	return n
}

// OpenFiles returns how many file descriptors the process has open, and how many it may open. An unknown number is 0.
func OpenFiles() (open, limit int) {
	if dir, err := os.Open(platform.DescriptorDir); err == nil {
		names, _ := dir.Readdirnames(0)
		open = len(names)
		dir.Close()
	}
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) == nil {
		limit = int(min(l.Cur, 1<<31))
	}
	return open, limit
}
