package load

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// producer publishes its share of a workload. Its sender is a goroutine of its own; the link's reader
// takes its confirms.
type producer struct {
	// Immutable while it runs on a link.
	link     *link
	channel  uint16
	base     uint64 // messages sent on earlier links; confirms count from there
	routes   []route
	workload *Workload
	doubts   *doubts
	outages  *outages // nil without Reconnect
	number   uint16
	first    uint64 // the number of its first message: another one may have sent some before it
	window   uint64 // 0: no confirms are asked for
	batches  bool
	share    uint64 // messages after the warm-up, unless there is a time limit
	timing   timing
	pace     pacer // interval 0: as fast as it goes
	timed    bool  // latency is measured
	clock    clock
	wake     chan struct{} // signals that a message is due; if nil, the producer sleeps instead
	credit   *credit       // nil except in AMQP 1.0
	last     func()        // if set, called after the last send, without waiting for confirms

	// Owned by the sender.
	magazine   *magazine
	player     *player       // replaces the magazine for a recording
	varies     bool          // its messages are composed one by one
	stage      *Stage        // of a schedule
	stageTotal uint64        // of its messages up to the end of that
	done       bool          // all is published
	total      uint64        // of its messages; unknown until the warm-up is over or the time is up
	now        time.Duration // when the messages being sent are sent

	// Owned by the link's reader until it has ended.
	confirms   client.Confirms
	refused    uint64
	unroutable uint64
	served     time.Duration // when confirms last moved; kept only with Reconnect
	stranded   bool          // its link broke after that

	// sentAt tells when publish n%window was sent, without a rate. The sender writes it before it counts the
	// publish as sent, and again only when that is confirmed.
	sentAt []time.Duration

	sent      atomic.Uint64 // set by the sender before it writes
	confirmed atomic.Uint64 // the floor of confirms, plus base; set by the reader
	answered  atomic.Uint64 // the same without the publishes that were written off
	excused   atomic.Uint64 // the deliveries that its refused and unconfirmed messages would make
	moved     chan struct{} // confirmed or credit has moved; closed when the reader or the channel has ended
	ended     atomic.Bool   // the channel was closed in good order
}

// timing says when a phase begins and what its times are, on the run's clock.
type timing struct {
	start    time.Duration
	measured time.Duration // the warm-up ends
	until    time.Duration // publishing ends; 0: when the share is sent
}

// unlimited is a total that is not known yet.
const unlimited = math.MaxUint64

// newProducer opens a channel, with confirms if the workload has them. The producer has share messages to send.
func newProducer(l *link, w *Workload, routes []route, number int, first, share uint64) (*producer, error) {
	p := &producer{
		workload: w, routes: routes, number: uint16(number), first: first, window: uint64(w.Window), batches: w.Batches, share: share,
		timed: w.latency() && l.recorder != nil, clock: l.clock, varies: w.content.Varies(),
	}
	return p, p.attach(l, w)
}

// attach opens the producer's channel on a link. The producer goes on with its next message.
func (p *producer) attach(l *link, w *Workload) error {
	p.link, p.channel, p.base, p.moved = l, l.nextChannel(), p.sent.Load(), make(chan struct{}, 1)
	p.ended.Store(false)
	if w.Window > 0 {
		p.confirms = client.NewConfirms(w.Window)
	}
	if w.Window > 0 && p.timed {
		p.sentAt = make([]time.Duration, w.Window)
		p.confirms.Each = func(publish uint64) { p.link.recorder.confirmLocked(p.sentTime(p.base+publish), p.link.now) }
	}
	if err := l.protocol.openProducer(p, w, p.routes); err != nil {
		return err
	}
	if l.resumed && p.magazine != nil {
		p.magazine.next = int(p.next() % uint64(len(p.magazine.slots)))
	}
	l.ends = append(l.ends, p)
	return nil
}

// next returns the sequence number of the next message.
func (p *producer) next() uint64 { return p.first + p.sent.Load() }

// schedule tells a producer, before it runs, when what happens.
func (p *producer) schedule(t timing, pace pacer) {
	p.timing, p.pace, p.served = t, pace, t.start
	p.total = unlimited
	switch {
	case t.until == 0 && t.measured <= t.start:
		p.total = p.share
	case pace.interval > 0 && t.until > 0: // all that is due in time is sent, unless it is overdue
		p.total = pace.ready(t.until - 1)
	case pace.interval > 0:
		p.total = pace.ready(t.measured-1) + p.share
	}
}

