package frontend

import (
	"errors"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/transport"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// maxThrottle bounds the delay of one read, which may hold acks or requests that others wait for.
	maxThrottle = time.Second
	// RetryInterval is how often a waiting connection checks for a changed rate limit or for room in the log.
	RetryInterval = 250 * time.Millisecond
	// alarmInterval is how often a blocked connection calls its handler, which may check for a hang-up.
	alarmInterval = time.Second
)

// Throttle is called after each read, with the bytes about to be handled and the broker's time. It delays a heavy
// publisher while light ones are active or the log is behind, and reports whether it did. The delay is milliseconds,
// so the client is not told. The caller handles the input even if the connection was interrupted meanwhile.
func (c *Conn) Throttle(bytes int, now int64) bool {
	if c.Client == nil {
		return false
	}
	if c.turn = 0; c.Client.Throttle.ShouldPause(now) {
		c.awaitTurn(bytes)
	}
	c.limited = c.Client.Quota.Limited()
	return c.turn > 0
}

func (c *Conn) awaitTurn(bytes int) {
	began := time.Now()
	pause, next := c.Client.Throttle.Turn(bytes)
	held := pause > 0
	if c.turn = next; held {
		c.sleep(nil, pause)
	}
	for now := c.Config.Broker.Now(); c.Client.Throttle.ShouldPause(now); now = c.Config.Broker.Now() {
		eased := c.Client.Throttle.LogBackpressure(now)
		if held = held || eased != nil; eased == nil || !c.sleep(eased, maxThrottle-time.Since(began)) {
			break
		}
	}
	yielded := time.Now()
	transport.Yield()
	c.Client.Throttle.EndTurn(time.Since(yielded))
	if held {
		c.Client.Throttle.NotePause(time.Since(began))
	}
}

// Spend counts a published message against the rate limits, and reports whether the caller must call KeepRate.
func (c *Conn) Spend(bytes int) bool { return c.SpendMany(1, bytes) }

// SpendMany is Spend for several messages.
func (c *Conn) SpendMany(messages, bytes int) bool {
	c.limited = c.limited || c.Client.Quota.IndexFull()
	return c.limited && c.Client.Quota.SpendMany(messages, bytes)
}

// KeepRate waits while the user or virtual host has published more than a limit allows. It calls flush first, so that
// earlier messages are confirmed meanwhile. The client is not told.
func (c *Conn) KeepRate(flush func() error) error {
	if !c.limited {
		return nil
	}
	wait := c.Client.Quota.Pay()
	if wait == 0 {
		return nil
	}
	err := flush()
	for until := time.Now().Add(wait); err == nil && wait > 0 && c.Client.Quota.StillPaused(); wait = time.Until(until) {
		step := min(wait, RetryInterval)
		c.noteHeldBack(step)
		err = c.Wait(nil, step)
	}
	return err
}

// noteHeldBack shows operators that a limit delays the connection for d.
func (c *Conn) noteHeldBack(d time.Duration) {
	now := c.Config.Broker.Now()
	c.Client.Quota.NotePause(now + d.Milliseconds())
	if limit := c.Client.Quota.PausedBy(now); limit != c.loggedRate { // once, not for each message
		c.loggedRate = limit
		c.Logger().Info("connection throttled: it exceeds a publishing limit", "limit", limit)
	}
}

// KeepRateToEnd is KeepRate for a protocol that loses no message which it has read. A client that has hung up is read to the end at the
// allowed rate, and after a shutdown or a broken socket the rest of the buffer is handled at once. Only a full index cannot take that: the
// connection then ends as it does during an alarm, and the rest is never confirmed.
func (c *Conn) KeepRateToEnd(flush func() error) error {
	if c.leaving {
		return nil
	}
	err := c.KeepRate(flush)
	if (errors.Is(err, ErrShutdown) || errors.Is(err, net.ErrClosed)) && !c.Client.Quota.IndexFull() {
		return nil
	}
	return err
}

// Leave says that the connection is ending: it no longer waits for a rate limit or for room in the log.
func (c *Conn) Leave() { c.leaving = true }

// Leaving reports whether Leave has been called.
func (c *Conn) Leaving() bool { return c.leaving }

// AwaitAlarms blocks the connection until no alarm is active (CONN-20, CONN-22). Deliveries, confirms and heartbeats
// are still sent.
func (c *Conn) AwaitAlarms() error {
	for {
		active, changed := c.Config.Alarms.Look()
		c.SetBlocked(active)
		if active == 0 {
			return nil
		}
		if err := c.Wait(changed, alarmInterval); err != nil {
			return err
		}
	}
}

// AwaitRoom retries an append that failed with [wal.ErrFull] until the log has room. It raises the disk alarm for all
// connections meanwhile, and leaves this one blocked. If the connection must end first, the staged messages are
// dropped: none of them was confirmed.
func (c *Conn) AwaitRoom(retry func() error) error {
	if c.leaving {
		c.Client.Drop()
		return wal.ErrFull
	}
	defer c.Config.Alarms.Full()()
	c.SetBlocked(c.Config.Alarms.Active())
	for {
		if err := c.Wait(nil, RetryInterval); err != nil {
			c.Client.Drop()
			return err
		}
		if err := retry(); !errors.Is(err, wal.ErrFull) {
			return err
		}
	}
}

// SetBlocked records which alarms block the connection, 0 for none, and reports a change to the log and the handler.
func (c *Conn) SetBlocked(by alarm.Set) {
	if c.facts.Blocked.Swap(by != 0) == (by != 0) {
		return
	}
	if by != 0 {
		c.Logger().Info("connection is blocked", "reason", by.String())
	} else {
		c.Logger().Info("connection is unblocked")
	}
	c.handler.Blocked(by)
}
