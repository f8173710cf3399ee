package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/processors"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// phase is a part of a run that has its own connections.
type phase struct {
	name       string
	produce    bool
	messages   int // to produce; 0 with a time limit
	consume    bool
	unmeasured bool
}

// running is a phase under way. It is owned by the goroutine that watches.
type running struct {
	phase
	workload   *Workload
	timing     timing
	window     window
	measuring  bool
	aimed      bool // all instances have published, and the goals are set
	interrupt  context.CancelCauseFunc
	produced   chan struct{} // closed when all is published
	producedAt time.Duration // valid then
	readers    sync.WaitGroup
	sampler    sampler
	monitor    monitor
	quiet      quiet

	// Shared with the goroutines that serve the links.
	producing sync.WaitGroup
	broken    atomic.Int64 // links that are reconnecting
	depth     depth        // of an existing topology
	mu        sync.Mutex   // a leaf; guards the elements of Measurement.links until winding is set
	winding   atomic.Bool  // set under mu
}

// window is what stood on the clocks and counters when measuring began.
type window struct {
	at       time.Duration
	own      time.Duration
	counters counters
	machine  *processors.Watch
}

// counters are totals of a phase.
type counters struct{ sent, confirmed, delivered uint64 }

// phase lets the producers and consumers that are open run, until all is published and delivered.
func (m *Measurement) phase(ctx context.Context, p phase) (Result, error) {
	w := &m.Workload
	result := Result{Workload: w.Name, ID: w.ID, Phase: p.name, PerDelivery: w.PerDelivery, Reconnect: w.Reconnect, Limited: w.refusesWhenFull(), began: m.clock.now()}
	r := &running{phase: p, workload: w, produced: make(chan struct{})}
	m.confirm, m.delivery = newHistogram(), newHistogram()
	for _, l := range m.links {
		l.countEarly()
	}
	if w.WarmUp == 0 && !p.unmeasured {
		if err := m.begin(r); err != nil {
			return result, err
		}
	}
	m.tellSupplies(r)
	ctx, r.interrupt = context.WithCancelCause(ctx)
	defer r.interrupt(nil)
	if e := w.Existing; e != nil && len(e.observed()) > 0 {
		var following sync.WaitGroup
		defer following.Wait()
		defer r.interrupt(nil)
		following.Go(func() { r.depth.follow(ctx, m.nodes, e.observed(), m.clock) })
	}
	m.start(ctx, r)
	err := m.watch(ctx, r)
	m.progress.quota.Store(0) // prefetched messages return to their queues
	if r.measuring {
		err = errors.Join(err, m.end(r, &result))
	}
	if err == nil {
		err = m.drain(ctx, r)
	}
	if err != nil {
		m.enterOngoing(r)
	}
	windErr := m.wind(r, err)
	if err == nil && ctx.Err() != nil { // a link did not end well, which also explains a failure to close it
		err, windErr = context.Cause(ctx), nil
	}
	err = errors.Join(err, windErr)
	if w.takesOthers() && w.WarmUp == 0 { // some may have been taken before or after the measurement
		result.Delivered = m.counters().delivered
	}
	if m.team != nil {
		_, _ = m.team.exchange(m.ownTotals(r)) // the others need the last deliveries, and this instance needs nothing more
	}
	for _, p := range m.producers {
		result.Faults.Refused += p.refused
		result.Unroutable += p.unroutable
	}
	for _, l := range slices.Concat(m.byQueue...) {
		result.Rejected, result.Requeued = result.Rejected+l.rejected, result.Requeued+l.requeued
	}
	if err != nil { // the phase has had no last tick
		r.sampler.collect()
	}
	m.enterTimeline(r, &result)
	result.Confirm, result.ConfirmHistogram = summarise(m.confirm), m.confirm
	result.EndToEnd, result.EndToEndHistogram = summarise(m.delivery), m.delivery
	if r.measuring {
		result.Pace, result.Machine, result.Evenness = m.pace(r, &result), m.shared(r), m.evenness(r)
	}
	return result, err
}

// begin starts measuring.
func (m *Measurement) begin(r *running) error {
	if m.Meter != nil {
		if err := m.Meter.Begin(); err != nil {
			return fmt.Errorf("measure the broker's CPU and memory: %w", err)
		}
	}
	if r.consume {
		m.tally.begin()
	}
	r.measuring = true
	r.window = window{m.clock.now(), processors.Own(), m.counters(), processors.Begin()}
	return nil
}