// run publishes everything, waits for the confirms and closes the channel: even without confirms all has
// reached the broker when it returns.
func (p *producer) run() error {
	err := p.publish()
	if err == nil {
		err = p.conclude()
	}
	if err != nil {
		p.link.conn.HangUp()
		return fmt.Errorf("producer %d: %w", p.number, explain(err))
	}
	return nil
}

func (p *producer) publish() error {
	if p.pace.interval > 0 && p.wake == nil {
		defer punctual()()
	}
	sent := p.base
	stamps := func(i int) stamp { return p.stamp(sent + uint64(i)) }
	for sent < p.total && !p.isOverdue() {
		limit, err := p.allowance(sent)
		if err != nil {
			return err
		}
		if limit == 0 {
			continue
		}
		if p.workload.Schedule != nil {
			limit = min(limit, p.enterStage(sent))
		}
		frames, n, err := p.take(int(min(limit, math.MaxInt32)), stamps)
		if err != nil {
			return err
		}
		p.noteSent(sent, n)
		sent += uint64(n)
		p.sent.Store(sent) // before the write: its confirms may come while it is under way
		if err := p.link.conn.Write(frames); err != nil {
			return err
		}
	}
	if p.last != nil {
		p.last()
		p.last = nil
	}
	for p.window > 0 && p.confirmed.Load() < sent {
		if err := p.wait(); err != nil {
			return err
		}
	}
	return nil
}

// isOverdue reports whether a producer with a rate is so late that it gives up on the messages that are still due.
func (p *producer) isOverdue() bool {
	t := &p.timing
	return p.pace.interval > 0 && t.until > 0 && p.now > t.until+max(time.Second, (t.until-t.start)/10)
}

func (p *producer) take(limit int, stamps func(i int) stamp) (frames []byte, n int, err error) {
	if p.player != nil {
		return p.player.take(limit, stamps)
	}
	if p.varies {
		if err := p.magazine.compose(limit, stamps); err != nil {
			return nil, 0, err
		}
	}
	frames, n = p.magazine.take(limit, stamps)
	return frames, n, nil
}

// allowance says how many messages may be sent now. If none may, it has waited until that could have
// changed, or found that the total is reached.
func (p *producer) allowance(sent uint64) (uint64, error) {
	limit := p.total - sent
	if p.window > 0 {
		limit = min(limit, room(p.window, sent, p.confirmed.Load(), p.batches))
		if limit == 0 {
			return 0, p.wait()
		}
	}
	if p.credit != nil {
		if limit = min(limit, p.credit.room(p.magazine)); limit == 0 {
			return 0, p.wait()
		}
	}
	if p.pace.interval == 0 && p.total != unlimited && !p.timed {
		return limit, nil
	}
	p.now = p.clock.now()
	if p.pace.interval == 0 {
		p.fixTotal(sent)
		return min(limit, p.total-sent), nil
	}
	if ready := p.pace.ready(p.now); ready > sent {
		return min(limit, ready-sent), nil
	}
	return 0, p.rest(p.pace.due(sent) - p.now)
}

// room is how many more publishes a window allows.
func room(window, sent, confirmed uint64, batches bool) uint64 {
	if batches {
		confirmed -= confirmed % window
	}
	return window - (sent - confirmed)
}

// fixTotal sets the total when its time has come.
func (p *producer) fixTotal(sent uint64) {
	switch {
	case p.total != unlimited:
	case p.timing.until > 0 && p.now >= p.timing.until:
		p.total = sent
	case p.timing.until == 0 && p.now >= p.timing.measured:
		p.total = sent + p.share
	}
}

// rest waits until a message is due.
func (p *producer) rest(d time.Duration) error {
	if p.pace.times != nil && d > longRest {
		return p.doze(d)
	}
	if p.wake == nil {
		platform.SleepPrecisely(d)
		return nil
	}
	select {
	case <-p.wake:
		return nil
	case _, open := <-p.moved:
		if !open {
			return errLinkLost
		}
		return nil
	}
}

// wait waits until confirmed or credit has moved.
func (p *producer) wait() error {
	if _, open := <-p.moved; !open {
		return errLinkLost
	}
	return nil
}

