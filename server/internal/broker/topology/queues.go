package topology

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"errors"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// QueueDeclaration describes the queue that a client asks for.
type QueueDeclaration struct {
	Name                                    string
	Passive, Durable, Exclusive, AutoDelete bool
	Arguments                               amqp.Table
	// Generated means that the broker chose Name, which may then have the reserved prefix. An empty Name is generated too.
	Generated bool
	// AcceptsAny means that an existing queue is not compared with the declaration, and may be another connection's.
	AcceptsAny bool
	// InOwnShard means that a partition in another shard is refused, with the name of that shard.
	InOwnShard bool
	// Holder, unless nil, gets the queue to itself, or the declaration fails. The caller must end the hold with [Host.EndHold].
	Holder *queue.Holder
}

// QueueInfo is what queue.declare-ok tells (QUEUE-06).
type QueueInfo struct {
	Name             string
	Ready, Consumers int
}

// DeclareQueue makes a queue, or checks that an equivalent one exists. Errors are *refusal.Error unless the
// log fails.
func (c *Caller) DeclareQueue(d QueueDeclaration) (QueueInfo, error) {
	q, _, err := c.EnsureQueue(d)
	if err != nil {
		_, info, err := c.RedeclareRemote(d, err)
		return info, err
	}
	return c.Host.InfoOf(q), nil
}

// EnsureQueue is like DeclareQueue, but returns the queue and whether it is new. If a queue is returned with an error, the hold has begun.
func (c *Caller) EnsureQueue(d QueueDeclaration) (q *queue.Queue, created bool, err error) {
	h := c.Host
	d.Name = router.CleanName(d.Name)
	if d.Name == "" && !d.Passive {
		if err := d.generateName(h.Name); err != nil {
			return nil, false, err
		}
	}
	if err := c.mayDeclareQueue(&d); err != nil {
		return nil, false, err
	}
	if d.Exclusive {
		d.Durable = false // it ends with its connection (QUEUE-10)
	}
	h.lockUnlessMoving(d.Name)
	q, exists := h.Topology.Router.Queue(d.Name)
	var lsn segment.LSN
	switch {
	case exists:
		if err = c.redeclare(q, d); err == nil {
			h.use(q)
		}
	case d.Passive:
		err = h.NoQueue(d.Name)
	default:
		q, lsn, err = c.createQueueLocked(d)
	}
	if err == nil {
		err = h.hold(q, d.Holder)
	}
	h.Topology.Unlock()
	if err != nil {
		return nil, false, err
	}
	if lsn == 0 {
		lsn = segment.LSN(q.ID) // another client's declaration may not be on disk yet
	}
	return q, !exists, h.of.settle(q.Durable, lsn)
}

// InfoOf counts a queue's ready messages and its consumers.
func (h *Host) InfoOf(q *queue.Queue) QueueInfo {
	h.lockSettled(q)
	defer h.UnlockQuiet()
	return QueueInfo{Name: q.Name, Ready: q.Ready() + q.AsStream().ColdMessages(), Consumers: q.Consumers()}
}

// lockSettled takes the state lock when the queue has given up all messages that it should: many may have expired at
// once, and the message count must not include them. Others get the lock in between.
func (h *Host) lockSettled(q *queue.Queue) {
	h.LockQueues()
	for q.Busy() && !h.of.stopping() {
		q.Schedule()
		h.UnlockAndDispatch()
		h.LockQueues()
	}
}

// createQueueLocked commits a new queue in one batch with further changes.
func (c *Caller) createQueueLocked(d QueueDeclaration, with ...*state.Change) (*queue.Queue, segment.LSN, error) {
	h := c.Host
	if state.IsReserved(d.Name) && !d.Generated {
		return nil, 0, ReservedQueue(d.Name)
	}
	if err := c.mayCreateQueue(&d); err != nil {
		return nil, 0, err
	}
	who := c.Permits.Subject()
	declaration := queue.Declaration{
		Name: d.Name, Durable: d.Durable, Exclusive: d.Exclusive, AutoDelete: d.AutoDelete, ServerNamed: d.Generated,
		Arguments: d.Arguments, User: who.User, UserBackend: who.Backend, UserID: who.ID,
	}
	if d.Exclusive {
		declaration.Owner = c.Owner
	}
	if err := cmp.Or(h.checkQueue(&declaration, h.Wish(&declaration)), h.checkForwarding(declaration.Name, declaration.Arguments),
		h.Topology.Policies.CheckFile(declaration.Name, declaration.Arguments)); err != nil {
		return nil, 0, err
	}
	if from, ok := d.Arguments[argBackfill]; ok {
		if _, err := h.backfillFrom(&declaration, from, h.of.cfg.Now()); err != nil {
			return nil, 0, err
		}
	}
	lsn, err := h.commit(append([]*state.Change{{Op: schema.DeclareQueue, Queue: declaration, By: c.author()}}, with...)...)
	if err != nil {
		return nil, 0, err
	}
	q, ok := h.Topology.Router.Queue(d.Name)
	if !ok {
		return nil, 0, errors.New("queue is missing right after its declaration was applied")
	}
	if d.Exclusive {
		c.Owner.Own(q)
	}
	return q, lsn, nil
}

