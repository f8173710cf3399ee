package broker

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// Consume starts a subscription. started is called once it can no longer fail, before the first delivery is made. The consumer gets a few
// messages at once, and more when [Connection.Handled] is called. Errors are *refusal.Error unless the log fails.
func (c *Connection) Consume(name string, consumer *queue.Consumer, started func()) error {
	vh := c.vhost
	name = router.CleanName(name)
	c.noteMoveAway(name, consumer)
	var enrolled *queue.Queue // the stream whose log has the consumer's place
	consumer.Gate = c.Rights.gate()
	for {
		generation, err := c.Rights.mayRead(name)
		if err == nil {
			err = c.Rights.maySubscribe(c.Permits, consumer)
		}
		if err != nil {
			return err
		}
		vh.Topology.RLock() // so that the queue is not deleted meanwhile
		q, err := c.FindLocked(name)
		if err == nil {
			err = vh.readArguments(q, consumer, c.Permits)
		}
		enrols := err == nil && q.Stream && consumer.Reading.Remembered && q != enrolled
		if err == nil && !enrols {
			err = c.consumeLocked(q, consumer, generation, started)
		}
		vh.Topology.RUnlock()
		if errors.Is(err, errAccessChanged) {
			continue
		}
		if !enrols {
			return err
		}
		if err := vh.enrol(q, consumer); err != nil {
			return err
		}
		enrolled = q
	}
}

// errAccessChanged makes Consume check the permission again.
var errAccessChanged = errors.New("permissions have changed")

// consumeLocked starts a subscription whose arguments have been read. generation is the result of mayRead. The topology lock is held for
// reading.
func (c *Connection) consumeLocked(q *queue.Queue, consumer *queue.Consumer, generation uint64, started func()) error {
	vh, name := c.vhost, q.Name
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	if !c.Rights.accessIsAt(generation) { // the review of that change may have missed this consumer
		return errAccessChanged
	}
	if consumer.Federates && q.Rules().Groups && consumer.Arguments[amqp.StrictDemandArgument] == false {
		consumer.Selector = nil // groups exclude selectors, and the link has room for unwanted messages
	}
	switch err := q.Consume(consumer); {
	case errors.Is(err, queue.ErrSharedLimit): // QOS-03
		return refusal.Errorf(refusal.NotImplemented, "queue '%s' in vhost '%s' does not support global qos", name, vh.Name)
	case errors.Is(err, queue.ErrExclusiveUse): // CONS-04
		return refusal.ExclusiveUse.Errorf("queue '%s' in vhost '%s' in exclusive use", name, vh.Name)
	case errors.Is(err, queue.ErrSelectorWithGroups):
		return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' has message groups, whose order x-selector would break; "+
			"route with an x-selector exchange instead", name, vh.Name)
	case err != nil:
		return err
	}
	if consumer.Transfers {
		c.giveOriginsLocked(q, consumer)
	}
	started()
	vh.emitConsuming(consumer)
	consumer.Ration()
	c.rationed = append(c.rationed, consumer)
	return nil
}

// readArguments reads the arguments of a subscription (CONS-05). Errors are *refusal.Error.
func (vh *VHost) readArguments(q *queue.Queue, c *queue.Consumer, permits *access.Cache) error {
	settings := policy.Defaults(policy.Classic)
	switch {
	case c.Chunks && !q.Stream:
		return vh.noStream(q.Name)
	case q.Quorum:
		settings.Type = policy.Quorum
	case q.Stream && c.Arguments[amqp.TransferArgument] != nil:
		return vh.streamStays(q)
	case q.Stream:
		settings.Type = policy.Stream
	}
	args, err := policy.ParseConsumer(state.Facts(vh.Name, &q.Declaration), settings, amqp.Table(c.Arguments))
	if err != nil {
		return err
	}
	c.Priority, c.Federates = args.Priority, args.Federates
	if args.Selector != nil {
		c.Selector = args.Selector
	}
	if args.Timeout.OK {
		c.AckTimeout = cmp.Or(args.Timeout.Value.Milliseconds(), -1)
	}
	if c.Transfers = args.Transfer; c.Transfers {
		c.AckTimeout = -1 // it waits as long as its destination blocks publishers
	}
	switch {
	case q.Stream:
		c.Reading, err = vh.streamReading(q, c, &args)
	case c.Browses:
		c.Reading = &queue.Reading{Finder: &browser{host: vh, queue: q, selector: args.Selector, follows: c}}
	default:
		c.Reading, err = vh.observerReading(q, &args, permits)
	}
	return err
}

// CancelConsumer ends a subscription, and with it an auto-delete queue that has no other.
func (c *Connection) CancelConsumer(consumer *queue.Consumer) {
	c.vhost.LockQueues()
	c.vhost.emitCancelled(nil, []*queue.Consumer{consumer})
	consumer.CancelByClient()
	c.vhost.UnlockAndDispatch()
	c.vhost.DeleteOrphans()
}

// Ended reports whether a subscription has ended, for example because its queue was deleted.
func (c *Connection) Ended(consumer *queue.Consumer) bool {
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	return consumer.Queue() == nil
}

