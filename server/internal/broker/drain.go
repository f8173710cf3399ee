package broker

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// A consumer of a backlog is to light publishers what a flood is (flow.go): its connection's writer never waits, and if the backlog is
// on disk, their syncs wait behind its reads. So while a light publisher is at work, writers give way.

const (
	// coldShare is how many times the rate of all heavy publishers one connection may be sent from disk. Connections do not share it:
	// many of them would never catch up.
	coldShare = 2
	// coldCredit is how much of a sleep that was too long is made up for.
	coldCredit = time.Millisecond
	// mostFree is how much of the log's growth can be saved up.
	mostFree = 16 << 20
)

// MakeWay is called by a connection's writer after each full buffer. A goroutine that never waits can keep Go from looking at the
// network for 10 ms, and its thread keeps the processor for milliseconds.
func (c *Connection) MakeWay() {
	if b := c.vhost.broker; b.turns.lightAtWork(b.Now()) {
		runtime.Gosched()
		_, _ = unix.RawSyscallNoError(unix.SYS_SCHED_YIELD, 0, 0, 0)
	}
}

// SentCold is called by a connection's writer when it has sent bytes that came from the disk. It may sleep.
func (c *Connection) SentCold(bytes int) {
	if b := c.vhost.broker; b.cfg.HeavyRate > 0 && b.turns.lightAtWork(b.Now()) {
		time.Sleep(c.drain.rest(int64(bytes), b.log.Written(), b.clock.time.elapsed(), coldShare*b.sharedRate()))
	}
}

// drain paces what a connection is sent from disk. Owned by its writer.
type drain struct {
	next    time.Duration // when it may go on
	written int64         // how much of the log's growth has been set off
}

// rest accounts for bytes that were sent, and returns how long to wait. As much as the log has grown by is free, so the backlog shrinks
// at the rate whatever is published.
func (d *drain) rest(bytes, written int64, now time.Duration, rate int64) time.Duration {
	d.written = max(d.written, written-mostFree)
	free := min(bytes, written-d.written)
	bytes, d.written = bytes-free, d.written+free
	d.next = min(max(d.next, now-coldCredit)+time.Duration(bytes)*time.Second/time.Duration(rate), now+longestTurn)
	return max(d.next-now, 0)
}
