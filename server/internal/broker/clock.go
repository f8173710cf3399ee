package broker

import (
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// clock is the goroutine that expires messages and queues, and checks for ack timeouts. It sleeps until the earliest deadline.
type clock struct {
	broker *Broker
	kick   chan struct{} // capacity 1; makes the goroutine reset its timer
	time   *brokerTime

	mu struct {
		sync.Mutex
		until int64 // the next wake-up in ms, or 0 for none
	}
}

func newClock(b *Broker) *clock {
	return &clock{broker: b, kick: make(chan struct{}, 1), time: newBrokerTime(b.cfg.Clock)}
}

// checkSystemTime detects a suspension of the machine, during which timers stop, and a change of the system clock. It runs with each alarm
// check, so it costs an idle broker no extra wake-ups.
func (c *clock) checkSystemTime() {
	if c.time.addSuspension() {
		chans.Signal(c.kick)
	}
	c.time.warnIfChanged(c.broker.logger)
}

// AdjustTime moves the broker's time forward. If by is negative, the time stands still for that long instead. AdjustTime does not block.
func (b *Broker) AdjustTime(by time.Duration) {
	b.clock.time.origin.Add(by.Milliseconds())
	chans.Signal(b.clock.kick)
}

// wakeAt requests a tick no later than the given time in ms.
func (c *clock) wakeAt(at int64) {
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
func (vh *VHost) WakeAt(ms int64) { vh.broker.clock.wakeAt(ms) }

// longestSleep caps a sleep, in ms, so that it cannot overflow a time.Duration.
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

// tick runs the work that is due, and schedules the next tick.
func (c *clock) tick(now int64) {
	c.mu.Lock()
	c.mu.until = 0
	c.mu.Unlock()
	for vh := range c.broker.hosts {
		vh.LockQueues()
		vh.Queues.Agenda.Tick(now)
		expired, check := vh.Queues.Agenda.TakeExpired(), vh.Queues.Agenda.NextTimeoutCheck()
		sweeps := [...]int64{vh.Windows.Sweep(now), vh.Branches.Sweep(now), vh.ClientKeys.Sweep(now)}
		vh.UnlockAndDispatchAt(now) // also schedules the queues' next timer
		for _, next := range sweeps {
			if next != 0 {
				c.wakeAt(next)
			}
		}
		vh.tickCheckBacks(now)
		if check != 0 && check <= now {
			check = vh.checkTimeouts(now)
		}
		if check != 0 {
			c.wakeAt(check)
		}
		vh.expireXA(now)
		vh.DeleteUnused(expired)
	}
}
