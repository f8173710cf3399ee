package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/millrace-mq/millrace/benchmarks/processors"
	"github.com/millrace-mq/millrace/server/client"
)

// MQTT runs a load of MQTT 3.1.1 against one broker. Queues of the workload are topics: producers take turns at them as they do at
// queues, and each consumer subscribes one and gets all that comes there. Messages or duration, sizes, window, rate and latency count
// as for AMQP, and nothing else of a workload does.
type MQTT struct {
	Workload Workload
	QoS      uint8
	Address  client.Address // without a user nobody logs in
	Meter    Meter          // nil: the broker's cost is not known
	Patience time.Duration  // as a Measurement has it
	Ticks    func(Tick)     // may be nil

	name      string // of the run, in topics and client identifiers
	clock     clock
	interrupt context.CancelCauseFunc
	producers []*topicProducer
	consumers []*topicConsumer
	recorders []*recorder
	published account
	progress  *progress
	last      atomic.Int64 // when the last delivery came, on the clock
	confirm   *hdrhistogram.Histogram
	delivery  *hdrhistogram.Histogram
}

const (
	// defaultTopicWindow is how many publishes of QoS 1 and 2 are under way if nothing else is said.
	defaultTopicWindow = 1000
	// maxTopicWindow is how many identifiers there are for them.
	maxTopicWindow = 65535
	// silence is after which time what is missing of QoS 0 is given up: the broker may drop it.
	silence = 2 * time.Second
)

// Run returns one result, or none if the run did not begin. As with a Measurement, faults of the broker are in it.
func (m *MQTT) Run(ctx context.Context) ([]Result, error) {
	w := &m.Workload
	if err := m.prepare(); err != nil {
		return nil, err
	}
	parent := ctx
	ctx, m.interrupt = context.WithCancelCause(ctx)
	defer m.interrupt(nil)
	defer m.hangUp()
	if err := m.connect(ctx); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, m.hangUp)()
	if m.Meter != nil {
		if err := m.Meter.Begin(); err != nil {
			return nil, fmt.Errorf("measure the broker's CPU and memory: %w", err)
		}
	}
	begun, own, machine := m.clock.now(), processors.Own(), processors.Begin()
	var readers sync.WaitGroup
	produced := m.start(begun, &readers)
	publishedAt, err := m.watch(ctx, produced)
	result := Result{Workload: w.Name, ID: w.ID, Delivered: uint64(m.progress.count.Load())}
	result.Elapsed = max(time.Duration(m.last.Load()), publishedAt) - begun
	result.PublishTime = publishedAt - begun
	result.GeneratorCPU = processors.Own() - own
	all := result.GeneratorCPU
	if m.Meter != nil {
		used, meterErr := m.Meter.End()
		err = errors.Join(err, meterErr)
		all += used.CPU + used.Beside
		result.Broker = costOf(used)
	}
	machine.End(all)
	m.hangUp()
	readers.Wait()
	<-produced
	if result.Machine = machine.Shared(); result.Machine != nil {
		result.Machine.Broker = m.Meter == nil
	}
	m.conclude(&result, parent.Err() != nil)
	return []Result{result}, err
}

// prepare sees to what the run needs before there are connections.
func (m *MQTT) prepare() error {
	w := &m.Workload
	if m.QoS > 2 {
		return fmt.Errorf("QoS must be 0, 1 or 2, not %d", m.QoS)
	}
	w.Window = min(cmp.Or(w.Window, defaultTopicWindow), maxTopicWindow)
	if err := w.Validate(); err != nil {
		return err
	}
	m.Patience = cmp.Or(m.Patience, DefaultPatience)
	m.clock, m.progress = newClock(), newProgress()
	m.name = "millrace-bench-" + strconv.FormatInt(m.clock.epoch.UnixNano(), 36)
	m.published = newAccount(w.routing())
	m.confirm, m.delivery = newHistogram(), newHistogram()
	if w.latency() {
		for range min(w.Producers+w.Consumers, maxRecorders) {
			m.recorders = append(m.recorders, newRecorder(0))
		}
	}
	return nil
}

// connect opens all connections, subscribers first.
func (m *MQTT) connect(ctx context.Context) error {
	w := &m.Workload
	dial := func(name string, number int) (*topicLink, error) {
		l, err := dialTopics(ctx, m.Address, fmt.Sprintf("%s-%s-%d", m.name, name, number), m.Patience)
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err != nil && len(m.consumers)+len(m.producers) == 0:
			return nil, &Unreachable{err}
		case err != nil:
			return nil, err
		}
		l.clock = m.clock
		if len(m.recorders) > 0 {
			l.recorder = m.recorders[(len(m.consumers)+len(m.producers))%len(m.recorders)]
		}
		return l, nil
	}
	for i := range w.Consumers {
		l, err := dial("consumer", i)
		if err != nil {
			return fmt.Errorf("consumer %d: %w", i, err)
		}
		c := &topicConsumer{topicLink: l, topic: i % w.Queues, ledger: newLedger(w), run: m}
		m.consumers = append(m.consumers, c)
		if err := c.subscribe(m.topic(c.topic), m.QoS); err != nil {
			return fmt.Errorf("consumer %d: %w", i, err)
		}
	}
	for i := range w.Producers {
		l, err := dial("producer", i)
		if err != nil {
			return fmt.Errorf("producer %d: %w", i, err)
		}
		var topics [][]byte
		for _, r := range m.published.routing.of(i) {
			topics = append(topics, []byte(m.topic(r.queues[0])))
		}
		m.producers = append(m.producers, newTopicProducer(l, w, topics, i, m.QoS))
	}
	return nil
}

