package monitor

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// RabbitMQVersion is the release of RabbitMQ whose behaviour tools may expect.
const RabbitMQVersion = "4.1.0"

// Monitor looks at a broker. Safe for concurrent use.
type Monitor struct {
	broker *broker.Broker
	start  time.Time
	links  func() []bridge.Status  // nil if there are none
	backup func() api.BackupStatus // nil if there is none

	Cold ColdTier

	samples struct {
		sync.Mutex
		bytes map[*broker.Connection]*queue.Samples[[2]uint64]
		disk  diskSamples
	}
	history    history
	bridges    bridgeSamples
	timestamps timestamps
	churn      struct {
		sync.Mutex
		queue.Samples[broker.Churn]
	}
}

// New makes a monitor of a broker that has just started.
func New(b *broker.Broker) *Monitor {
	m := &Monitor{broker: b, start: time.Now()}
	m.Cold.m = m
	m.samples.bytes = make(map[*broker.Connection]*queue.Samples[[2]uint64])
	return m
}

// Uptime is how long the broker has been running.
func (m *Monitor) Uptime() time.Duration { return time.Since(m.start) }

// Queue is a snapshot of a queue.
type Queue struct {
	VHost string
	queue.View
	host    *state.Host
	live    *queue.Queue
	in      *state.Inventory // of the host, shared by all its queues
	applied *applied         // made when it is wanted
}

// Messages returns the number of ready, unacked and waiting messages.
func (q *Queue) Messages() int { return q.Ready + q.Unsettled + q.Waiting.Total() }

// Queues returns the queues of the virtual hosts that pass, by host and name.
func (m *Monitor) Queues(pass func(vhost string) bool) []Queue { return m.Snapshots(m.QueueRefs(pass)) }

// QueueRef names a queue whose state has not been read.
type QueueRef struct {
	host *state.Host
	live *queue.Queue
	in   *state.Inventory
}

// VHost returns the name of the queue's virtual host.
func (q *QueueRef) VHost() string { return q.host.Name }

// Name returns the queue's name.
func (q *QueueRef) Name() string { return q.live.Name }

// User returns who has declared the queue.
func (q *QueueRef) User() string { return q.live.User }

// QueueRefs is Queues without the state lock.
func (m *Monitor) QueueRefs(pass func(vhost string) bool) (all []QueueRef) {
	for _, h := range m.Hosts(pass) {
		in := h.Inventory()
		all = slices.Grow(all, int(h.QueueCount.Load()))
		for _, q := range in.Queues() {
			all = append(all, QueueRef{h, q, &in})
		}
	}
	return all
}

// Snapshots reads some queues, and leaves out those that have been deleted.
func (m *Monitor) Snapshots(refs []QueueRef) []Queue {
	all, now := make([]Queue, 0, len(refs)), m.broker.Now()
	for len(refs) > 0 {
		first := refs[0]
		var queues []*queue.Queue
		for ; len(refs) > 0 && refs[0].host == first.host; refs = refs[1:] {
			queues = append(queues, refs[0].live)
		}
		for q, view := range first.host.ViewsOf(queues, now) {
			all = append(all, Queue{VHost: first.host.Name, View: *view, host: first.host, live: q, in: first.in})
		}
	}
	return all
}

// Queue finds a queue by its name.
func (m *Monitor) Queue(vhost, name string) (Queue, bool) {
	h := m.Host(vhost)
	if h == nil {
		return Queue{}, false
	}
	q := h.QueueNamed(name)
	if q == nil {
		return Queue{}, false
	}
	in := h.Inventory()
	view, ok := h.QueueView(q, m.broker.Now())
	return Queue{VHost: h.Name, View: view, host: h, live: q, in: &in}, ok
}

// Host finds a virtual host, nil if there is none of the name.
func (m *Monitor) Host(name string) *state.Host {
	for _, h := range m.broker.Hosts() {
		if h.Name == name {
			return h
		}
	}
	return nil
}

// Exchanges returns what was published to the exchanges of a virtual host, by name; unused exchanges are omitted.
func (m *Monitor) Exchanges(vhost string) map[string]broker.ExchangeActivity {
	h := m.Host(vhost)
	if h == nil {
		return nil
	}
	vh, ok := h.Leader().(*broker.VHost)
	if !ok {
		return nil
	}
	return vh.Exchanges()
}

// Connection is a snapshot of a connection.
type Connection struct {
	*broker.Connection
	*broker.Facts
	Name, VHost, User string
	Channels          int
	Published         broker.Published
	// ReceivedLately and SentLately are bytes of the last Span ms; without an earlier look that is 0.
	ReceivedLately, SentLately uint64
	Span                       int64
}

// Connections returns the connections of clients.
func (m *Monitor) Connections() []Connection {
	open := m.broker.Connections()
	all := make([]Connection, 0, len(open))
	there := make(map[*broker.Connection]bool, len(open))
	now := m.broker.Now()
	m.samples.Lock()
	defer m.samples.Unlock()
	for _, c := range open {
		f := c.Facts()
		if f == nil {
			continue
		}
		there[c] = true
		view := Connection{
			Connection: c, Facts: f, Name: f.Name(), VHost: c.VHost().Name, User: c.User().Name, Channels: c.CountSessions(), Published: c.Published(),
		}
		s := m.samples.bytes[c]
		if s == nil {
			s = &queue.Samples[[2]uint64]{}
			m.samples.bytes[c] = s
		}
		bytes := [2]uint64{f.Received.Load(), f.Sent.Load()}
		before, span := s.Look(now, bytes)
		view.ReceivedLately, view.SentLately, view.Span = bytes[0]-before[0], bytes[1]-before[1], span
		all = append(all, view)
	}
	for c := range m.samples.bytes {
		if !there[c] {
			delete(m.samples.bytes, c)
		}
	}
	return all
}

// Scope is the part of the broker that a user without the tag monitoring may see.
type Scope struct {
	VHost      func(name string) bool
	Connection func(*Connection) bool
}
