package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/internal/client"
)

// Measurement runs one workload against one broker.
type Measurement struct {
	Workload   Workload
	Address    client.Address
	Others     []client.Address // more nodes of the same cluster
	StreamHost string           // HOST:PORT of the stream protocol, or several with commas
	Meter      Meter            // nil: the broker's cost is not known
	Patience   time.Duration    // the longest time without any progress; 0 is DefaultPatience
	// Ticks is called each second; it may be nil.
	Ticks func(Tick)
	// Timeline asks for [Result.Timeline].
	Timeline bool

	reached      bool             // the broker was there when the run began
	nodes        []client.Address // Address and Others
	node         int              // the node that answered last
	gaveUp       bool             // the run has failed, so nothing waits for the broker any more
	manager      manager
	streamNodes  []client.Address // the same nodes for the stream protocol
	sessions     *sessions        // nil except over MQTT
	outages      *outages
	team         *team         // nil unless there are several instances
	ownProducers []int         // the numbers of this instance's
	remains      []savedLedger // see [Part]
	clock        clock
	routing      routing
	progress     *progress
	tally        *tally // of the phase
	recorders    []*recorder
	links        []*link
	producers    []*producer
	byQueue      [][]*ledger
	published    account
	excused      uint64                  // the deliveries that refused and unconfirmed messages would make
	there        []uint64                // messages in each queue, when they are only consumed
	before       int64                   // the broker's memory before there were connections
	confirm      *hdrhistogram.Histogram // of the whole phase
	delivery     *hdrhistogram.Histogram
}

// Meter measures a broker's processes. Begin and End stand around each phase that is measured.
type Meter interface {
	Begin() error
	End() (contender.Usage, error)
	Resident() (int64, error)
}

// DefaultPatience is longer than a broker's worst pause should be.
const DefaultPatience = 30 * time.Second

// dialling is how many connections are opened at the same time.
const dialling = 16

// Run returns a result for each phase: one, or with a backlog two. A fault of the broker's is no error:
// it is in the result. When there is no broker to measure the error is [*Unreachable]. Results come with an error too, as far as they go. When the context ends the run does so at
// once: the results then say what came of it until then, and what was declared for it is deleted first.
func (m *Measurement) Run(ctx context.Context) ([]Result, error) {
	if err := m.Workload.Validate(); err != nil {
		return nil, err
	}
	m.locate()
	m.outages = &outages{}
	results, err := m.run(ctx)
	if m.team != nil {
		m.team.leave(cmp.Or(context.Cause(ctx), err))
	}
	if ctx.Err() != nil {
		results, err = m.interrupted(ctx, results)
	} else if err != nil && m.reached && (m.Workload.Recording != nil || m.Workload.mqtt) {
		// The next recording needs an empty virtual host, and no later run would know the names of the sessions.
		err = errors.Join(err, m.tidy(ctx))
	}
	m.enterOutages(results)
	return results, err
}

func (m *Measurement) run(ctx context.Context) ([]Result, error) {
	w := &m.Workload
	m.Patience = cmp.Or(m.Patience, DefaultPatience)
	if err := m.findNode(ctx, m.Patience); err != nil {
		return nil, err
	}
	m.clock, m.routing = newClock(), w.routing()
	if w.Instances > 0 {
		if err := m.join(ctx); err != nil {
			return nil, err
		}
	}
	m.reached = true
	if w.Mode == ModeDeclare {
		return m.declareOnly(ctx)
	}
	if w.Existing != nil || w.Mode != ModeConsume && w.leads() {
		if err := m.manage(ctx, func(a client.Address) error { return m.manager.declare(ctx, a) }); err != nil && w.Existing != nil {
			return nil, err
		} else if err != nil {
			return nil, fmt.Errorf("declare the workload's queues and exchanges: %w", err)
		}
	}
	if err := m.team.meet(ctx, declared); err != nil {
		return nil, err
	}
	if w.Mode == modeApp {
		return m.runApp(ctx)
	}
	m.byQueue = make([][]*ledger, w.Queues)
	m.progress = newProgress()
	m.progress.quota.Store(never)
	if w.Mode == ModeConsume && w.Messages > 0 {
		m.progress.quota.Store(int64(w.Messages))
	}
	m.published = newAccount(m.routing)
	results, err := m.phases(ctx)
	if err != nil && (len(results) == 0 || ctx.Err() != nil) {
		return results, err
	}
	return results, m.conclude(ctx, &results[len(results)-1], err)
}

func (m *Measurement) phases(ctx context.Context) (results []Result, err error) {
	defer func() { m.hangUp() }()
	w := &m.Workload
	run := func(p phase) (err error) {
		if m.before, err = m.resident(); err != nil {
			return fmt.Errorf("broker's memory: %w", err)
		}
		if err := m.openPhase(ctx, p); err != nil {
			return err
		}
		if err := m.team.meet(ctx, opened); err != nil {
			return err
		}
		r, err := m.phase(ctx, p)
		if !p.unmeasured {
			results = append(results, r)
		}
		m.hangUp()
		return err
	}
	switch w.Mode {
	case ModeBacklog:
		if err := run(phase{name: "publish", produce: true, messages: w.Messages}); err != nil {
			return results, err
		}
		err = run(phase{name: "drain", consume: true})
	case ModePublish:
		err = run(phase{produce: true, messages: w.Messages})
	case ModeConsume:
		if m.there, err = m.manager.count(ctx, m.nodes[m.node]); err != nil {
			return nil, err
		}
		err = run(phase{consume: true})
	default:
		if w.Prefill > 0 {
			if err := run(phase{name: "fill", produce: true, messages: w.Prefill, unmeasured: true}); err != nil {
				return nil, err
			}
		}
		err = run(phase{produce: true, messages: w.Messages, consume: true})
	}
	return results, err
}

