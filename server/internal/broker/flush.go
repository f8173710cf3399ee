package broker

import (
	"errors"
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// maxBatchBytes is how large a batch may get before it is flushed early.
const maxBatchBytes = 1 << 20

// Full reports whether the staged work must be flushed before the next publish.
func (c *Connection) Full() bool {
	return c.batch.Len() > maxBatchBytes || c.batch.Wide() || c.batch.MustEnd()
}

// Flush appends the staged batch to the log and applies it to the queues, with one append and under one lock.
//
// [SettleErrors] name the channels that settled unknown deliveries; everything else has taken effect. After [wal.ErrFull] the batch stays
// staged, for another Flush or for [Connection.Drop]. After any other error, nothing of the batch is stored or will be confirmed.
func (c *Connection) Flush() error {
	c.replies.flush()
	c.routes.park()
	c.publishing.Load().flush()
	c.routeCounts.flushDestinations()
	c.settlements.logSafe()
	if c.batch.Count() == 0 {
		c.routeCounts.flushSources()                               // of transactions
		if c.confirming.pending() && c.vhost.broker.term.Ended() { // the next leader may route or admit what this one did not
			c.Drop()
			return ErrNotLeader
		}
		err := c.FlushSettles()
		c.Confirms.register(0)
		return err
	}
	durable := c.batch.Durable
	c.batch.Durable = false // the sync is requested below, possibly with a delay
	stored, err := c.commitBatch()
	if err != nil {
		c.batch.Durable = c.batch.Durable || durable
		if c.retrying = errors.Is(err, wal.ErrFull); !c.retrying {
			c.Drop()
		}
		return err
	}
	c.appended = stored.Last
	c.notePublisherLocked(&c.batch, stored)
	if r := c.replay; r != nil {
		r.count(&c.batch, r.staged)
	}
	c.routeCounts.flushSourcesLocked()
	// Even a transient duplicate is confirmed only once its original is safe.
	if c.confirming.pending() && (c.batch.HasDuplicates() || c.batch.KeptLate()) {
		durable = true
		c.Confirms.awaitWholeBatch()
	}
	if b := c.vhost.broker; durable && b.cfg.Sync == wal.SyncDisk {
		delay := c.Throttle.syncDelay()
		c.Throttle.timeConfirm(stored.Last, delay, stored.Time)
		b.log.SyncWithin(delay)
	}
	c.endRationsLocked() // a message with a TTL of 0 must find a consumer that can take it (TTL-04)
	c.settlements.commitSafeLocked()
	now := stored.Time
	if c.retrying { // messages may have expired while the disk was full
		now, c.retrying = c.vhost.broker.Now(), false
	}
	err = c.settlements.applyLocked(now)
	many := c.vhost.Queues.Agenda.ManyDeaths()
	c.vhost.unlockAndSend(now, true)
	c.Throttle.countBatch(c.batch.Len(), durable, now)
	if c.batch.Rerouted {
		c.Confirms.awaitWholeBatch()
	}
	c.Confirms.register(stored.First)
	c.host.IndexMemory.Check()
	if many {
		c.awaitDeadLetters()
	}
	c.Drop()
	return err
}

// commitBatch appends the connection's batch. Like [state.Batch.Commit], it returns with the state lock held unless it fails.
func (c *Connection) commitBatch() (stored state.Committed, err error) {
	switch {
	case c.borrowed.pending():
		stored, err = c.borrowed.commit()
	case c.transactional != nil && c.transactional.onlyDecisions():
		stored, err = c.vhost.commitDecisions(&c.batch)
	default:
		stored, err = c.batch.Commit(c.vhost.broker.publishLog, c.host)
	}
	if err == nil && c.transactional != nil {
		c.transactional.committed()
	}
	return stored, err
}

// awaitDeadLetters pauses a publisher that overflows a queue faster than the dead-letter worker can follow, because the backlog would
// fill the disk. It waits until the worker has taken as many messages as the batch had. A timeout keeps the connection responsive.
func (c *Connection) awaitDeadLetters() {
	const timeout, interval = time.Second, 5 * time.Millisecond
	var full *queue.Queue
	var upTo uint64
	for waited := time.Duration(0); waited < timeout; waited += interval {
		c.vhost.LockQueues()
		if full == nil {
			if full = c.fullQueueLocked(); full != nil {
				taken, _ := full.Letters()
				upTo = taken + uint64(c.batch.Messages())
			}
		}
		caughtUp := full == nil
		if !caughtUp {
			taken, behind := full.Letters()
			caughtUp = !behind || taken >= upTo
		}
		c.vhost.UnlockQuiet()
		if caughtUp {
			return
		}
		select {
		case <-c.vhost.broker.stop:
			return
		case <-time.After(interval):
		}
	}
}

// fullQueueLocked returns a queue of the batch whose dead-letter backlog is full, or nil.
func (c *Connection) fullQueueLocked() *queue.Queue {
	for q := range c.batch.Queues {
		if _, behind := q.Letters(); behind {
			return q
		}
	}
	return nil
}

// Drop discards the staged publishes: they are not stored and will not be confirmed. Later publishes on their sessions are not confirmed
// either, because a confirm covers all earlier numbers. The caller is about to close.
func (c *Connection) Drop() {
	c.replies.flush()
	c.batch.Reset()
	if c.replay != nil {
		c.replay.staged = 0
	}
	if c.borrowed.pending() {
		c.borrowed.end()
	}
	if c.transactional != nil {
		c.transactional.resetSteps()
	}
	c.settlements.rollBackSafe()
	c.confirming.drop()
}
