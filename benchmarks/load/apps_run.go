package load

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// appRun is a run of modeApp. Each connection has a goroutine that takes one step at a time, as an application's thread does.
type appRun struct {
	*Measurement
	publishers []*appProducer
	receivers  []*appConn
	expected   uint64 // deliveries

	mu     sync.Mutex // a leaf
	ledger *ledger    // shared by all consumers
	faults Faults
}

// runApp runs a workload of modeApp, whose queues have been declared.
func (m *Measurement) runApp(ctx context.Context) ([]Result, error) {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	w := &m.Workload
	a := &appRun{Measurement: m, ledger: newLedger(w)}
	if err := a.connect(ctx); err != nil {
		return nil, err
	}
	m.progress, m.tally = newProgress(), newTally(0, m.clock)
	m.progress.aim(a.expected, a.expected)
	if w.app.drain {
		if _, err := a.play(ctx, interrupt, phase{name: "fill", produce: true, unmeasured: true}); err != nil {
			return nil, err
		}
		select {
		case <-time.After(w.app.outage):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	result, err := a.play(ctx, interrupt, phase{produce: !w.app.drain, consume: true})
	kept := uint64(w.Messages) - a.expected // by the queues without a consumer
	if w.Consumers == 0 {
		result.Declared, result.Published, result.PublishedBytes, kept = result.Published, 0, 0, 0
	}
	result.Faults, result.Unchecked = a.faults, w.Unchecked()
	if err != nil {
		if counts := m.counters(); w.Consumers > 0 {
			result.Unknown = excess(counts.sent, counts.delivered)
		}
		return []Result{result}, err
	}
	left, err := undeclare(ctx, m.nodes[m.node], w)
	if err == nil {
		result.Faults.Lost, result.Left = kept-min(kept, left), left-min(kept, left)
	}
	return []Result{result}, err
}

// connect opens the connections, which end with the context at the latest, and counts the expected deliveries.
func (a *appRun) connect(ctx context.Context) error {
	w := &a.Workload
	open := func(prepare amqp.Method) (*appConn, error) {
		c, err := a.dialApp(ctx)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, c.HangUp) // also stops the heartbeats
		if prepare == nil {
			return c, nil
		}
		c.SetTimeout(client.CallTimeout)
		defer c.SetTimeout(0)
		return c, c.call(prepare)
	}
	for range cmp.Or(w.Connections, w.Consumers) {
		c, err := open(&amqp.BasicQos{PrefetchCount: uint16(w.Prefetch)})
		if err != nil {
			return err
		}
		a.receivers = append(a.receivers, c)
	}
	for i := range w.Producers {
		c, err := open(w.app.prepare)
		if err != nil {
			return err
		}
		p := newAppProducer(a.Measurement, c, i)
		a.publishers = append(a.publishers, p)
		for s := p.stamp; s.sequence < p.total; s.sequence++ {
			if w.queueOf(s) < w.Consumers {
				a.expected++
			}
		}
	}
	if w.app.drain {
		return nil
	}
	for i := range a.receivers {
		if err := a.startConsumers(i); err != nil {
			return err
		}
	}
	return nil
}

// startConsumers starts the consumers of one receiver. Each consumer's tag is the number of its queue.
func (a *appRun) startConsumers(receiver int) error {
	w := &a.Workload
	return callEach(a.receivers[receiver].Conn, w.Consumers/len(a.receivers), amqp.BasicConsumeOkID, func(i int) amqp.Method {
		queue := (i*len(a.receivers) + receiver) % w.Queues
		return &amqp.BasicConsume{Queue: w.queueName(queue), ConsumerTag: strconv.Itoa(queue)}
	})
}

// play runs a phase, and closes its connections.
func (a *appRun) play(ctx context.Context, interrupt context.CancelCauseFunc, p phase) (Result, error) {
	w := &a.Workload
	result := Result{Workload: w.Name, ID: w.ID}
	r := &running{phase: p, workload: w, produced: make(chan struct{})}
	r.sampler = sampler{measurement: a.Measurement, phase: p.name, start: a.clock.now(), last: a.clock.now(), counters: a.counters()}
	if !p.unmeasured {
		if err := a.begin(r); err != nil {
			return result, err
		}
	}
	check := func(err error) {
		if err != nil {
			interrupt(explain(err))
		}
	}
	var producing sync.WaitGroup
	if p.consume {
		for i := range a.receivers {
			r.readers.Go(func() { check(a.consume(i)) })
		}
	}
	if p.produce {
		for _, p := range a.publishers {
			producing.Go(func() { check(p.run(ctx)) })
		}
	}
	go func() {
		producing.Wait()
		r.producedAt = a.clock.now()
		close(r.produced)
	}()
	check(a.watch(ctx, r))
	if r.measuring {
		check(a.end(r, &result))
		for _, c := range a.receivers {
			c.SetTimeout(client.CallTimeout)
			check(c.Send(0, client.Goodbye()))
		}
		result.Machine = a.shared(r)
	}
	<-r.produced
	r.readers.Wait()
	return result, context.Cause(ctx)
}

func (p *appProducer) run(ctx context.Context) error {
	for ; p.stamp.sequence < p.total; p.stamp.sequence++ {
		if err := p.m.Workload.app.operate(p, ctx); err != nil {
			return fmt.Errorf("producer %d: %w", p.stamp.producer, err)
		}
		p.m.progress.operations.Add(1)
	}
	return p.conn.Close()
}

// consume handles a receiver's deliveries until its connection closes.
func (a *appRun) consume(receiver int) error {
	w, c := &a.Workload, a.receivers[receiver]
	if w.app.drain {
		if err := a.startConsumers(receiver); err != nil {
			return err
		}
	}
	latest := make([]uint64, w.Queues*w.Producers)
	for {
		if ok, err := c.receive(); !ok {
			return err
		}
		fresh := a.note(c, latest)
		if err := c.finish(w.app.replies); err != nil {
			return err
		}
		if fresh {
			a.progress.add(1) // after the ack, which connection.close must not overtake
		}
	}
}

// note checks a connection's last delivery, and reports whether it is a new message of this run. latest holds the highest
// sequence number that the connection has received, for each queue and producer.
func (a *appRun) note(c *appConn, latest []uint64) (fresh bool) {
	w := &a.Workload
	a.mu.Lock()
	defer a.mu.Unlock()
	foreign := a.ledger.foreign
	s, fresh := a.ledger.note(c.body)
	queue := w.queueOf(s)
	switch at := queue*w.Producers + int(s.producer); {
	case a.ledger.foreign > foreign || s.sequence >= a.publishers[s.producer].total:
		a.faults.Foreign++
		return false
	case !fresh:
		a.faults.Duplicated++
	case string(c.deliver.ConsumerTag) != strconv.Itoa(queue):
		a.faults.Misrouted++
	case s.sequence < latest[at] && !w.Unordered:
		a.faults.Reordered++
	default:
		latest[at] = s.sequence
	}
	return fresh
}