// hangUp closes what connections are still open. Those that ran have been closed in good order.
func (m *Measurement) hangUp() {
	for _, l := range m.links {
		l.conn.HangUp()
	}
	m.links, m.producers = nil, nil
}

// openPhase opens a phase. After the first phase, it rides through an outage.
func (m *Measurement) openPhase(ctx context.Context, p phase) error {
	if m.tally == nil {
		return m.open(ctx, p)
	}
	retried := false
	return m.persist(ctx, func() error {
		m.hangUp()
		clear(m.byQueue) // only the last phase has consumers, and they ack nothing before it runs
		err := m.open(ctx, p)
		for _, l := range slices.Concat(m.byQueue...) {
			l.cut = retried || err != nil
		}
		retried = true
		return err
	})
}

// open makes the links of a phase, and their producers and consumers.
func (m *Measurement) open(ctx context.Context, p phase) error {
	w := &m.Workload
	consumers, producers := 0, 0
	if p.consume {
		consumers = w.Consumers
	}
	if p.produce {
		producers = w.Producers
	}
	count := w.links(p.produce, p.consume)
	m.recorders = nil
	if w.latency() && !p.unmeasured && p.produce {
		for range min(count, maxRecorders) {
			m.recorders = append(m.recorders, newRecorder(0))
		}
	}
	m.tally = newTally(w.Queues, m.clock)
	links, err := m.dial(ctx, count)
	if err != nil {
		return err
	}
	for i := range consumers { // before the producers: a message is to find its consumer there
		if l := links[i%count]; l != nil {
			if err := m.openConsumer(l, i%w.Queues); err != nil {
				return err
			}
		}
	}
	if err := m.subscribe(); err != nil {
		return err
	}
	for i := range producers {
		at := (consumers + i) % count
		if w.Connections > 0 { // producer i beside consumer i
			at = i % count
		}
		if links[at] == nil {
			continue
		}
		if err := m.openProducer(links[at], i, uint64(w.share(p.messages, i))); err != nil {
			return err
		}
	}
	return nil
}

// dial opens count connections, several at a time. The result has nil for the connections of other instances.
func (m *Measurement) dial(ctx context.Context, count int) ([]*link, error) {
	links, faults := make([]*link, count), make([]error, count)
	var failed atomic.Bool
	var dialers sync.WaitGroup
	next := make(chan int)
	for range min(count, dialling) {
		dialers.Go(func() {
			for i := range next {
				if failed.Load() || !m.Workload.owns(i) {
					continue
				}
				l, err := m.dialFirst(ctx, i, count)
				if err != nil {
					faults[i] = err
					failed.Store(true)
					continue
				}
				links[i], l.clock, l.number = l, m.clock, i
				if len(m.recorders) > 0 {
					links[i].recorder = m.recorders[i%len(m.recorders)]
				}
			}
		})
	}
	for i := range count {
		next <- i
	}
	close(next)
	dialers.Wait()
	m.links = slices.DeleteFunc(slices.Clone(links), func(l *link) bool { return l == nil })
	return links, cmp.Or(faults...) // one is enough, they are all alike
}

// subscribe begins all consumers at the same time, as nearly as can be.
func (m *Measurement) subscribe() error {
	for _, begin := range []func(protocol) error{protocol.subscribe, protocol.subscribed} {
		for _, l := range m.links {
			if err := begin(l.protocol); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *Measurement) openConsumer(l *link, queue int) error {
	if m.Workload.playsStream(queue) && len(m.byQueue[queue]) > 0 { // a second consumer would not share the work
		return nil
	}
	c, err := newConsumer(l, &m.Workload, queue, m.progress, m.tally)
	if err != nil {
		return fmt.Errorf("consumer of %s: %w", m.Workload.queueName(queue), err)
	}
	if m.Workload.Prefill > 0 {
		c.published = m.toDeliver
	}
	if m.Workload.Reconnect {
		c.ledger.mayBeLate = func(s stamp) bool { // the doubts of other instances are not known here
			return m.published.mayBeLate(s) || m.team != nil && !slices.Contains(m.ownProducers, int(s.producer))
		}
	}
	l.deaf = m.Workload.StopReading
	m.byQueue[queue] = append(m.byQueue[queue], c.ledger)
	return nil
}

// toDeliver is how many deliveries what is published in this phase makes. The producers are all there when it runs.
func (m *Measurement) toDeliver() (sum uint64) {
	for _, p := range m.producers {
		sum += p.sent.Load()
	}
	return sum * uint64(len(m.routing.of(0)[0].queues))
}

func (m *Measurement) openProducer(l *link, number int, share uint64) error {
	routes := m.routing.of(number)
	p, err := newProducer(l, &m.Workload, routes, number, m.published.sent[number], share)
	if err != nil {
		return fmt.Errorf("producer %d: %w", number, err)
	}
	p.doubts = &m.published.doubts[number]
	if m.Workload.Reconnect {
		p.outages = m.outages
	}
	if m.producers = append(m.producers, p); m.team != nil {
		m.ownProducers = append(m.ownProducers, number)
	}
	m.tally.feeds(routes)
	p.last = func() { m.tally.ended(routes, p.next()) }
	return nil
}

// resident is the memory of the broker now, if anybody knows it.
func (m *Measurement) resident() (int64, error) {
	if m.Meter == nil {
		return 0, nil
	}
	return m.Meter.Resident()
}