// conclude closes the channel and waits for the answer.
func (p *producer) conclude() error {
	if err := p.link.protocol.conclude(p); err != nil {
		return err
	}
	for range p.moved { // it ends when the channel has
	}
	if !p.ended.Load() {
		return errLinkLost
	}
	return nil
}

func (p *producer) stamp(sent uint64) stamp {
	s := stamp{producer: p.number, sequence: p.first + sent}
	if p.pace.interval > 0 {
		s.due = int64(p.pace.due(sent))
	} else if p.timed {
		s.due = int64(p.now)
	}
	return s
}

// noteSent keeps when n messages after those sent are sent.
func (p *producer) noteSent(sent uint64, n int) {
	if p.sentAt == nil || p.pace.interval > 0 {
		return
	}
	for publish := sent + 1; publish <= sent+uint64(n); publish++ {
		p.sentAt[publish%p.window] = p.now
	}
}

// sentTime is when a publish, numbered from 1, was sent or due.
func (p *producer) sentTime(publish uint64) time.Duration {
	if p.pace.interval > 0 {
		return p.pace.due(publish - 1)
	}
	return p.sentAt[publish%p.window]
}

// settle takes a confirm. Tags count from 1 on each link.
func (p *producer) settle(tag uint64, multiple bool) error {
	if p.window == 0 {
		return permanent{errors.New("received a confirm, but confirms are not enabled")}
	}
	if err := p.confirms.Settle(tag, multiple, p.sent.Load()-p.base); err != nil {
		return permanent{err}
	}
	return nil
}

// refuse takes a negative confirm.
func (p *producer) refuse(tag uint64, multiple bool) error {
	n, err := p.doubt(&p.doubts.refused, tag, multiple)
	p.refused += n
	return err
}

// doubt settles publishes that the broker has not taken on, adds them to a set, and returns their number.
func (p *producer) doubt(set *track, tag uint64, multiple bool) (n uint64, err error) {
	p.doubts.mu.Lock()
	defer p.doubts.mu.Unlock()
	timed := p.confirms.Each
	p.confirms.Each = func(publish uint64) {
		sequence := p.first + p.base + publish - 1
		set.add(sequence)
		p.excused.Add(uint64(len(p.routes[p.workload.routeIndex(int(p.number), sequence, len(p.routes))].queues)))
		n++
		if timed != nil {
			timed(publish)
		}
	}
	err = p.settle(tag, multiple)
	p.confirms.Each = timed
	return n, err
}

// writeOff does not send the unconfirmed messages again, so every repeat that a consumer sees is the broker's.
func (p *producer) writeOff() {
	if p.window == 0 {
		p.doubts.mu.Lock()
		defer p.doubts.mu.Unlock()
		p.doubts.unasked = p.next()
		return
	}
	if !p.stranded {
		p.served, p.stranded = p.waitingSince(), true
	}
	p.confirms.Each = nil                           // they have no latency
	n, _ := p.doubt(&p.doubts.unconfirmed, 0, true) // settling all that was sent cannot fail
	sent := p.sent.Load()
	p.answered.Add(sent - p.confirmed.Swap(sent) - n)
}

func (p *producer) finished() bool { return p.done }

func (p *producer) turn() {
	floor, before := p.base+p.confirms.Floor(), p.confirmed.Load()
	if p.window == 0 || p.ended.Load() || floor <= before {
		return
	}
	if p.outages != nil {
		p.noteWait()
	}
	p.answered.Add(floor - before)
	p.confirmed.Store(floor)
	p.notify()
}

// waitingSince returns when the producer began to wait for its next confirm.
func (p *producer) waitingSince() time.Duration {
	if p.pace.interval > 0 && !p.stranded {
		return max(p.served, p.pace.due(p.confirmed.Load()))
	}
	return p.served
}

// noteWait records the wait for a confirm as an outage, if it was long or the link broke meanwhile.
func (p *producer) noteWait() {
	since, now := p.waitingSince(), p.clock.now()
	if now-since >= longWait || p.stranded && since <= p.link.opened {
		p.outages.add(Outage{At: since, Length: now - since, Cause: causeNoConfirms})
	}
	p.served, p.stranded = now, false
}

// notify wakes the sender.
func (p *producer) notify() {
	select {
	case p.moved <- struct{}{}:
	default: // it has not seen the last move yet
	}
}

func (p *producer) lost() {
	if !p.ended.Load() {
		close(p.moved)
	}
}
