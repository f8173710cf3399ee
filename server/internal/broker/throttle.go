package broker

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Flow control. All publishers share the CPUs and the log's lock, syncs and preallocated segments. A publisher at full
// speed uses all of these, and light publishers would see the same latency as it does. So while a light publisher is
// active, a heavy one pauses before it handles its input:
//
//   - until its turn comes: heavy publishers share a rate, which rises while latency stays low (see throttle_allowance.go);
//   - while the log is about to run out of segments: an append would then block, and block all other publishers too;
//   - while the light publisher needs syncs and the next sync already has a lot of data to write.
//
// Without an active light publisher, a heavy one pauses only for a regrouping: see [wal.Log.AwaitsRegrouping]. The gap between light and heavy is wide, so publishers with
// similar rates never throttle each other. Rates are per connection. A connection that only consumes and acks is
// neither light nor heavy. Nor is one that waits for each confirm before it sends the next message, however large:
// others wait for at most one of its messages, and would wait just as long for each if it sent fewer per second.
//
// On a slow disk, many connections fill it long before one of them is heavy. So a connection that does not wait for its confirms is also
// throttled if syncs are slow and it sends several times more than the lightest publisher: see [flow.crowds]. The disk's queue takes long
// to drain, so that lasts for two windows after the light publisher's last batch.
//
// Tried and rejected: a single threshold of 6 MiB/s between light and heavy, or treating every connection as light
// until it has published that much (ordinary publishers throttled each other and lost 25 to 40%); creating segments at
// nice 10 (p99 of 12 ms, once 100 ms).
const (
	// lightRate is the most bytes per second that a light publisher sends, in both the previous and the current window.
	lightRate = 4 << 20
	// heavyRate is the fewest bytes per second that a heavy publisher sends, excluding time spent throttled.
	heavyRate = heavyFactor * lightRate
	// heavyFactor is the gap between a light publisher's rate and that of those which are throttled for it.
	heavyFactor = 8
	// crowdRate is the fewest bytes per second of a connection that is throttled because syncs are slow.
	crowdRate = 256 << 10
	// crowdMemory is how long such a connection counts as one after the last sign of it, in ms.
	crowdMemory = 10 * flowWindow
	// flowWindow is the period over which bytes are counted, in ms. A connection that is silent for two windows counts as
	// new again, because its next burst may be of any size.
	flowWindow = 1000
	// lightMemory is how long a light publisher counts as active after a batch, in ms.
	lightMemory = 100
	// turnRate is the default for the lowest rate that all heavy publishers share, in bytes per second per CPU.
	turnRate = 16 << 20
	// longestTurn bounds the wait for a turn.
	longestTurn = 100 * time.Millisecond
	// shortestTurn is the shortest wait that Go's timers can keep. Shorter ones add up.
	shortestTurn = time.Millisecond
	// turnBytes is [allowance.bytes] at the lowest rate.
	turnBytes = 64 << 10
	// leastTurnBytes is the smallest share of that.
	leastTurnBytes = 16 << 10
)

// Throttle keeps a busy connection from slowing down light publishers, and lets a steady publisher's messages share syncs. Its
// measurements of publishes, flow and stride, are in the connection's reader so that an idle connection frees them.
type Throttle struct {
	conn  *Connection
	drain drain
}

// flow measures a connection's publish rate. It is owned by the connection's reader.
type flow struct {
	since         int64 // start of the window, in ms; 0 before the first publish
	bytes         int64 // published in this window
	pipelined     int64 // part of bytes sent without waiting for earlier confirms
	paused        int64 // time spent throttled in this window, in ms
	rate          int64 // bytes per second in the previous window; negative if there was none
	pipelinedRate int64 // pipelined bytes per second in the previous window
	lightSince    int64 // when it last counted as light, in ms
	slowSyncs     int64 // the log's time in slow syncs at the start of the window, in ms
	crowdsUntil   int64 // see crowds
}

