package monitor

import (
	"os"
	"syscall"

	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Totals are sums over virtual hosts.
type Totals struct {
	Queues, Exchanges, Consumers int
	Ready, Unsettled             int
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
	t.Bytes += o.Bytes
	t.Counts.Add(&o.Counts)
	t.Published.Add(o.Published)
}

// Trend is totals, and what they were Span ms ago; without an earlier look that is 0.
type Trend struct {
	Of          string // names the virtual hosts
	Now, Before Totals
	Span        int64
}

// Rate is how fast a number has grown, a second.
func Rate(now, before uint64, span int64) float64 {
	if span <= 0 || now < before {
		return 0
	}
	return float64(now-before) * 1000 / float64(span)
}

// Of returns the totals of a virtual host.
func (m *Monitor) Of(h *state.Host) Trend { return m.trend(h.Name, m.totalsOf(h)) }

// Totals returns those of all virtual hosts that pass. Rates of some are told only of one host, or of all.
func (m *Monitor) Totals(pass func(vhost string) bool) Trend {
	var all Totals
	complete, name := true, ""
	for _, h := range m.broker.Hosts() {
		if !pass(h.Name) {
			complete = false
			continue
		}
		one := m.totalsOf(h)
		all.add(&one)
		name += "\x00" + h.Name
	}
	if complete {
		name = ""
	}
	return m.trend(name, all)
}

func (m *Monitor) totalsOf(h *state.Host) Totals {
	t := Totals{Queues: int(h.QueueCount.Load()), Exchanges: int(h.ExchangeCount.Load())}
	if vh, ok := h.Leader().(*broker.VHost); ok {
		t.Published = vh.Published()
	}
	for q := range h.QueuesInTurn {
		if q.Rules().Holds != queue.ForConsumers {
			continue
		}
		t.Ready += q.Ready()
		t.Unsettled += q.Unsettled()
		t.Consumers += q.Consumers()
	}
	h.Queues.Lock()
	counts := h.Queues.Agenda.Totals()
	h.Queues.Unlock()
	t.Counts = counts.Classic.Counts
	t.Counts.Add(&counts.Quorum.Counts)
	t.Counts.Add(&counts.Stream.Counts)
	return t
}

// trendsKept bounds how many sets of virtual hosts are remembered: each user may see others.
const trendsKept = 1000

func (m *Monitor) trend(name string, now Totals) Trend {
	m.samples.Lock()
	defer m.samples.Unlock()
	s := m.samples.totals[name]
	if s == nil {
		if len(m.samples.totals) >= trendsKept {
			clear(m.samples.totals)
		}
		s = &queue.Samples[Totals]{}
		m.samples.totals[name] = s
	}
	before, span := s.Look(m.broker.Now(), now)
	return Trend{name, now, before, span}
}

// Node is how the process and its machine are.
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
	if entries, err := os.ReadDir("/proc/self/fd"); err == nil {
		open = len(entries)
	}
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) == nil {
		limit = int(min(l.Cur, 1<<31))
	}
	return open, limit
}
