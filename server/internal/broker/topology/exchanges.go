package topology

import (
	"cmp"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ExchangeDeclaration is exchange.declare's wish.
type ExchangeDeclaration struct {
	Name, Type                             string
	Passive, Durable, AutoDelete, Internal bool
	Arguments                              amqp.Table
}

// DeclareExchange makes an exchange, or checks that an equivalent one exists. Errors are *refusal.Error
// unless the log fails.
func (c *Caller) DeclareExchange(d ExchangeDeclaration) error {
	h := c.Host
	d.Name = router.CleanName(d.Name)
	x := router.Exchange{
		Name: d.Name, Type: d.Type, Durable: d.Durable, AutoDelete: d.AutoDelete, Internal: d.Internal, Arguments: d.Arguments,
	}
	if err := c.mayDeclareExchange(&d); err != nil {
		return err
	}
	h.Topology.Lock()
	lsn, err := c.declareExchangeLocked(x, d.Passive)
	h.Topology.Unlock()
	if err != nil {
		return h.exchangeError(err, d.Name)
	}
	return h.of.settle(h.lasts(&x), lsn)
}

func (c *Caller) declareExchangeLocked(x router.Exchange, passive bool) (segment.LSN, error) {
	h := c.Host
	if passive {
		if _, ok := h.Topology.Router.Exchange(x.Name); !ok && x.Name != router.TransactionExchange { // EXCH-07
			return 0, router.NoExchange{Name: x.Name}
		}
		return 0, nil
	}
	exists, err := h.Topology.Router.CheckDeclare(x)
	if err != nil || exists {
		return h.of.cfg.Log().Last(), err // another client's declaration may not be on disk yet
	}
	if state.IsReserved(x.Name) {
		return 0, refusal.Errorf(refusal.Forbidden,
			"exchange name '%s' contains reserved prefix 'amq.*'", x.Name)
	}
	if err := c.mayCreateExchange(&x); err != nil {
		return 0, err
	}
	if err := cmp.Or(policy.CheckExchange(h.Name, &x), h.checkForwarding(x.Name, x.Arguments)); err != nil {
		return 0, err
	}
	x = h.WithPolicies(x)
	declaration := &state.Change{Op: schema.DeclareExchange, Exchange: x, By: c.author(), Declarer: c.tenant()}
	return h.commit(append([]*state.Change{declaration}, state.HoldingChanges(&x)...)...)
}

// MayDeleteExchange refuses what DeleteExchange would, except for an exchange that is in use.
func (c *Caller) MayDeleteExchange(name string) error {
	h := c.Host
	if name == "" {
		return h.exchangeError(router.ErrDefaultExchange, name)
	}
	if state.IsReserved(name) {
		return refusal.Errorf(refusal.Forbidden, "deletion of system exchange '%s' in vhost '%s' not allowed", name, h.Name)
	}
	if err := c.MayUse(access.Configure, access.Exchange(name)); err != nil {
		return err
	}
	if h.sharedSuperStream(name) != nil {
		return partOfSuperStream("exchange", name)
	}
	return nil
}

// ExchangeInUse is the refusal to delete an exchange that has bindings.
func (h *Host) ExchangeInUse(name string) error {
	return refusal.Errorf(refusal.Precondition, "exchange '%s' in vhost '%s' in use", name, h.Name)
}

// DeleteExchange deletes an exchange with its bindings; a missing one is no error (EXCH-11).
func (c *Caller) DeleteExchange(name string, ifUnused bool) error {
	h := c.Host
	name = router.CleanName(name)
	if err := c.MayDeleteExchange(name); err != nil {
		return err
	}
	h.Topology.Lock()
	x, ok := h.Topology.Router.Exchange(name)
	if !ok {
		h.Topology.Unlock()
		return h.of.settle(true, 0)
	}
	var lsn segment.LSN
	var err error
	inUse, _ := h.Topology.Router.InUse(name)
	switch {
	case ifUnused && inUse:
		err = h.ExchangeInUse(name)
	default:
		lsn, err = h.commit(&state.Change{Op: schema.DeleteExchange, Exchange: router.Exchange{Name: name}, By: c.author()})
		h.sweep()
	}
	h.Topology.Unlock()
	if err != nil {
		return err
	}
	return h.of.settle(h.lasts(&x), lsn)
}

// BindExchange binds exchange destination to exchange source.
func (c *Caller) BindExchange(source, destination, key string, args amqp.Table) error {
	return c.bind(router.Binding{
		Source: source, Destination: destination, DestinationKind: router.ToExchange, Key: key, Arguments: args,
	})
}

// UnbindExchange takes a binding of exchanges away; one that is not there is no error (EXCH-22).
func (c *Caller) UnbindExchange(source, destination, key string, args amqp.Table) error {
	return c.unbind(router.Binding{
		Source: source, Destination: destination, DestinationKind: router.ToExchange, Key: key, Arguments: args,
	})
}

// bind makes a binding of either kind (EXCH-20, EXCH-21).
func (c *Caller) bind(b router.Binding) error {
	h := c.Host
	b.Source, b.Destination = router.CleanName(b.Source), router.CleanName(b.Destination)
	if err := c.mayBind(&b); err != nil {
		return err
	}
	if h.mayBePartition(&b) {
		if _, others, err := h.bindPartitions(c.author(), b); len(others) == 0 {
			return cmp.Or(err, c.settle(err == nil, 0))
		}
	}
	b.Maker = c.maker(b.Destination)
	h.Topology.Lock()
	exists, err := c.checkBindLocked(&b)
	if q, _ := h.Topology.Router.Queue(b.Destination); err == nil && !exists && b.DestinationKind == router.ToQueue && reachesBack(&b, q) {
		source, _ := h.Topology.Router.Exchange(b.Source)
		h.Topology.Unlock()
		err = c.bindWithPast(&b, q, &source)
		h.Topology.Lock()
		if err == nil {
			exists, err = c.checkBindLocked(&b)
		}
	}
	lsn := h.of.cfg.Log().Last()                                     // another client's binding may not be on disk yet
	if err == nil && (!exists || h.Topology.Router.IsSuspended(b)) { // the caller may read the source, and becomes the maker
		lsn, err = h.commit(&state.Change{Op: schema.Bind, Binding: b, By: c.author()})
	}
	durable := h.durable(&b)
	h.Topology.Unlock()
	if err != nil {
		return h.bindingError(err, &b)
	}
	if !exists {
		if err := h.of.cfg.Letters.TellHistory(h.Host, &b); err != nil {
			return err
		}
	}
	return c.settle(durable, lsn)
}

// checkBindLocked refuses a binding that cannot be made, and reports whether it is there already.
func (c *Caller) checkBindLocked(b *router.Binding) (exists bool, err error) {
	exists, err = c.Host.Topology.Router.CheckBind(*b)
	if source, _ := c.Host.Topology.Router.Exchange(b.Source); err == nil && !exists {
		err = cmp.Or(checkSelectorApplies(&source, b), c.Host.checkShardBinding(b))
	}
	if err == nil && b.DestinationKind == router.ToQueue {
		err = c.checkExclusive(b.Destination)
	}
	return exists, err
}

// checkSelectorApplies refuses a selector that would have no effect. The router accepts it, because older logs and definitions may have one.
func checkSelectorApplies(source *router.Exchange, b *router.Binding) error {
	if !source.IgnoresSelector(b) {
		return nil
	}
	return refusal.InvalidArgument.Errorf(
		"invalid arg '%s' for binding from exchange '%s' of type %s: use an exchange of type %s", router.SelectorArgument, b.Source, source.Type, router.Selector)
}

// unbind takes a binding of either kind away (EXCH-22, QUEUE-16).
func (c *Caller) unbind(b router.Binding) error {
	h := c.Host
	b.Source, b.Destination = router.CleanName(b.Source), router.CleanName(b.Destination)
	if err := c.mayBind(&b); err != nil {
		return err
	}
	h.Topology.Lock()
	durable := h.durable(&b)
	var lsn segment.LSN
	err := c.checkUnbindLocked(&b)
	if err == nil && h.Topology.Router.HasBinding(b) {
		lsn, err = h.commit(&state.Change{Op: schema.Unbind, Binding: b, By: c.author()})
	}
	h.Topology.Unlock()
	if err != nil {
		return err
	}
	return c.settle(durable, lsn)
}

// MayUnbind refuses what the removal of a binding would.
func (c *Caller) MayUnbind(b *router.Binding) error {
	if err := c.mayBind(b); err != nil {
		return err
	}
	c.Host.Topology.RLock()
	defer c.Host.Topology.RUnlock()
	return c.checkUnbindLocked(b)
}

func (c *Caller) checkUnbindLocked(b *router.Binding) (err error) {
	if b.DestinationKind == router.ToQueue {
		if err = c.checkExclusive(b.Destination); err == nil && c.Host.sharedSuperStream(b.Source) != nil {
			err = c.Host.keepPartition(b.Destination)
		}
	}
	return err
}

// lasts reports whether an exchange survives a start. In a cluster all do, because each change of leader is a start.
func (h *Host) lasts(x *router.Exchange) bool { return x.Durable || h.of.cfg.State.KeepsTransient() }

// durable reports whether a binding survives a restart: both its ends do (EXCH-13).
func (h *Host) durable(b *router.Binding) bool {
	source, ok := h.Topology.Router.Exchange(b.Source)
	if !ok || !h.lasts(&source) {
		return false
	}
	if b.DestinationKind == router.ToExchange {
		destination, ok := h.Topology.Router.Exchange(b.Destination)
		return ok && h.lasts(&destination)
	}
	q, ok := h.Topology.Router.Queue(b.Destination)
	return ok && q.Durable
}