// count accounts for a batch. lockstep means that the batch is a single message, sent after all earlier ones were confirmed. slowSyncs
// is the log's total time in slow syncs, in ms.
func (f *flow) count(bytes int, lockstep bool, now, slowSyncs int64) {
	switch elapsed, slow := now-f.since, slowSyncs-f.slowSyncs; {
	case f.since == 0, elapsed >= 2*flowWindow+f.paused+slow:
		*f = flow{since: now, rate: -1, lightSince: f.lightSince, slowSyncs: slowSyncs, crowdsUntil: f.crowdsUntil}
	case elapsed >= flowWindow:
		free := max(elapsed-f.paused, elapsed/16) // the clock is coarse
		if f.pipelined*1000/free >= crowdRate && (slow >= elapsed/4 || f.crowds(now) && f.paused >= elapsed/16) {
			f.crowdsUntil = now + crowdMemory
		}
		*f = flow{
			since: now, rate: f.bytes * 1000 / free, pipelinedRate: f.pipelined * 1000 / free,
			lightSince: f.lightSince, slowSyncs: slowSyncs, crowdsUntil: f.crowdsUntil,
		}
	}
	f.bytes += int64(bytes)
	if !lockstep {
		f.pipelined += int64(bytes)
	}
}

// light reports whether the connection's rate is low in both the current and the previous window.
func (f *flow) light() bool { return f.rate >= 0 && max(f.rate, f.bytes) < lightRate }

// beginsLight reports whether a connection in its first window has awaited each confirm, and sent little. That is too little evidence
// for throttling other publishers. It is enough for limiting reads, which costs little; and many connections never get a second window.
func (f *flow) beginsLight() bool { return f.rate < 0 && f.pipelined == 0 && f.bytes < lightRate }

// heavy reports whether the connection published heavily, without waiting for confirms, in the current or the previous window.
func (f *flow) heavy() bool { return max(f.pipelinedRate, f.pipelined) >= heavyRate }

// crowds reports whether the connection has recently pipelined into a queue at the disk. Throttling ends that queue, so this stays true
// for as long as the connection is held back.
func (f *flow) crowds(now int64) bool { return now < f.crowdsUntil }

// turns schedules heavy publishers. It is used by the connections' readers.
type turns struct {
	light    atomic.Int64 // time of the latest light publish, in ms
	durable  atomic.Int64 // time of the latest light publish that needed a sync
	waiting  atomic.Int64 // connections between Turn and EndTurn
	lightest lightest

	mu struct {
		sync.Mutex
		next time.Time // when the next heavy publisher may continue
	}
}

// lightest is the publisher with the lowest rate among the light ones that need syncs. Its fields may briefly describe different ones.
type lightest struct {
	flow atomic.Pointer[flow] // only compared
	rate atomic.Int64         // bytes per second
	at   atomic.Int64         // of its latest batch, in ms
}

func (l *lightest) active(now int64) bool { return now-l.at.Load() < 2*flowWindow }

// offer is called for a durable batch of a light publisher.
func (l *lightest) offer(f *flow, now int64) {
	if rate := max(f.rate, f.bytes); rate <= l.rate.Load() || l.flow.Load() == f || !l.active(now) {
		l.flow.Store(f)
		l.rate.Store(rate)
		l.at.Store(now)
	}
}

// crowdedBy reports whether a connection fills the disk, and sends several times more than the lightest publisher.
func (l *lightest) crowdedBy(f *flow, now int64) bool {
	return f.crowds(now) && l.active(now) && l.flow.Load() != f && max(f.pipelinedRate, f.pipelined) >= heavyFactor*l.rate.Load()
}

// lightActive reports whether a light publisher was active recently.
func (t *turns) lightActive(now int64) bool { return now-t.light.Load() < lightMemory }

// take reserves a time slot for bytes at the given rate, in bytes per second, and returns the delay until the slot
// starts.
func (t *turns) take(bytes int, now time.Time, rate int64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	wait := min(max(t.mu.next.Sub(now), 0), longestTurn)
	t.mu.next = now.Add(wait + time.Duration(bytes)*time.Second/time.Duration(rate))
	if wait < shortestTurn {
		return 0
	}
	return wait
}

// countBatch accounts for a batch that the connection has published.
func (t *Throttle) countBatch(bytes int, durable bool, now int64) {
	b := t.conn.vhost.broker
	if t.classify(bytes, durable, now, b.log.Sharing.SlowSyncTime()) && b.cfg.HeavyRate > 0 {
		b.log.Sharing.FavourSyncs()
	}
}

