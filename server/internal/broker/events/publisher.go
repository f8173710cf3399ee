package events

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Node is a single node's name in events and traces, as in the management API.
const Node = "millrace@localhost"

// Internal stands for the broker where a header names the user who did something.
const Internal = "rmq-internal"

// Event is something that has happened.
type Event struct {
	Key     string     // names what, as queue.created
	Headers amqp.Table // tell the rest
	Time    int64      // in ms; Tell sets it
	// Vital: the log takes it on a full disk too. Such events are few.
	Vital bool
}

// Config says whose events they are.
type Config struct {
	Node  string // the node's name in its cluster, or empty
	State *state.State
	Log   state.Log
	Now   func() int64 // in ms
	// Export passes events to [Publisher.Import] in the raft group that has the event exchange. It is nil on a single node.
	Export func([]Exported) (heard bool, err error)
	Logger *slog.Logger
}

// Publisher publishes events. Tell and Heard are safe for concurrent use.
type Publisher struct {
	cfg   Config
	node  string
	kick  chan struct{} // capacity 1
	muted atomic.Bool   // see muteFor

	// Its lock is a leaf, because Tell is called with any other lock held.
	waiting struct {
		sync.Mutex
		events  []Event
		bytes   int    // the estimated size of events
		dropped uint64 // since the start, traces too
	}

	// Owned by Run, and then by the caller of Publish.
	batch    state.Batch
	routes   intake.Intake
	reported uint64    // dropped ones that have been reported
	last     time.Time // when it did
}

const (
	// mostWaiting is how many events may wait to be published, and maxWaitingBytes their size: clients choose arguments and properties.
	mostWaiting     = 10_000
	maxWaitingBytes = 12 << 20
	// batchBytes is about how much is published at once.
	batchBytes = 256 << 10
	// reportEvery is the least time between two reports of dropped ones.
	reportEvery = time.Minute
)

// New makes a publisher that publishes nothing until Run is called.
func New(cfg Config) *Publisher {
	p := &Publisher{cfg: cfg, node: Node, kick: make(chan struct{}, 1)}
	if cfg.Node != "" {
		p.node = "millrace@" + cfg.Node
	}
	return p
}

// Node returns the name that events and traces give the node.
func (p *Publisher) Node() string { return p.node }

// Heard reports whether anything may be bound to the event exchange. It takes no lock.
func (p *Publisher) Heard() bool { return p.cfg.State.EventHost() != nil || p.exports() }

// Tell has events published soon. It never waits.
func (p *Publisher) Tell(events ...Event) {
	if len(events) == 0 || !p.Heard() {
		return
	}
	now := p.cfg.Now()
	p.waiting.Lock()
	for _, e := range events {
		if len(p.waiting.events) == mostWaiting || p.waiting.bytes >= maxWaitingBytes && !e.Vital {
			p.waiting.dropped++
			continue
		}
		e.Time = now
		p.waiting.events = append(p.waiting.events, e)
		p.waiting.bytes += sizeOf(e.Headers)
	}
	p.waiting.Unlock()
	p.wake()
}

// sizeOf estimates the memory of a value in an event's headers.
func sizeOf(v any) int {
	const valueBytes, tableBytes = 48, 320
	size := valueBytes
	switch v := v.(type) {
	case string:
		size += len(v)
	case []byte:
		size += len(v)
	case amqp.RawTable:
		size += len(v)
	case []any:
		for _, element := range v {
			size += sizeOf(element)
		}
	case map[string]any:
		return sizeOf(amqp.Table(v))
	case amqp.Table:
		size = tableBytes
		for name, field := range v {
			size += len(name) + sizeOf(field)
		}
	}
	return size
}

// Run publishes events until stop is closed.
func (p *Publisher) Run(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-p.kick:
			p.Publish()
		}
	}
}

// Publish publishes what waits. It must not be called while Run runs.
func (p *Publisher) Publish() {
	p.waiting.Lock()
	events := p.waiting.events
	p.waiting.events, p.waiting.bytes = nil, 0
	p.waiting.Unlock()
	host := p.cfg.State.EventHost()
	if host != nil {
		for i := range events {
			p.stage(host, &events[i])
			if p.batch.Len() >= batchBytes {
				p.flush(host)
			}
		}
		p.flush(host)
	} else if p.exports() {
		p.export(events)
	}
	p.report()
}

func (p *Publisher) stage(h *state.Host, e *Event) {
	e.Headers["timestamp_in_ms"] = e.Time
	m, err := newMessage(router.EventExchange, e.Key, e.Time, 0, &amqp.Properties{
		Headers: e.Headers, DeliveryMode: amqp.Persistent, Timestamp: amqp.Timestamp(e.Time / 1000),
	})
	missed := false
	if err == nil {
		missed, err = publish(&p.batch, h, &p.routes, m)
	}
	if err != nil {
		p.cfg.Logger.Warn("event cannot be published", "event", e.Key, "error", err)
	}
	if err != nil || missed {
		p.drop(1)
	}
	p.batch.Vital = p.batch.Vital || e.Vital
}

// flush appends and enqueues the staged events. It does not wait for a sync.
func (p *Publisher) flush(h *state.Host) {
	defer func() {
		p.batch.Reset()
		p.batch.Vital = false
	}()
	if p.batch.Messages() == 0 {
		return
	}
	stored, err := p.batch.Commit(p.cfg.Log, h)
	if err != nil {
		if errors.Is(err, group.ErrNotLeader) { // waiting events end with the term
			return
		}
		p.drop(p.batch.Messages())
		if !errors.Is(err, wal.ErrFull) {
			p.cfg.Logger.Warn("events cannot be published", "error", err)
		}
		return
	}
	h.UnlockAfter(stored)
}

func (p *Publisher) drop(n int) {
	p.waiting.Lock()
	p.waiting.dropped += uint64(n)
	p.waiting.Unlock()
	p.wake() // to report it
}

func (p *Publisher) wake() { chans.Signal(p.kick) }

// Dropped returns how many events and traces were dropped since the start, or missed a queue that should have had them.
func (p *Publisher) Dropped() uint64 {
	p.waiting.Lock()
	defer p.waiting.Unlock()
	return p.waiting.dropped
}

// report tells the broker's log of what was dropped, now and then.
func (p *Publisher) report() {
	dropped := p.Dropped()
	if dropped == p.reported || time.Since(p.last) < reportEvery {
		return
	}
	p.cfg.Logger.Warn("events or traces dropped: a queue or the disk is full, or there were too many at once", "messages", dropped-p.reported)
	p.reported, p.last = dropped, time.Now()
}

const (
	// mostHeader is how long a content header may be: it must fit into the frames that clients take by default.
	mostHeader = 128<<10 - 8
	// longField is the length from which a field is left out of a header that does not fit. Fewer than 32 are shorter.
	longField = mostHeader / 32
)

// newMessage makes a message of the broker's own, whose body is still to come.
func newMessage(exchange, key string, now int64, size uint64, p *amqp.Properties) (*message.Message, error) {
	encoded := amqp.AppendHeader(nil, size, p)
	if len(encoded) > mostHeader {
		for name, value := range p.Headers {
			if len(amqp.AppendField(nil, name, value)) >= longField {
				delete(p.Headers, name)
			}
		}
		encoded = amqp.AppendHeader(encoded[:0], size, p)
	}
	header, err := amqp.ParseHeader(encoded)
	return &message.Message{Keys: amqp.MakeKeys(exchange, key), Header: header, Time: now, Expiration: -1}, err
}
