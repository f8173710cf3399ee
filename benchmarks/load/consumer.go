package load

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// consumer takes messages from one queue until it is cancelled. All of it is owned by the goroutine that
// reads its link.
type consumer struct {
	link              *link
	channel           uint16
	queue             string
	autoAck           bool
	passesSome        bool // see passOver
	arguments         amqp.Table
	ackEvery          int
	ackAfterRead      bool
	requeues, rejects share
	quota             *atomic.Int64 // the messages that all consumers may still take; nil is no limit
	timed             bool          // stamps tell when messages were due
	progress          *progress
	number            int // of the queue
	tally             *tally
	got               *atomic.Uint64 // of the tally
	// published, if it is not nil, is how many messages were published: the consumer keeps in step with it
	// until the measurement ends, so that the backlog stays.
	published func() uint64
	pace      pacer // of what it takes; interval 0: as it comes

	ledger      *ledger
	tag         uint64 // of the last delivery
	offset      uint64 // of the next message, in the stream protocol
	complete    uint64 // the tag of the last message that has arrived completely and was not rejected
	redelivered bool   // the flag of the last delivery
	unacked     int    // deliveries since the last acknowledgement staged
	missing     uint64 // bytes of a body that are still to come
	head        []byte // the stamp's bytes so far
	headRoom    [stampSize]byte
	fresh       int64 // deliveries of this read that count as progress

	mark                []byte        // see [Workload.mark]
	countsAll           bool          // repeats and foreign messages count as progress too
	schedule            Schedule      // sets workTime
	leastTime           time.Duration // for each message
	workTime, overslept time.Duration // see work
}

// newConsumer makes a consumer that begins with subscribe.
func newConsumer(l *link, w *Workload, queue int, progress *progress, tally *tally) (*consumer, error) {
	c := &consumer{
		queue: w.queueName(queue), autoAck: w.AutoAck, arguments: w.ConsumerArguments, ackEvery: w.AckEvery,
		ackAfterRead: w.AckAfterRead, requeues: share{of: w.Requeue}, rejects: share{of: w.Reject},
		timed: w.latency() && l.recorder != nil, progress: progress, ledger: newLedger(w),
		number: queue, tally: tally, got: tally.consumer(queue),
		pace: pacer{start: l.clock.now(), interval: w.consumerInterval()},
		mark: w.mark(), countsAll: w.Existing != nil, schedule: w.Schedule, workTime: w.ConsumerTime,
	}
	if w.takesOthers() && (!w.AutoAck || w.Mode == ModeConsume && w.Messages > 0) {
		c.quota = &progress.quota
	}
	if w.takesOthers() { // lingering after a read would take all that is prefetched at once
		c.leastTime, c.workTime, c.pace.interval = c.pace.interval, max(c.workTime, c.pace.interval), 0
	}
	c.passesSome = c.quota != nil || w.Requeue > 0
	return c, c.attach(l, w)
}

// attach opens the consumer's channel on a link.
func (c *consumer) attach(l *link, w *Workload) error {
	c.link, c.channel = l, l.nextChannel()
	c.unacked, c.missing = 0, 0
	if err := l.protocol.openConsumer(c, w); err != nil {
		return err
	}
	l.ends = append(l.ends, c)
	l.consuming++
	return nil
}

// share picks a share of some events, evenly.
type share struct{ of, owed float64 }

func (s *share) picks() bool {
	if s.of == 0 {
		return false
	}
	if s.owed += s.of; s.owed < 1-1e-9 {
		return false
	}
	s.owed--
	return true
}

// passOver decides whether a message is left alone, because it is beyond the quota, or is requeued. Either way it is not recorded.
func (c *consumer) passOver() (passed, requeued bool) {
	if c.quota != nil && c.quota.Load() <= 0 {
		return true, false
	}
	if !c.redelivered && c.requeues.picks() {
		c.work()
		c.ledger.requeued++
		c.reject(true)
		return true, true
	}
	return c.quota != nil && c.quota.Add(-1) < 0, false
}

// message records a message that has arrived completely. It returns false for one beyond the quota, which must not be acked.
func (c *consumer) message() bool {
	if c.passesSome {
		if passed, requeued := c.passOver(); passed {
			return requeued
		}
	}
	c.ledger.messages++
	if c.redelivered {
		if c.ledger.flagged++; c.ledger.flagged == 1 {
			c.progress.repeats.Store(true)
		}
	}
	fresh := true
	if c.ledger.stamped {
		var s stamp
		s, fresh = c.ledger.enter(c.head, c.redelivered)
		if c.timed && fresh {
			c.link.recorder.deliveryLocked(time.Duration(s.due), c.link.now)
		}
	}
	if c.workTime > 0 || c.schedule != nil {
		c.work()
	}
	if fresh || c.countsAll {
		c.fresh++
	}
	switch {
	case c.autoAck:
	case c.rejects.picks():
		c.ledger.rejected++
		c.reject(false)
	default:
		c.complete = c.tag
		if c.unacked++; c.unacked >= c.ackEvery {
			c.acknowledge()
		}
	}
	return true
}