// end stops measuring, and enters what was measured.
func (m *Measurement) end(r *running, result *Result) error {
	now, counters := m.clock.now(), m.counters()
	if r.consume {
		m.tally.end()
	}
	if r.quiet.reached {
		now = max(r.quiet.since, r.window.at) // the wait for more deliveries is not the broker's time
	} else if last := time.Duration(m.progress.last.Load()); m.team != nil && r.workload.Schedule == nil && chans.Closed(r.produced) {
		now = max(last, r.producedAt, r.window.at) // nor is the wait for the other instances
	}
	result.Elapsed = now - r.window.at
	result.GeneratorCPU = processors.Own() - r.window.own
	if r.produce {
		result.Published = counters.published(r.workload) - r.window.counters.published(r.workload)
		result.PublishTime = result.Elapsed
		select {
		case <-r.produced:
			result.PublishTime = max(r.producedAt-r.window.at, 0)
		default:
		}
		if r.workload.Schedule != nil { // a last pause counts, as it does for deliveries
			result.PublishTime = max(result.PublishTime, min(r.workload.Duration, result.Elapsed))
		}
	}
	result.PublishedBytes = result.Published * uint64(r.workload.Size.Mean())
	result.Delivered = counters.delivered - r.window.counters.delivered
	if m.Meter == nil {
		r.window.machine.End(processors.Own() - r.window.own)
		return nil
	}
	used, err := m.Meter.End()
	r.window.machine.End(processors.Own() - r.window.own + used.CPU + used.Beside)
	if err != nil && r.workload.Reconnect {
		m.Meter = nil
		result.Unchecked = append(result.Unchecked, "the broker's CPU time and memory are not known, because its process ended")
		return nil
	}
	result.Broker = costOf(used)
	if r.consume && !r.produce {
		result.Broker.DiskRead = used.DiskRead
	}
	if len(m.links) < manyConnections || err != nil {
		return err
	}
	result.Growth, err = m.growth("connection", len(m.links), m.before)
	return err
}

// shared says what others used of the processors. It takes a while, so consumers have ended by then.
func (m *Measurement) shared(r *running) *processors.Shared {
	s := r.window.machine.Shared()
	if s != nil {
		s.Broker = m.Meter == nil
	}
	return s
}

// manyConnections is the least number of connections for which the memory of each is reported.
const manyConnections = 100

func costOf(used contender.Usage) *Cost {
	return &Cost{CPU: used.CPU, Serial: used.Serial, PeakRSS: used.PeakRSS, PeakAnon: used.PeakAnon, Mallocs: used.Mallocs}
}

func (c *counters) published(w *Workload) uint64 {
	if w.Window > 0 {
		return c.confirmed
	}
	return c.sent
}

func (m *Measurement) counters() counters {
	operations := m.progress.operations.Load()
	c := counters{sent: operations, confirmed: operations, delivered: uint64(m.progress.count.Load())}
	for _, p := range m.producers {
		c.sent += p.sent.Load()
		c.confirmed += p.answered.Load()
	}
	return c
}

// start starts the goroutines.
func (m *Measurement) start(ctx context.Context, r *running) {
	w := r.workload
	now := m.clock.now()
	r.timing = timing{start: now, measured: now + w.WarmUp}
	if w.Duration > 0 {
		r.timing.until = r.timing.measured + w.Duration
	}
	for _, recorder := range m.recorders {
		if m.team == nil || w.WarmUp > 0 { // another instance may have begun a moment sooner
			recorder.from = r.timing.measured
		}
	}
	r.sampler = sampler{measurement: m, phase: r.name, start: now, last: now, counters: m.counters()}
	r.monitor, m.progress.start = m.newMonitor(r), now
	m.schedule(r)
	r.producing.Add(len(m.producers))
	for i, l := range m.links {
		if !l.deaf {
			r.readers.Go(func() { m.serve(ctx, r, i, l) })
		}
	}
	if len(m.producers) > 0 && m.producers[0].wake != nil {
		r.producing.Go(func() { wakeInTurn(ctx, m.producers, m.clock) })
	}
	go func() {
		r.producing.Wait()
		r.producedAt = m.clock.now()
		close(r.produced)
	}()
}

// manyProducers is from how many on one goroutine wakes them all: each that slept for itself would
// need a thread.
const manyProducers = 8

// schedule tells the producers when to send. Those of a rate take turns, evenly.
func (m *Measurement) schedule(r *running) {
	interval := r.workload.interval()
	if r.unmeasured {
		interval = 0
	}
	for _, p := range m.producers {
		i := int(p.number)
		if r.workload.Schedule != nil {
			p.schedule(r.timing, pacer{start: r.timing.start, interval: 1, times: scheduled{r.workload, i}})
			continue
		}
		if r.workload.keepsTiming() {
			p.schedule(r.timing, r.workload.recordedPacer(r.timing.start, i))
			continue
		}
		offset := time.Duration(float64(interval) * float64(i) / float64(r.workload.Producers))
		if interval > 0 && len(m.producers) > manyProducers {
			p.wake = make(chan struct{}, 1)
		}
		timing := r.timing
		if r.unmeasured {
			timing.until, timing.measured = 0, timing.start
		}
		p.schedule(timing, pacer{start: r.timing.start + offset, interval: interval})
	}
}

// wakeInTurn wakes each producer when a message of its is due, until all is published.
func wakeInTurn(ctx context.Context, producers []*producer, clock clock) {
	defer punctual()()
	for n := uint64(0); ctx.Err() == nil; n++ {
		p := producers[n%uint64(len(producers))]
		message := n / uint64(len(producers))
		if message >= p.total {
			if n%uint64(len(producers)) == 0 {
				return // none has more messages than the first one
			}
			continue
		}
		platform.SleepPrecisely(p.pace.due(message) - clock.now())
		select {
		case p.wake <- struct{}{}:
		default: // it has not seen the last one yet
		}
	}
}
