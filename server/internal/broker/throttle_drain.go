package broker

import (
	"runtime"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// A consumer that drains a backlog hurts light publishers as a heavy publisher does (see throttle.go). Its writer never
// blocks, and if the backlog is on disk, its reads delay their syncs. So writers yield while a light publisher is active,
// and deliveries from disk are paced: see throttle_drain_rate.go.

const (
	// coldShare is the lowest rate of deliveries from disk, as a multiple of the heavy publishers' shared rate. All connections share it.
	coldShare = 2
	// coldCredit is the most oversleeping that is compensated for.
	coldCredit = time.Millisecond
	// longestRest bounds a writer's wait. Many writers take long to have one turn each.
	longestRest = 500 * time.Millisecond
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
	rest := b.drains.pause(t.drain.excess(int64(bytes), b.log.Written(), now), now, rate)
	if rest > 0 {
		time.Sleep(rest)
	} else {
		yield()
	}
	b.drains.rested(rest, b.clock.time.elapsed()-now)
}

// drain is a connection's credit for deliveries from disk. It is owned by the connection's writer.
type drain struct {
	until   time.Duration // when the drain counts as ended
	written int64         // log growth already used as credit
}

// excess returns how many of the sent bytes must be paced. Bytes up to the log's growth during the drain are free for each connection, so
// every backlog shrinks however much is published.
func (d *drain) excess(bytes, written int64, now time.Duration) int64 {
	if now >= d.until {
		d.written = written
	}
	d.until, d.written = now+drainGap, max(d.written, written-maxGrowthCredit)
	free := min(bytes, written-d.written)
	d.written += free
	return bytes - free
}