// report adds the deliveries since the last call to the run's progress.
func (c *consumer) report() {
	if c.fresh > 0 {
		c.tally.queues[c.number].fresh.Add(uint64(c.fresh))
		c.progress.last.Store(int64(c.link.clock.now()))
		c.progress.add(c.fresh)
		c.fresh = 0
	}
}

// flush stages the acknowledgement that is due at the end of a read.
func (c *consumer) flush() {
	if c.ackAfterRead && c.unacked > 0 {
		c.acknowledge()
	}
}

// acknowledge stages an acknowledgement of all deliveries so far.
func (c *consumer) acknowledge() {
	c.link.protocol.acknowledge(c)
	c.unacked = 0
}

// count enters what has come into the tally.
func (c *consumer) count() {
	if n := c.ledger.messages - c.got.Load(); n > 0 {
		c.tally.add(c.number, c.got, n)
	}
}

func (c *consumer) turn() {
	if (c.link.watchdog != nil || c.link.lossy) && c.ledger.messages > c.got.Load() {
		c.progress.turns.Add(1)
		c.progress.working.Add(1)
		defer c.progress.working.Add(-1)
	}
	c.count()
	c.report()
	if c.pace.interval == 0 && c.published == nil {
		return
	}
	c.progress.resting.Add(1)
	defer c.progress.resting.Add(-1)
	c.linger()
	for c.published != nil && uint64(c.progress.count.Load()) > c.published() && !c.progress.free() {
		platform.SleepPrecisely(stepTime) // the broker has had our acknowledgements, and nothing else is to be said
	}
}

// linger waits until it is time to take more than was taken, if the consumer has a rate: what comes meanwhile waits in the
// socket, and what is not acknowledged at the broker.
func (c *consumer) linger() {
	if c.pace.interval == 0 {
		return
	}
	for !c.progress.aborted.Load() {
		left := c.pace.due(c.ledger.messages) - c.link.clock.now()
		if left <= 0 {
			return
		}
		platform.SleepPrecisely(min(left, lingerTime))
	}
}

// lingerTime is how long a slow consumer may not notice that the run was given up.
const lingerTime = 10 * time.Millisecond

// stepTime is how long a consumer that is ahead of the producers waits before it looks again.
const stepTime = 200 * time.Microsecond

func (c *consumer) lost() {}

func (c *consumer) writeOff() { c.ledger.cut = true }

func (c *consumer) finished() bool { return false }

// progress counts the deliveries of all consumers of a run.
type progress struct {
	count    atomic.Int64
	measured goal // when the measurement ends
	all      goal // when nothing more is to come
	aborted  atomic.Bool

	start     time.Duration // of the phase; set before its goroutines run
	last      atomic.Int64  // the time of the last delivery
	elsewhere atomic.Int64  // the deliveries of other instances
	resting   atomic.Int64  // consumers that are slow on purpose at the moment
	quota     atomic.Int64  // see consumer

	// These help to find the end of a run with Reconnect.
	repeats atomic.Bool   // a delivery had the redelivered flag
	turns   atomic.Uint64 // reads that brought deliveries
	working atomic.Int64  // consumers that are busy with such a read

	operations atomic.Uint64 // performed by the producers of modeApp
}

// free says that nobody needs to keep in step any more.
func (p *progress) free() bool { return chans.Closed(p.measured.done) || p.aborted.Load() }

// goal is a number of deliveries. It is known when all is published.
type goal struct {
	at   atomic.Int64 // 0: not known yet
	once sync.Once
	done chan struct{} // closed when the goal is reached
}

func newProgress() *progress {
	return &progress{measured: goal{done: make(chan struct{})}, all: goal{done: make(chan struct{})}}
}

// add counts n more deliveries.
func (p *progress) add(n int64) {
	if n == 0 {
		return
	}
	p.check(p.count.Add(n) + p.elsewhere.Load())
}

// addElsewhere notes how many deliveries the other instances have counted.
func (p *progress) addElsewhere(all uint64) {
	p.elsewhere.Store(int64(all))
	p.check(p.count.Load() + int64(all))
}

func (p *progress) check(now int64) {
	p.measured.check(now)
	p.all.check(now)
}

// aim sets the goals.
func (p *progress) aim(measured, all uint64) {
	for g, n := range map[*goal]uint64{&p.measured: measured, &p.all: all} {
		g.at.Store(int64(n) + 1)
		g.check(p.count.Load() + p.elsewhere.Load())
	}
}

// check reports the goal once it is reached. Between aim and add, one of the two sees the other's number.
func (g *goal) check(now int64) {
	if at := g.at.Load(); at > 0 && now >= at-1 {
		g.once.Do(func() { close(g.done) })
	}
}