// checkQueue refuses what a new queue cannot be, and notes the type that it has without having asked for it.
// Errors are *refusal.Error.
func (h *Host) checkQueue(d *queue.Declaration, wish policy.Queue) error {
	settings, err := policy.ParseQueue(wish, amqp.Table(d.Arguments))
	if err != nil {
		return err
	}
	d.Stream = settings.Type == policy.Stream
	d.CountsHeaders = d.Stream
	d.Arguments = h.WithDefaultType(amqp.Table(d.Arguments), settings.Type)
	return nil
}

// redeclare checks a declaration of a queue that exists (QUEUE-07, QUEUE-08, QUEUE-09).
func (c *Caller) redeclare(q *queue.Queue, d QueueDeclaration) error {
	h := c.Host
	if d.AcceptsAny {
		return nil
	}
	if q.Usage().Excludes(c.Owner) || !d.Passive && d.Exclusive != q.Exclusive {
		return h.locked(q.Name)
	}
	if d.Passive {
		return nil
	}
	return h.checkEquivalent(&q.Declaration, &queue.Declaration{Durable: d.Durable, AutoDelete: d.AutoDelete, Arguments: d.Arguments})
}

// checkEquivalent compares a queue with what a declaration says it should be (QUEUE-07, QUEUE-08). Errors are
// *refusal.Error.
func (h *Host) checkEquivalent(q, d *queue.Declaration) error {
	err := cmp.Or(router.EquivalentFlag("durable", q.Durable, d.Durable), router.EquivalentFlag("auto_delete", q.AutoDelete, d.AutoDelete))
	if err == nil {
		stored := policy.ParseStored(state.Facts(h.Name, q), amqp.Table(q.Arguments))
		err = policy.Equivalent(stored.Type, amqp.Table(q.Arguments), h.WishAgain(q), amqp.Table(d.Arguments))
	}
	if mismatch, ok := errors.AsType[router.Mismatch](err); ok {
		return h.inequivalent("queue", q.Name, mismatch)
	}
	return err
}

// use restarts the queue's expiry timer (TTL-06).
func (h *Host) use(q *queue.Queue) {
	h.LockQueues()
	defer h.UnlockAndDispatch()
	q.Usage().Touch(h.of.cfg.Now())
}

// FindLocked finds a queue that the client may use. The caller holds the topology lock, at least for
// reading.
func (c *Caller) FindLocked(name string) (*queue.Queue, error) {
	q, ok := c.Host.Topology.Router.Queue(name)
	if !ok {
		return nil, c.Host.NoQueue(name)
	}
	if q.Usage().Excludes(c.Owner) {
		return nil, c.Host.locked(name)
	}
	return q, nil
}

// checkExclusive refuses another connection's exclusive queue; a missing queue is not its business.
func (c *Caller) checkExclusive(name string) error {
	if q, ok := c.Host.Topology.Router.Queue(name); ok && q.Usage().Excludes(c.Owner) {
		return c.Host.locked(name)
	}
	return nil
}

// BindQueue binds a queue to an exchange (QUEUE-15).
func (c *Caller) BindQueue(exchange, queue, key string, args amqp.Table) error {
	return c.bind(router.Binding{
		Source: exchange, Destination: queue, DestinationKind: router.ToQueue, Key: key, Arguments: args,
	})
}

// UnbindQueue takes a binding away; one that is not there is no error (QUEUE-16).
func (c *Caller) UnbindQueue(exchange, queue, key string, args amqp.Table) error {
	return c.unbind(router.Binding{
		Source: exchange, Destination: queue, DestinationKind: router.ToQueue, Key: key, Arguments: args,
	})
}

// Purge removes the ready and the waiting messages of a queue and returns how many there were (QUEUE-14).
func (c *Caller) Purge(name string) (int, error) {
	return c.PurgeWithin(name, Bound{UpTo: queue.EveryRecord})
}

// PurgeWithin is Purge within a bound.
func (c *Caller) PurgeWithin(name string, b Bound) (int, error) {
	h := c.Host
	name = router.CleanName(name)
	if err := c.MayUse(access.Read, access.Queue(name)); err != nil {
		return 0, err
	}
	h.Topology.RLock()
	q, err := c.FindLocked(name)
	if err == nil && q.Stream { // STR-06
		err = refusal.Errorf(refusal.NotImplemented, "queue.purge not supported by stream queues queue '%s' in vhost '%s'", name, h.Name)
	}
	if err != nil {
		h.Topology.RUnlock()
		return 0, err
	}
	h.lockSettled(q)
	if n := q.Purgeable(b.UpTo); b.DryRun || b.exceededBy(q, n) {
		h.UnlockQuiet()
		h.Topology.RUnlock()
		return n, b.check(q, n)
	}
	q.PreparePurge(b.UpTo)
	removal := q.PurgeRemoval(b.UpTo)
	defer h.BeginPurge(removal)()
	n := q.Purge(b.UpTo)
	h.UnlockUnchecked() // the dispatch comes below, so that in a quiet broker the purge's record precedes its settle records
	h.Topology.RUnlock()
	if n > 0 {
		c.audit(&state.Change{Op: schema.PurgeQueue, Queue: q.Declaration, Messages: n, Removal: removal}, name, "purge not recorded; it cannot be undone")
	}
	h.LockQueues()
	h.UnlockAndDispatch()
	if !q.Durable {
		return n, nil
	}
	// The answer promises that the queue stays empty after a crash. That includes messages that left just before the purge, so even a
	// purge of nothing waits for the journal's settle records, and for their sync.
	if err := h.of.cfg.AwaitJournal(); err != nil {
		return 0, err
	}
	return n, h.of.settle(true, h.of.cfg.Log().Last())
}

