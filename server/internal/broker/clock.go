package broker

import (
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/chans"
)

// clock wakes the queues whose messages, or who themselves, expire, and looks for deliveries that were not
// settled in time. It is a goroutine of its own that sleeps until the earliest of these times.
type clock struct {
	broker *Broker
	kick   chan struct{} // capacity 1: an earlier time than the one slept for
	time   *brokerTime

	mu struct {
		sync.Mutex
		until int64 // ms; what is slept for, 0 for nothing
	}
}

func newClock(b *Broker) *clock {
	return &clock{broker: b, kick: make(chan struct{}, 1), time: newBrokerTime(b.cfg.Clock)}
}

// look accounts for the time for which the machine was suspended, in which timers stand still. It comes with each look
// for alarms, so an idle broker does not wake more often for it.
func (c *clock) look() {
	if c.time.look() {
		chans.Signal(c.kick)
	}
	c.time.compare(c.broker.logger)
}

// before says that something is to be done at a time.
func (c *clock) before(at int64) {
	c.mu.Lock()
	earlier := c.mu.until == 0 || at < c.mu.until
	if earlier {
		c.mu.until = at
	}
	c.mu.Unlock()
	if earlier {
		chans.Signal(c.kick)
	}
}

// WakeAt implements [state.Leader].
func (vh *VHost) WakeAt(ms int64) { vh.broker.clock.before(ms) }

// longestSleep is how long the clock sleeps at most, in ms: it is a number that a duration can hold.
const longestSleep = 24 * 60 * 60 * 1000

func (c *clock) run(stop <-chan struct{}) {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	defer timer.Stop()
	for {
		select {
		case <-stop:
			return
		case <-c.kick:
		case <-timer.C:
			c.tick(c.broker.Now())
		}
		c.mu.Lock()
		until := c.mu.until
		c.mu.Unlock()
		if until != 0 {
			timer.Reset(time.Duration(min(until-c.broker.Now(), longestSleep)) * time.Millisecond)
		}
	}
}

// tick lets expire what is due, and finds the next time.
func (c *clock) tick(now int64) {
	c.mu.Lock()
	c.mu.until = 0
	c.mu.Unlock()
	for vh := range c.broker.hosts {
		vh.LockQueues()
		vh.Queues.Agenda.Tick(now)
		expired, look := vh.Queues.Agenda.TakeExpired(), vh.Queues.Agenda.NextTimeoutCheck()
		sweep := vh.SweepWindows(now)
		forget := vh.SweepBranches(now)
		vh.unlockAndDispatchAt(now) // says the next time
		if sweep != 0 {
			c.before(sweep)
		}
		if forget != 0 {
			c.before(forget)
		}
		vh.tickCheckBacks(now)
		if look != 0 && look <= now {
			look = vh.look(now)
		}
		if look != 0 {
			c.before(look)
		}
		vh.expireXA(now)
		vh.DeleteUnused(expired)
	}
}
