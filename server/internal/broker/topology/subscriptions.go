package topology

import (
	"cmp"
	"errors"
	"slices"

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

// The arguments of a subscription's queue. They are all that is stored about it, besides its binding.
const (
	argSubscriptionAddress = "x-subscription-address"
	argSubscriptionShared  = "x-subscription-shared"
)

// JMSQueueArguments returns the arguments of a queue that the broker declares because a link names it.
func JMSQueueArguments() amqp.Table {
	return amqp.Table{"x-queue-type": "classic", policy.ArgJMSDestination: true}
}

// Subscription is a classic queue with one binding, which the broker declares for a consumer of an exchange.
type Subscription struct {
	Queue   string
	Address string // as the consumer wrote it
	// A subscription that is neither durable nor shared is an exclusive queue with a generated name.
	Durable, Shared bool

	Exchange, Key string
	Arguments     amqp.Table // of the binding
	KeyInAddress  bool       // the same address always means the same key
}

// Subscribers counts the consumers of subscriptions from the moment that they subscribe, which is before their queue knows them. Its
// methods are called with the topology lock held, and may take only leaf locks.
type Subscribers interface {
	Join(*queue.Queue)
	Joined(*queue.Queue) bool
}

// Subscribe returns the queue of a subscription, which the caller has joined. It creates the queue and its binding in one batch if they
// are missing. A subscription with another binding is replaced, unless it is in use or was prepared. Errors are *refusal.Error unless the
// log fails; if a queue is returned with one, the caller has joined it.
func (c *Caller) Subscribe(s Subscription, subscribers Subscribers) (*queue.Queue, error) {
	h := c.Host
	if err := c.MayUse(access.Configure, access.Queue(s.Queue)); err != nil {
		return nil, err
	}
	if err := cmp.Or(c.MayUse(access.Read, access.Queue(s.Queue)), c.MayReadFrom(s.Exchange, s.Key)); err != nil {
		return nil, err
	}
	b := router.Binding{Source: s.Exchange, Destination: s.Queue, DestinationKind: router.ToQueue, Key: s.Key, Arguments: s.Arguments, Maker: c.maker(s.Queue)}
	h.Topology.Lock()
	q, lsn, err := c.subscribeLocked(&s, &b, subscribers)
	if err == nil {
		subscribers.Join(q)
	}
	h.sweep()
	h.Topology.Unlock()
	if err != nil {
		return nil, h.routerError(err)
	}
	if lsn == 0 {
		lsn = segment.LSN(q.ID) // another consumer's subscription may not be on disk yet
	} else if err := h.of.cfg.Letters.TellHistory(h.Host, &b); err != nil {
		return q, err
	}
	return q, h.of.settle(q.Durable, lsn)
}

// subscribeLocked returns the subscription's queue, and the record of its binding if that is new.
func (c *Caller) subscribeLocked(s *Subscription, b *router.Binding, subscribers Subscribers) (*queue.Queue, segment.LSN, error) {
	h := c.Host
	q, exists := h.Topology.Router.Queue(s.Queue)
	inUse := exists && h.subscribedLocked(q, subscribers)
	if exists {
		if err := cmp.Or(c.checkExclusive(s.Queue), h.checkSharing(s, q, inUse)); err != nil {
			return nil, 0, err
		}
		if h.Topology.Router.HasBinding(*b) {
			h.use(q) // so that it does not expire before its consumer starts
			if !h.Topology.Router.IsSuspended(*b) {
				return q, 0, nil
			}
			lsn, err := h.commit(&state.Change{Op: schema.Bind, Binding: *b}) // the caller may read the topic, and becomes the maker
			return q, lsn, err
		}
	}
	if err := h.checkFirstBindingLocked(b); err != nil {
		return nil, 0, err
	}
	bind := &state.Change{Op: schema.Bind, Binding: *b, By: c.author()}
	switch {
	case !exists:
	case (IsPrepared(q) || q.Arguments[argSubscriptionAddress] == s.Address) && len(h.Topology.Router.SomeBindings(router.ToQueue, q.Name, 1)) == 0,
		h.wasUnboundLocked(q, s):
		lsn, err := h.commit(bind) // it was never bound, was unbound, or its exchange was deleted and declared again
		return q, lsn, err
	case IsPrepared(q):
		return nil, 0, refusal.Errorf(refusal.Precondition,
			"subscription '%s' in vhost '%s' was prepared with another topic or selector; unbind its queue to keep it, or unsubscribe to delete it",
			s.Queue, h.Name)
	case inUse:
		return nil, 0, refusal.Errorf(refusal.Precondition,
			"subscription '%s' in vhost '%s' is in use with another topic or selector; close its consumers to change it", s.Queue, h.Name)
	default:
		if _, err := h.commit(h.deletion(q, c.author())); err != nil {
			return nil, 0, err
		}
		if _, ok := h.Topology.Router.Exchange(b.Source); !ok { // auto-deleted with the old binding
			return nil, 0, h.NoExchange(b.Source)
		}
	}
	private := !s.Durable && !s.Shared
	return c.createQueueLocked(QueueDeclaration{
		Name: s.Queue, Durable: s.Durable, Exclusive: private, Generated: private,
		Arguments: amqp.Table{"x-queue-type": "classic", argSubscriptionAddress: s.Address, argSubscriptionShared: s.Shared},
	}, bind)
}

// wasUnboundLocked reports whether a subscription has the consumer's topic, but has lost the binding for it. Its other bindings are then an
// operator's, and no sign that the consumer wants a new subscription.
func (h *Host) wasUnboundLocked(q *queue.Queue, s *Subscription) bool {
	const most = 1000
	isOwn := func(b router.Binding) bool { return b.Source == s.Exchange && b.Key == s.Key }
	return s.KeyInAddress && q.Arguments[argSubscriptionAddress] == s.Address &&
		!slices.ContainsFunc(h.Topology.Router.SomeBindings(router.ToQueue, q.Name, most), isOwn)
}

// IsPrepared reports whether a subscription's queue differs from those that Subscribe declares. The broker could not declare it again, so
// it deletes such a queue only to unsubscribe.
func IsPrepared(q *queue.Queue) bool {
	for name := range q.Arguments {
		if name != "x-queue-type" && name != argSubscriptionAddress && name != argSubscriptionShared {
			return true
		}
	}
	return q.Quorum || q.Stream || q.Arguments[argSubscriptionAddress] == nil
}

// subscribedLocked reports whether a subscription has consumers, of any protocol. The topology lock is held.
func (h *Host) subscribedLocked(q *queue.Queue, subscribers Subscribers) bool {
	h.LockQueues()
	defer h.UnlockQuiet()
	return q.Consumers() > 0 || subscribers.Joined(q)
}

// checkSharing refuses a consumer that does not agree with an existing subscription about sharing it. A queue that an operator has
// prepared does not say, and serves either kind.
func (h *Host) checkSharing(s *Subscription, q *queue.Queue, inUse bool) error {
	switch shared, known := q.Arguments[argSubscriptionShared].(bool); {
	case known && shared != s.Shared:
		kind := "unshared"
		if shared {
			kind = "shared"
		}
		return refusal.Errorf(refusal.Precondition, "subscription '%s' in vhost '%s' is %s; unsubscribe first, or use another name", s.Queue, h.Name, kind)
	case inUse && !s.Shared:
		return h.subscriptionInUse(s.Queue)
	}
	return nil
}

// checkFirstBindingLocked refuses a binding to a queue that need not exist yet.
func (h *Host) checkFirstBindingLocked(b *router.Binding) error {
	source, ok := h.Topology.Router.Exchange(b.Source)
	if !ok {
		return h.NoExchange(b.Source)
	}
	trial := state.NewTrialRouter()
	_ = trial.AddQueue(b.Destination, nil) // it has no other
	_, _ = trial.Declare(source)           // a router has accepted it before
	if _, err := trial.CheckBind(*b); err != nil {
		return err
	}
	return checkSelectorApplies(&source, b)
}

// FindSubscription returns the subscription that has a queue of this name. If its binding is gone, Exchange is empty. Errors are
// *refusal.Error.
func (c *Caller) FindSubscription(name string) (*queue.Queue, Subscription, error) {
	h := c.Host
	if err := c.MayUse(access.Configure, access.Queue(name)); err != nil {
		return nil, Subscription{}, err
	}
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	q, ok := h.Topology.Router.Queue(name)
	if !ok {
		return nil, Subscription{}, refusal.Errorf(refusal.NotFound, "no subscription '%s' in vhost '%s'", name, h.Name)
	}
	s := Subscription{Queue: name, Durable: q.Durable}
	s.Address, _ = q.Arguments[argSubscriptionAddress].(string)
	s.Shared, _ = q.Arguments[argSubscriptionShared].(bool)
	for _, b := range h.Topology.Router.SomeBindings(router.ToQueue, name, 1) {
		s.Exchange, s.Key, s.Arguments = b.Source, b.Key, b.Arguments
	}
	return q, s, c.checkExclusive(name)
}

// Unsubscribe deletes the queue of a subscription that is not in use. One that is already deleted is no error. Errors are *refusal.Error
// unless the log fails.
func (c *Caller) Unsubscribe(q *queue.Queue, subscribers Subscribers) error {
	h := c.Host
	if err := c.MayUse(access.Configure, access.Queue(q.Name)); err != nil {
		return err
	}
	var lsn segment.LSN
	var err error
	h.Topology.Lock()
	switch now, _ := h.Topology.Router.Queue(q.Name); {
	case now != q:
	case h.subscribedLocked(q, subscribers):
		err = h.subscriptionInUse(q.Name)
	case h.needsEvacuation(q):
		err = errNeedsEvacuation
	default:
		lsn, err = h.commit(h.deletion(q, c.author()))
		h.sweep()
	}
	h.Topology.Unlock()
	if errors.Is(err, errNeedsEvacuation) {
		lsn, err = c.awaitEvacuation(q, func() bool { return q.Usage().Unused() && !subscribers.Joined(q) })
	}
	if err != nil {
		return err
	}
	return h.of.settle(q.Durable, lsn)
}

func (h *Host) subscriptionInUse(name string) *refusal.Error {
	return refusal.Errorf(refusal.Locked, "subscription '%s' in vhost '%s' is in use by another consumer", name, h.Name)
}

// IsTransientSubscription reports whether a queue belongs to a subscription that ends with its last consumer.
func IsTransientSubscription(d *queue.Declaration) bool {
	_, ok := d.Arguments[argSubscriptionAddress]
	return ok && !d.Durable
}
