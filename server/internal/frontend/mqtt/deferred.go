package mqtt

import (
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// During an alarm and at max-stored-bytes, publishes are deferred but later packets are still handled: acks free up space, and a
// client whose pings go unanswered would reconnect.

// maxDeferred is how many bytes of publishes may be deferred during an alarm before reading stops.
const maxDeferred = 64 << 10

func (c *conn) mustDefer() bool { return c.Config.Alarms.Active() != 0 || c.Client.Quota.StorageFull() }

// deferPublish keeps a publish for later; wire is the whole packet.
func (c *conn) deferPublish(wire []byte) error {
	c.deferred = append(c.deferred, wire...)
	for c.pollDeferred(); !c.mayDeferMore(); {
		if err := c.awaitDeferred(c.mayDeferMore); err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) mayDeferMore() bool {
	n := len(c.deferred)
	if c.Config.Alarms.Active() == 0 {
		return c.MayPostpone(n)
	}
	return n <= maxDeferred && (n <= countStep || c.Client.Memory.HasSpare())
}

// pollDeferred shows why publishes are deferred, and makes the reader try them again soon.
func (c *conn) pollDeferred() {
	active := c.Config.Alarms.Active()
	c.SetBlocked(active)
	if active == 0 && c.Client.Quota.StorageFull() {
		c.PollStorage()
	}
	c.SetReadDeadline(time.Now().Add(pollInterval))
}

// finishDeferred handles all deferred publishes of a client that is leaving.
func (c *conn) finishDeferred() (err error) {
	for len(c.deferred) > 0 && err == nil {
		if c.Config.Alarms.Active() == 0 && c.Client.HasUnacked() { // to wait would keep those deliveries from being settled
			return c.publishDeferred(true)
		}
		err = c.awaitDeferred(c.Client.HasUnacked)
	}
	return err
}

// awaitDeferred blocks until it can handle deferred publishes, and does so. done ends a wait for max-stored-bytes early.
func (c *conn) awaitDeferred(done func() bool) error {
	if err := c.AwaitStorage(c.flush, done); err != nil {
		return err
	}
	if err := c.AwaitAlarms(); err != nil {
		return err
	}
	return c.publishDeferred(c.Interrupted() != nil || c.Broken())
}

// publishDeferred publishes the deferred packets that need not wait any longer, or all of them.
func (c *conn) publishDeferred(all bool) error {
	c.lastInput = c.server.broker.Now()
	for len(c.deferred) > 0 && (all || !c.mustDefer()) {
		p, n, err := mqtt.ParsePacket(c.deferred, c.version, c.server.cfg.MaxPacket)
		if c.deferred = c.deferred[n:]; err == nil {
			err = c.publish(p)
		}
		if err == nil && c.Client.Full() {
			err = c.flush()
		}
		if err != nil {
			c.deferred = nil
			return err
		}
	}
	if len(c.deferred) > 0 {
		c.pollDeferred()
	} else {
		c.deferred = nil
		c.SetBlocked(0)
		c.SetReadDeadline(c.nextCheck())
	}
	return c.flush()
}
