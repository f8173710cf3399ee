package broker

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Flow control. All publishers share the processors, the log's lock, its syncs, and the segments that are made ahead
// of it. One that publishes as fast as it can takes all of them, and those that publish little would wait as long as
// it does. So while a light publisher is at work, a heavy one stands still before it handles what it has read,
//
//   - until its turn comes: heavy ones share a rate, so that processors and disk are free most of the time;
//   - while little room is left before appends come to wait for a segment: it would wait there, but with all others;
//   - while the light one needs syncs and much has been appended that the next one must bring to disk.
//
// Where no light publisher is at work nobody is held back. Between light and heavy is a wide gap, so those that publish
// about equally much never hold each other back. It is the connection that counts; one that only consumes and
// acknowledges is neither. Nor is one that sends a message when the one before is confirmed, however large: others wait
// for one message of it at most, and would wait as long for each if there were fewer of them in a second.
//
// Tried and dropped: one bound of 6 MiB a second between light and heavy, or to count every connection as light until it has
// published that much (ordinary loads of several publishers held each other back and lost 25 to 40 %); no bound for what waits
// for a sync, or reads of 256 KiB while held back (a higher p99 for the light ones); making segments at nice 10 (a p99 of 12 ms,
// once of 100).
const (
	// lightRate is how many bytes a second a light publisher brings at most, in the last window and in this one.
	lightRate = 4 << 20
	// heavyRate is how many a heavy one brings at least, reckoned without the time for which it was held back.
	heavyRate = 8 * lightRate
	// flowWindow is for how long bytes are counted, in ms. Who brought nothing for two of them is new again: with what
	// begins now it may be about to become anything.
	flowWindow = 1000
	// lightMemory is for how many ms after a batch its light publisher is at work.
	lightMemory = 100
	// turnRate is how many bytes a second all heavy publishers may bring together, for each processor, unless Config
	// says otherwise. With twice as much the others' p99 is three times that alone.
	turnRate = 16 << 20
	// longestTurn bounds the wait for a turn.
	longestTurn = 100 * time.Millisecond
	// maxUnsynced is how much may wait for a sync when a heavy one goes on. What it has read is added to that.
	maxUnsynced = 64 << 10
)

// flow tells how much a connection publishes. It is owned by the connection's reader.
type flow struct {
	since      int64 // when the counting began, in ms; 0: it has published nothing
	bytes      int64 // published since then
	pushed     int64 // of these, what came before all earlier publishes were confirmed
	held       int64 // for how many ms since then it was held back
	rate       int64 // bytes a second in the window before; negative if there was none
	push       int64 // pushed bytes a second, then
	lightSince int64 // when it counted as light, in ms
}

// count accounts for a batch. patient says that it is one message, which came when all before it were confirmed.
func (f *flow) count(bytes int, patient bool, now int64) {
	switch elapsed := now - f.since; {
	case elapsed >= 2*flowWindow+f.held:
		*f = flow{since: now, rate: -1, lightSince: f.lightSince}
	case elapsed >= flowWindow:
		free := max(elapsed-f.held, elapsed/16) // the clock is coarse
		*f = flow{since: now, rate: f.bytes * 1000 / free, push: f.pushed * 1000 / free, lightSince: f.lightSince}
	}
	f.bytes += int64(bytes)
	if !patient {
		f.pushed += int64(bytes)
	}
}

// light reports whether the connection publishes little, and did so before.
func (f *flow) light() bool { return f.rate >= 0 && max(f.rate, f.bytes) < lightRate }

// heavy reports whether it publishes much without waiting for confirms, or did so before.
func (f *flow) heavy() bool { return max(f.push, f.pushed) >= heavyRate }

// turns is what heavy publishers wait for. Connections' readers call it.
type turns struct {
	light   atomic.Int64 // when a light publisher brought something, in ms
	durable atomic.Int64 // when that had to be synced

	mu struct {
		sync.Mutex
		next time.Time // when another heavy one may go on
	}
}

// lightAtWork reports whether a light publisher has brought something a moment ago.
func (t *turns) lightAtWork(now int64) bool { return now-t.light.Load() < lightMemory }

// take reserves the time that so many bytes take at a rate of bytes a second, and returns how long it is until that
// begins.
func (t *turns) take(bytes int, now time.Time, rate int64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	wait := min(max(t.mu.next.Sub(now), 0), longestTurn)
	t.mu.next = now.Add(wait + time.Duration(bytes)*time.Second/time.Duration(rate))
	return wait
}

// brought accounts for what the connection has published.
func (c *Connection) brought(bytes int, durable bool, now int64) {
	f, t := &c.flow, &c.vhost.broker.turns
	f.count(bytes, c.patient(), now)
	if !f.light() || f.lightSince == now {
		return
	}
	f.lightSince = now
	t.light.Store(now)
	if durable {
		t.durable.Store(now)
	}
}

// patient reports whether the batch is one message that will be confirmed, and nothing before it waits for that.
func (c *Connection) patient() bool {
	if c.batch.Messages() != 1 || len(c.confirming) != 1 {
		return false
	}
	c.confirms.Lock()
	defer c.confirms.Unlock()
	return len(c.confirms.waiting) == 0
}

// ShouldThrottle reports whether the connection is to stand still before it handles more: it publishes much and somebody else
// little. One that was light itself a moment ago does not wait for itself.
func (c *Connection) ShouldThrottle(now int64) bool {
	return c.vhost.broker.cfg.HeavyRate > 0 && c.flow.heavy() && c.vhost.broker.turns.lightAtWork(now) && now-c.flow.lightSince >= lightMemory
}

// Turn is for how long the connection stands still before it handles so many bytes.
func (c *Connection) Turn(bytes int) time.Duration {
	b := c.vhost.broker
	return b.turns.take(bytes, time.Now(), b.sharedRate())
}

// sharedRate is the bytes a second that heavy publishers share.
func (b *Broker) sharedRate() int64 { return b.cfg.HeavyRate * int64(runtime.GOMAXPROCS(0)) }

// LogBackpressure returns nil if the log is fit for more from a heavy publisher. Else the channel that it returns is closed when
// that may have changed.
func (c *Connection) LogBackpressure(now int64) <-chan struct{} {
	t, log := &c.vhost.broker.turns, c.vhost.broker.log
	if tight := log.Tight(); tight != nil {
		return tight
	}
	if now-t.durable.Load() >= lightMemory {
		return nil
	}
	return log.Behind(maxUnsynced)
}

// Held says for how long the connection stood still.
func (c *Connection) Held(d time.Duration) { c.flow.held += d.Milliseconds() }
