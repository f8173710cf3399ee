package topology

import (
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// What a client may do is asked for before what exists (AUTH-02), by the table of chapter 24. All errors are
// *refusal.Error.

// MayUse refuses an operation on a queue or an exchange (AUTH-01).
func (c *Caller) MayUse(o access.Operation, r access.Resource) error {
	return c.Permits.Check(o, r)
}

// mayDeclareQueue refuses a declaration; what a new queue's arguments refer to comes later. A passive
// declaration asks for any permission at all.
func (c *Caller) mayDeclareQueue(d *QueueDeclaration) error {
	if d.Passive {
		return c.Permits.CheckAny(access.Queue(d.Name))
	}
	err := c.MayUse(access.Configure, access.Queue(d.Name))
	if err != nil && state.IsReserved(d.Name) && !d.Generated {
		return ReservedQueue(d.Name) // no permission would allow this name
	}
	return err
}

// mayCreateQueue refuses a new queue if there are enough (QUEUE-17), or if it is to dead-letter to an exchange
// that the client may not write to, or what the client may not read. The caller holds the topology lock.
func (c *Caller) mayCreateQueue(d *QueueDeclaration) error {
	if why := c.Host.otherShard(d.Name); why != nil {
		return why
	}
	if err := c.checkQueueLimits(d.Name, 1); err != nil {
		return err
	}
	return c.mayForward(access.Queue(d.Name), d.Arguments["x-dead-letter-exchange"])
}

// mayForward checks an argument by which a queue or an exchange passes its messages on to another exchange.
func (c *Caller) mayForward(from access.Resource, argument any) error {
	exchange, ok := argument.(string)
	if !ok {
		return nil
	}
	if err := c.MayUse(access.Read, from); err != nil {
		return err
	}
	return c.MayUse(access.Write, access.Exchange(router.CleanName(exchange)))
}

// checkQueueLimits refuses n new queues, of which the last has a name.
func (c *Caller) checkQueueLimits(name string, n int) error {
	h, r, who := c.Host, c.Host.of, c.Permits.Subject()
	declared := access.Queues{InVHost: int(h.QueueCount.Load()) + n - 1}
	if _, limited := r.Access().UserLimit(who.User, access.MaxQueues); limited {
		declared.OfUser = r.cfg.State.QueuesOf(who.User) + n - 1
	}
	if err := r.Access().CheckQueue(who, name, declared); err != nil {
		return err
	}
	onNode := n - 1
	for _, host := range r.cfg.State.Hosts() {
		onNode += int(host.QueueCount.Load())
	}
	return r.cfg.Limits.Load().CheckQueue(name, onNode)
}

// mayDeclareExchange is mayDeclareQueue for exchanges.
func (c *Caller) mayDeclareExchange(d *ExchangeDeclaration) error {
	if d.Name == "" {
		return c.Host.exchangeError(router.ErrDefaultExchange, d.Name)
	}
	if d.Passive {
		return c.Permits.CheckAny(access.Exchange(d.Name))
	}
	return c.MayUse(access.Configure, access.Exchange(d.Name))
}

// mayCreateExchange refuses a new exchange if there are enough (EXCH-12), or if what it cannot route is to go
// where the client may not write to, or what the client may not read. The caller holds the topology lock.
func (c *Caller) mayCreateExchange(x *router.Exchange) error {
	if own, _ := c.Host.Shard(); own > 0 {
		return c.Host.onlyPartitions()
	}
	declared := 0
	for _, host := range c.Host.of.cfg.State.Hosts() {
		declared += int(host.ExchangeCount.Load())
		if host.Name == router.EventVHost {
			declared-- // the exchange of events is younger than the limit, which must go on to permit as many others
		}
	}
	if err := c.Host.of.cfg.Limits.Load().CheckExchange(c.Host.Name, x.Name, declared); err != nil {
		return err
	}
	return c.mayForward(access.Exchange(x.Name), x.Arguments["alternate-exchange"])
}

// mayBind refuses to bind or unbind: that writes to the destination and reads from the source, and the topic
// that it reads is the binding's key.
func (c *Caller) mayBind(b *router.Binding) error {
	destination := access.DestinationOf(b)
	if err := c.MayUse(access.Write, destination); err != nil {
		return err
	}
	if destination == access.Exchange("") {
		return c.Host.routerError(router.ErrDefaultExchange)
	}
	return c.MayReadFrom(b.Source, b.Key)
}

// MayReadFrom refuses a binding key of an exchange whose messages the client may not have. No lock may be held.
func (c *Caller) MayReadFrom(exchange, key string) error {
	if exchange == "" {
		return c.Host.routerError(router.ErrDefaultExchange)
	}
	if err := c.MayUse(access.Read, access.Exchange(exchange)); err != nil {
		return err
	}
	if exchange == router.EventExchange && c.Host.Name == router.EventVHost {
		if err := c.Permits.CheckEvents(exchange); err != nil {
			return err
		}
	}
	if c.ChecksDeliveries || !c.RestrictsTopics(exchange) {
		return nil
	}
	return c.Permits.CheckTopic(access.Read, exchange, key)
}

// RestrictsTopics reports whether not every topic of an exchange is the client's. Only topic exchanges have
// topics.
func (c *Caller) RestrictsTopics(exchange string) bool {
	if !c.Permits.RestrictsTopics(exchange) {
		return false
	}
	x, ok := c.Host.ExchangeNamed(exchange)
	return ok && x.Type == router.Topic
}