func (m *MQTT) topic(queue int) string { return m.name + "/" + strconv.Itoa(queue) }

// hangUp closes all connections.
func (m *MQTT) hangUp() {
	for _, c := range m.consumers {
		c.leave()
	}
	for _, p := range m.producers {
		p.leave()
	}
}

// start starts the goroutines. produced is closed when all is published, and confirmed or taken.
func (m *MQTT) start(begun time.Duration, readers *sync.WaitGroup) (produced chan struct{}) {
	w := &m.Workload
	t := timing{start: begun, measured: begun}
	if w.Duration > 0 {
		t.until = begun + w.Duration
	}
	failed := func(err error) {
		if err != nil {
			m.interrupt(err) // of no effect if the run has ended
		}
	}
	for _, c := range m.consumers {
		readers.Go(func() { failed(c.read(c.packet, c.turn)) })
	}
	var producing sync.WaitGroup
	for i, p := range m.producers {
		readers.Go(func() {
			defer close(p.moved)
			failed(p.read(p.packet, p.turn))
		})
		interval := w.interval()
		offset := time.Duration(float64(interval) * float64(i) / float64(len(m.producers)))
		p.schedule(t, pacer{start: begun + offset, interval: interval}, uint64(w.share(w.Messages, i)))
		producing.Go(func() { failed(p.run()) })
	}
	produced = make(chan struct{})
	go func() {
		producing.Wait()
		close(produced)
	}()
	return produced
}

// watch waits until all is published and delivered, or nothing moves any more.
func (m *MQTT) watch(ctx context.Context, produced <-chan struct{}) (publishedAt time.Duration, err error) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	start := m.clock.now()
	last, counted, moved := start, counters{}, start
	defer func() {
		if publishedAt == 0 {
			publishedAt = m.clock.now()
		}
		m.tick(start, last, counted)
	}()
	for {
		select {
		case <-ctx.Done():
			return publishedAt, context.Cause(ctx)
		case <-produced:
			produced, publishedAt = nil, m.clock.now()
			all := m.due()
			m.progress.aim(all, all)
		case <-m.progress.all.done:
			return publishedAt, nil
		case <-tick.C:
			now, counts := m.clock.now(), m.counters()
			if counts != counted {
				moved = now
			}
			m.tick(start, last, counted)
			last, counted = now, counts
			switch idle := now - moved; {
			case m.QoS == 0 && produced == nil && idle >= silence:
				return publishedAt, nil
			case idle >= m.Patience:
				return publishedAt, fmt.Errorf("no progress for %v, with %d messages sent, %d confirmed and %s delivered",
					idle.Round(time.Second), counts.sent, counts.confirmed, m.progress.all.of(counts.delivered))
			}
		}
	}
}

// due is how many deliveries what was published makes.
func (m *MQTT) due() (sum uint64) {
	for i, p := range m.producers {
		m.published.sent[i] = p.sent.Load()
	}
	byTopic := m.published.routing.expected(m.published.sent)
	for _, c := range m.consumers {
		sum += byTopic[c.topic]
	}
	return sum
}

func (m *MQTT) counters() counters {
	c := counters{delivered: uint64(m.progress.count.Load())}
	for _, p := range m.producers {
		c.sent += p.sent.Load()
		c.confirmed += p.confirmed.Load()
	}
	return c
}

// tick tells what has happened since the last one.
func (m *MQTT) tick(start, last time.Duration, before counters) {
	now, counts := m.clock.now(), m.counters()
	t := Tick{
		At: now - start, Span: now - last, Sent: counts.sent - before.sent, Confirmed: counts.confirmed - before.confirmed,
		Delivered: counts.delivered - before.delivered,
	}
	t.collect(m.recorders, m.confirm, m.delivery)
	if m.Ticks != nil && t.Span > 0 {
		m.Ticks(t)
	}
}

// conclude enters what is known when nobody works any more.
func (m *MQTT) conclude(r *Result, interrupted bool) {
	m.due()
	counts := m.counters()
	if r.Published = counts.sent; m.QoS > 0 {
		r.Published = counts.confirmed
	}
	r.PublishedBytes = r.Published * uint64(m.Workload.Size.Mean())
	r.Confirm, r.ConfirmHistogram = summarise(m.confirm), m.confirm
	r.EndToEnd, r.EndToEndHistogram = summarise(m.delivery), m.delivery
	if m.Workload.stamped() {
		for _, c := range m.consumers {
			r.Faults.add(m.published.auditQueue(c.topic, []*ledger{c.ledger}, remains{complete: true}).Faults)
		}
	} else {
		r.Unchecked = append(r.Unchecked, fmt.Sprintf("bodies under %d bytes are only counted", stampSize))
	}
	if m.QoS == 0 {
		r.Faults.Lost = 0
		r.Unchecked = append(r.Unchecked, "brokers may drop QoS 0 messages")
	}
	if interrupted {
		r.Interrupted, r.Faults.Lost = true, 0
		r.Unchecked = append(r.Unchecked, "the run was interrupted, so messages in flight are not checked")
	}
	if rate := float64(m.Workload.Rate); rate > 0 {
		r.Pace = &Pace{Rate: m.Workload.Rate, Published: kept(r.Published, rate, r.PublishTime, r.Confirm)}
		if sent := float64(max(counts.sent, 1)); r.Delivered > 0 {
			r.Pace.Delivered = kept(r.Delivered, rate*float64(r.Delivered)/sent, r.Elapsed, r.EndToEnd)
		}
	}
}