// PauseQueue stops or resumes the deliveries to a queue's consumers. A pause survives a restart.
func (c *Caller) PauseQueue(name string, paused bool) error {
	h := c.Host
	name = router.CleanName(name)
	if err := c.MayUse(access.Configure, access.Queue(name)); err != nil {
		return err
	}
	h.Topology.Lock()
	q, err := c.FindLocked(name)
	var lsn segment.LSN
	if err == nil && q.Paused() != paused {
		change := state.Change{Op: schema.ResumeQueue, Queue: q.Declaration, By: c.author()}
		if paused {
			change.Op = schema.PauseQueue
		}
		lsn, err = h.commit(&change)
	}
	h.Topology.Unlock()
	if err != nil {
		return err
	}
	return h.of.settle(q.Durable, lsn)
}

// DeleteQueue deletes a queue and returns how many messages were ready or waiting; a missing one counts none
// (QUEUE-12).
func (c *Caller) DeleteQueue(name string, ifUnused, ifEmpty bool) (int, error) {
	return c.DeleteQueueWithin(name, Conditions{Unused: ifUnused, Empty: ifEmpty}, Bound{})
}

// Conditions are those under which a queue is deleted.
type Conditions struct{ Unused, Empty bool }

// checkLocked refuses a deletion, or returns the number of ready and waiting messages. The caller must hold the state lock.
func (only Conditions) checkLocked(h *Host, q *queue.Queue) (n int, err error) {
	n = q.Ready() + q.AsStream().ColdMessages() + q.Waiting().Total()
	switch {
	case only.Unused && q.Consumers() > 0:
		err = h.queueInUse(q.Name)
	case only.Empty && n > 0:
		err = refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' not empty", q.Name, h.Name)
	case only.Empty && q.Limits().Promised() > 0:
		err = refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' not empty: open transactions hold messages for it", q.Name, h.Name)
	}
	return n, err
}

func (c *Caller) mayDeleteQueue(name string) error {
	return cmp.Or(c.MayUse(access.Configure, access.Queue(name)), c.Host.keepPartition(name))
}

// DeleteQueueWithin is DeleteQueue within a bound, which counts unacked messages too. [Caller.PredictQueueDeletion] is its dry run.
func (c *Caller) DeleteQueueWithin(name string, only Conditions, b Bound) (int, error) {
	h := c.Host
	name = router.CleanName(name)
	if err := c.mayDeleteQueue(name); err != nil {
		return 0, err
	}
	h.Topology.Lock()
	if _, ok := h.Topology.Router.Queue(name); !ok {
		h.Topology.Unlock()
		return 0, h.of.settle(true, 0)
	}
	q, err := c.FindLocked(name)
	var n int
	var lsn segment.LSN
	if err == nil {
		// Asked under the append lock: whatever was published before the deletion has been counted.
		h.lockSettled(q)
		h.UnlockQuiet()
		lsn, err = h.commitIf(func() (err error) {
			h.LockQueues()
			defer h.UnlockQuiet()
			n, err = only.checkLocked(h, q)
			if err = cmp.Or(err, b.check(q, n+q.Unsettled())); err == nil && q.NeedsEvacuation() {
				return errNeedsEvacuation
			}
			return err
		}, h.deletion(q, c.author()))
	}
	h.sweep()
	h.Topology.Unlock()
	if errors.Is(err, errNeedsEvacuation) {
		lsn, err = c.awaitEvacuation(q, func() bool { return !only.Unused || q.Consumers() == 0 })
	}
	if err != nil {
		return 0, err
	}
	return n, h.of.settle(q.Durable, lsn)
}

// generateName returns a unique name (QUEUE-01). Errors are *refusal.Error.
func (d *QueueDeclaration) generateName(vhost string) error {
	prefix, err := policy.NamePrefix(policy.Queue{VHost: vhost}, d.Arguments)
	if err != nil {
		return err
	}
	if !prefix.OK {
		prefix.Value = state.GeneratedPrefix
	}
	d.Name, d.Generated = prefix.Value+RandomName(), true
	return nil
}

// RandomName returns 22 random characters.
func RandomName() string {
	var b [16]byte
	rand.Read(b[:])
	return base64.RawURLEncoding.EncodeToString(b[:])
}
