package amqp1

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/wal"
)

// deferral is the state of publishes that stay staged because the log has no room for them.
type deferral struct {
	clearAlarm func()
	due        atomic.Bool // it is time for the next attempt
}

// flush passes the staged work to the broker. If the log has no room, it waits.
func (c *conn) flush() error {
	err := c.flushOnce()
	if errors.Is(err, wal.ErrFull) {
		c.flushSettles() // they may be what makes room
		err = c.AwaitRoom(c.Client.Flush)
	}
	c.endDeferral()
	return err
}

// tryFlush is flush, except that publishes for which the log has no room stay staged, and are not confirmed yet. The connection is still
// read, since its consumers may be the ones to free space (A1-CONN-13). The alarm withdraws all credit, and checkAlarms bounds the batch.
func (c *conn) tryFlush() error {
	if c.deferred == nil || c.deferred.due.Swap(false) {
		if err := c.flushOnce(); !errors.Is(err, wal.ErrFull) {
			c.endDeferral()
			return err
		}
		if c.deferred == nil {
			c.deferred = &deferral{clearAlarm: c.Config.Alarms.Full()}
		}
		d := c.deferred
		time.AfterFunc(frontend.RetryInterval, func() {
			d.due.Store(true)
			c.Wake()
		})
	}
	if !c.Client.Memory.HasSpare() {
		return c.flush()
	}
	c.flushSettles()
	return nil
}

func (c *conn) flushOnce() error {
	for _, s := range c.confirming {
		s.awaitStaged()
	}
	clear(c.confirming)
	c.confirming, c.settles = c.confirming[:0], 0
	return c.Client.Flush()
}

func (c *conn) endDeferral() {
	if c.deferred != nil {
		c.deferred.clearAlarm()
		c.deferred = nil
	}
}
