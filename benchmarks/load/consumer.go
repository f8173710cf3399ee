package load

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// consumer takes messages from one queue until it is cancelled. All of it is owned by the goroutine that
// reads its link.
type consumer struct {
	link         *link
	channel      uint16
	queue        string
	autoAck      bool
	arguments    amqp.Table
	ackEvery     int
	ackAfterRead bool
	rejectEvery  int
	timed        bool // stamps tell when messages were due
	progress     *progress
	number       int // of the queue
	tally        *tally
	got          *atomic.Uint64 // of the tally
	// published, if it is not nil, is how many messages were published: the consumer keeps in step with it
	// until the measurement ends, so that the backlog stays.
	published func() uint64
	pace      pacer // of what it takes; interval 0: as it comes

	ledger      *ledger
	tag         uint64 // of the last delivery
	offset      uint64 // of the next message, in the stream protocol
	complete    uint64 // the tag of the last message that has arrived completely and was not rejected
	redelivered bool   // the flag of the last delivery
	rejecting   bool   // the message that is arriving has been rejected
	firsts      int    // deliveries without the redelivered flag, if some are rejected
	unacked     int    // deliveries since the last acknowledgement staged
	missing     uint64 // bytes of a body that are still to come
	head        []byte // the stamp's bytes so far
	headRoom    [stampSize]byte
	fresh       int64 // deliveries of this read that count as progress

	stampInHeader       bool
	workTime, overslept time.Duration // see work
}

// newConsumer makes a consumer that begins with subscribe.
func newConsumer(l *link, w *Workload, queue int, progress *progress, tally *tally) (*consumer, error) {
	c := &consumer{
		queue: w.queueName(queue), autoAck: w.AutoAck, arguments: w.ConsumerArguments, ackEvery: w.AckEvery,
		ackAfterRead: w.AckAfterRead, rejectEvery: w.RejectEvery,
		timed: w.latency() && l.recorder != nil, progress: progress, ledger: newLedger(w),
		number: queue, tally: tally, got: tally.consumer(queue),
		pace:          pacer{start: l.clock.now(), interval: w.consumerInterval()},
		stampInHeader: w.stampInHeader(), workTime: w.ConsumerTime,
	}
	return c, c.attach(l, w)
}

// attach opens the consumer's channel on a link.
func (c *consumer) attach(l *link, w *Workload) error {
	c.link, c.channel = l, l.nextChannel()
	c.unacked, c.missing, c.rejecting = 0, 0, false
	if err := l.protocol.openConsumer(c, w); err != nil {
		return err
	}
	l.ends = append(l.ends, c)
	l.consuming++
	return nil
}

// message records a message that has arrived completely.
func (c *consumer) message() {
	if c.rejecting {
		return
	}
	c.complete = c.tag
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
	if c.workTime > 0 {
		c.work()
	}
	if fresh {
		c.fresh++
	}
	if c.autoAck {
		return
	}
	if c.unacked++; c.unacked >= c.ackEvery {
		c.acknowledge()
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
	c.progress.add(c.fresh)
	c.fresh = 0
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

	// These help to find the end of a run with Reconnect.
	repeats atomic.Bool   // a delivery had the redelivered flag
	turns   atomic.Uint64 // reads that brought deliveries
	working atomic.Int64  // consumers that are busy with such a read

	operations atomic.Uint64 // performed by the producers of modeApp
}

// free says that nobody needs to keep in step any more.
func (p *progress) free() bool { return isClosed(p.measured.done) || p.aborted.Load() }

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
	now := p.count.Add(n)
	p.measured.check(now)
	p.all.check(now)
}

// aim sets the goals.
func (p *progress) aim(measured, all uint64) {
	for g, n := range map[*goal]uint64{&p.measured: measured, &p.all: all} {
		g.at.Store(int64(n) + 1)
		g.check(p.count.Load())
	}
}

// check reports the goal once it is reached. Between aim and add, one of the two sees the other's number.
func (g *goal) check(now int64) {
	if at := g.at.Load(); at > 0 && now >= at-1 {
		g.once.Do(func() { close(g.done) })
	}
}