// classify counts a batch, and reports whether a light publisher waits for its sync. For an established one it reports that once in a
// millisecond at most.
func (t *Throttle) classify(bytes int, durable bool, now int64, slowSyncs time.Duration) bool {
	f, turns := &t.conn.flow, &t.conn.vhost.broker.turns
	f.count(bytes, t.conn.Confirms.inLockstep(), now, slowSyncs.Milliseconds())
	if !f.light() || f.lightSince == now {
		return durable && f.beginsLight()
	}
	f.lightSince = now
	turns.light.Store(now)
	if durable {
		turns.durable.Store(now)
		turns.lightest.offer(f, now)
	}
	return durable
}

// ShouldPause reports whether the connection must pause before it handles more input, because it is a heavy publisher or crowds the
// disk, and a light one or a regrouping needs it to. A connection that was itself light a moment ago does not wait for itself.
func (t *Throttle) ShouldPause(now int64) bool {
	f, b := &t.conn.flow, t.conn.vhost.broker
	switch {
	case b.cfg.HeavyRate <= 0:
		return false
	case b.log.AwaitsRegrouping() != nil && (f.heavy() || f.crowds(now)):
		return true
	}
	return f.heavy() && b.turns.lightActive(now) && now-f.lightSince >= lightMemory || b.turns.lightest.crowdedBy(f, now)
}

// delaysSyncs reports whether a light publisher may wait for a sync of what the connection publishes now.
func (t *Throttle) delaysSyncs(now int64) bool {
	turns := &t.conn.vhost.broker.turns
	return now-turns.durable.Load() < lightMemory || turns.lightest.crowdedBy(&t.conn.flow, now)
}

// Turn returns how long the connection must pause before it handles the given number of bytes, and how many it may read next.
// The caller must then call EndTurn. Connections that wait for the same sync continue together, so they share the allowance.
func (t *Throttle) Turn(bytes int) (pause time.Duration, next int) {
	b := t.conn.vhost.broker
	b.allowance.review(b.clock.time.elapsed())
	share := max(b.allowance.bytes()/b.turns.waiting.Add(1), leastTurnBytes)
	return b.turns.take(bytes, time.Now(), b.allowance.scale(b.sharedRate())), int(share)
}

// EndTurn ends a pause. It records how long the connection took to continue after it had let the others run.
func (t *Throttle) EndTurn(waitedForCPU time.Duration) {
	b := t.conn.vhost.broker
	b.turns.waiting.Add(-1)
	b.allowance.waitedForCPU(waitedForCPU)
}

// timeConfirm measures how long a durable batch takes to become safe, if that is what a light publisher would wait for.
func (t *Throttle) timeConfirm(last segment.LSN, delay time.Duration, now int64) {
	if b := t.conn.vhost.broker; b.allowance.probe.Load() == 0 && t.delaysSyncs(now) {
		b.allowance.startProbe(last, b.clock.time.elapsed()+delay)
		if b.term.Safe() >= last { // another sync has covered it, and the next may be far off
			b.allowance.probe.CompareAndSwap(uint64(last), 0)
		}
	}
}

// sharedRate returns the lowest rate that heavy publishers share, in bytes per second.
func (b *Broker) sharedRate() int64 { return b.cfg.HeavyRate * int64(runtime.GOMAXPROCS(0)) }

// LogBackpressure returns nil if the log can take more from a heavy publisher. Otherwise it returns a channel that is
// closed when that may have changed.
func (t *Throttle) LogBackpressure(now int64) <-chan struct{} {
	b := t.conn.vhost.broker
	if tight := b.log.Tight(); tight != nil {
		return tight
	}
	if regrouped := b.log.AwaitsRegrouping(); regrouped != nil {
		return regrouped
	}
	if !t.delaysSyncs(now) {
		return nil
	}
	return b.log.Behind(b.allowance.bytes())
}

// NotePause records that the connection was throttled for d.
func (t *Throttle) NotePause(d time.Duration) {
	t.conn.flow.paused += d.Milliseconds()
	t.conn.vhost.broker.allowance.held.Store(true)
}
