package broker

import (
	"runtime"
	"time"

	"github.com/millrace-mq/millrace/internal/platform"
)

// A consumer that drains a backlog hurts light publishers as a heavy publisher does (see throttle.go). Its writer never
// blocks, and if the backlog is on disk, its reads delay their syncs. So writers yield while a light publisher is active,
// and deliveries from disk are paced: see throttle_drain_rate.go.

const (
	// coldShare is the lowest rate of deliveries from disk, as a multiple of the heavy publishers' shared rate. The rate is
	// per connection: if many connections shared it, they would never catch up.
	coldShare = 2
	// coldCredit is the most oversleeping that is compensated for.
	coldCredit = time.Millisecond
	// maxGrowthCredit caps the credit that log growth can build up.
	maxGrowthCredit = 16 << 20
)

// Yield yields the CPU. A connection's writer calls it after each full buffer, because a goroutine that never blocks
// can keep Go from polling the network for 10 ms, and its thread holds the CPU for milliseconds.
func (t *Throttle) Yield() {
	if b := t.conn.vhost.broker; b.turns.lightActive(b.Now()) {
		yield()
	}
}

func yield() {
	runtime.Gosched()
	platform.YieldThread()
}

// SentCold is called by a connection's writer after it has sent bytes that were read from disk. It may sleep.
func (t *Throttle) SentCold(bytes int) {
	b := t.conn.vhost.broker
	if b.cfg.HeavyRate <= 0 || !b.turns.lightActive(b.Now()) {
		return
	}
	now := b.clock.time.elapsed()
	rate := b.drains.rate(now, coldShare*b.sharedRate(), b.log.SyncTimes)
	rest := t.drain.pause(int64(bytes), b.log.Written(), now, rate)
	if rest > 0 {
		time.Sleep(rest)
	} else {
		yield()
	}
	b.drains.rested(rest, b.clock.time.elapsed()-now)
}

// drain paces a connection's deliveries from disk. It is owned by the connection's writer.
type drain struct {
	next    time.Duration // when the writer may continue
	written int64         // log growth already used as credit
}

// pause accounts for sent bytes and returns how long to wait. Bytes up to the log's growth are free, so the backlog
// shrinks at the given rate however much is published.
func (d *drain) pause(bytes, written int64, now time.Duration, rate int64) time.Duration {
	d.written = max(d.written, written-maxGrowthCredit)
	free := min(bytes, written-d.written)
	bytes, d.written = bytes-free, d.written+free
	d.next = min(max(d.next, now-coldCredit)+time.Duration(bytes)*time.Second/time.Duration(rate), now+longestTurn)
	return max(d.next-now, 0)
}