// Take delivers one message of a queue to a basic.get (CONS-11). found is false when the queue is empty.
func (c *Connection) Take(name string, s *Session, noAck bool) (found bool, err error) {
	err = c.get(router.CleanName(name), s, noAck, func(q *queue.Queue) (err error) {
		if found, err = q.Take(s.Session, noAck, c.vhost.broker.Now()); found && c.Traces.Enabled() {
			c.Traces.noteGot(s.Session, q.Name)
		}
		return err
	})
	return found, err
}

// get calls take with a queue that the user may read, under the state lock. If take returns one of the errors by which [queue.Queue.Take]
// asks for another try, get waits as needed and calls it again. While a handover holds the session back, it may return nil without a call.
func (c *Connection) get(name string, s *Session, noAck bool, take func(*queue.Queue) error) error {
	vh := c.vhost
	for {
		generation, err := c.Rights.mayRead(name)
		if err != nil {
			return err
		}
		vh.Topology.RLock()
		q, err := c.FindLocked(name)
		if err != nil {
			vh.Topology.RUnlock()
			return err
		}
		if q.Stream { // STR-06
			vh.Topology.RUnlock()
			return refusal.Errorf(refusal.NotImplemented, "basic.get not supported by stream queues queue '%s' in vhost '%s'", name, vh.Name)
		}
		written := vh.broker.journal.nextWrite()
		vh.LockQueues()
		if !c.Rights.accessIsAt(generation) {
			vh.UnlockQuiet()
			vh.Topology.RUnlock()
			continue
		}
		if wait := c.waitBeforeGetLocked(q, s, noAck); wait != nil {
			vh.UnlockQuiet()
			vh.Topology.RUnlock()
			if err := wait(); errors.Is(err, errPaused) {
				return nil
			} else if err != nil {
				return err
			}
			continue
		}
		vh.Queues.Agenda.SyncedTo(vh.broker.term.Safe())
		err = take(q)
		vh.UnlockAndDispatch()
		vh.Topology.RUnlock()
		if errors.Is(err, queue.ErrSingleActive) { // SAC-04
			return refusal.Errorf(refusal.Locked, "cannot obtain access to locked queue '%s' in vhost '%s'. "+
				"basic.get operations are not supported by quorum queues with single active consumer", name, vh.Name)
		}
		if errors.Is(err, queue.ErrBusy) && !vh.broker.stopping.Load() {
			continue // releasing the lock has let other goroutines run
		}
		if errors.Is(err, queue.ErrFrozen) && !vh.broker.stopping.Load() {
			time.Sleep(time.Millisecond) // the seek needs the locks
			continue
		}
		if errors.Is(err, queue.ErrNotSynced) {
			// Nothing that is in the queue now is above the log's last record. The wait ends with the next sync or
			// with the term, so that Stop need not end it.
			if err := vh.broker.AwaitAllSafe(); err != nil {
				return err
			}
			continue
		}
		if !errors.Is(err, queue.ErrBehindHorizon) {
			return err
		}
		if err := vh.broker.journal.Err(); err != nil {
			return err // the horizon will not rise any more
		}
		select { // the journal writer was woken by UnlockAndDispatch
		case <-written:
		case <-vh.broker.stop:
			return store.ErrStopped
		}
	}
}

// waitBeforeGetLocked returns what a get in a cluster must wait for first, without a lock, or nil.
func (c *Connection) waitBeforeGetLocked(q *queue.Queue, s *Session, noAck bool) (wait func() error) {
	switch b := c.vhost.broker; {
	case b.cfg.Cluster == nil:
	case !s.mayGetLocked(q, noAck):
		return func() error { return s.holdPausedGet(q, noAck) }
	case !b.term.Leased():
		return c.awaitLease
	case q.Durable && q.HasPriorities() && c.appended > b.term.Safe(): // the client's own last message may be the first to go
		return func() error { return b.term.AwaitSafe(c.appended) }
	}
	return nil
}

// FillWithNext fills the capacity of dst with the records that will probably follow a delivery.
func (c *Connection) FillWithNext(dst []segment.LSN, d *queue.Delivery) []segment.LSN {
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	return d.Session.FillWithNext(dst, d.Consumer)
}

// AckSlack returns how many of the connection's acks may stay unread without holding up a delivery.
func (c *Connection) AckSlack() int {
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	slack := math.MaxInt
	for _, s := range c.sessions {
		slack = min(slack, s.AckSlack())
	}
	return slack
}

// findReadable returns a queue that the user may read. Errors are *refusal.Error.
func (c *Connection) findReadable(name string) (*queue.Queue, error) {
	if _, err := c.Rights.mayRead(name); err != nil {
		return nil, err
	}
	c.vhost.Topology.RLock()
	defer c.vhost.Topology.RUnlock()
	return c.FindLocked(name)
}

// WatchDemand is [queue.Queue.WatchDemand] for a queue of the virtual host. changed is not called once stop has returned.
func (vh *VHost) WatchDemand(q *queue.Queue, upstream string, changed func(queue.Demand)) (stop func()) {
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	w := q.WatchDemand(upstream, changed)
	return func() {
		vh.LockQueues()
		defer vh.UnlockAndDispatch()
		w.Stop()
	}
}
