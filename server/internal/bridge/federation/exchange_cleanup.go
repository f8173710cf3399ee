package federation

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Resume is the [bridge.Resumer] of federated exchanges.
func Resume(b *broker.Broker, vh *broker.VHost, key bridge.Key, saved bridge.Saved) (_ bridge.Leaver, err error) {
	c := &choice{parameter: access.VHostParameter{Name: key.Name, Value: string(saved.Value)}}
	if c.upstream, err = spec.ParseUpstream(vh.Name, c.parameter.Value); err != nil {
		return nil, err
	}
	c.upstream.KeepResources = false // a set has overridden it, or the link would not have been saved
	for _, encoded := range saved.Delegates {
		user, err := access.ParseSavedLogin(encoded)
		if err != nil {
			return nil, err
		}
		c.delegates = append(c.delegates, delegate{user: user})
	}
	l := exchangeLink{link{wanted{Key: key, choice: c}, b, vh}, new(bool), new(string(saved.Queue))}
	if *l.declared == "" {
		err = l.loadQueueName()
	}
	return l, err
}

// Save implements [bridge.Leaver].
func (l exchangeLink) Save() bridge.Saved {
	saved := bridge.Saved{Value: []byte(l.parameter.Value), Queue: []byte(*l.declared)}
	for _, d := range l.delegates {
		saved.Delegates = append(saved.Delegates, d.user.AppendTo(nil))
	}
	return saved
}

// Sources implements [bridge.Leaver].
func (l exchangeLink) Sources() []spec.URI {
	if l.upstream.KeepResources {
		return nil
	}
	return l.upstream.URIs
}

// Retire implements [bridge.Retirer].
func (l exchangeLink) Retire(ctx context.Context, a *bridge.Attempt) error {
	err := l.removeSite(ctx, a)
	if err != nil && *l.declared == "" { // the link has never reached its upstream
		return forward.Final(err)
	}
	if err != nil || l.upstream.KeepResources && l.mayReturn() { // the queue's name is still needed
		return err
	}
	return l.host.StoreState(broker.StateChange{Key: l.queueKey()})
}

func (l exchangeLink) removeSite(ctx context.Context, a *bridge.Attempt) error {
	if l.upstream.KeepResources || l.checkDelegates(true) != nil {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	s, uri, err := l.connect(ctx, a, l.upstream.URIs)
	if err != nil {
		return err
	}
	defer s.close()
	if err := l.useFormerQueue(ctx, s); err != nil {
		return err
	}
	return removeUnlessTakenOver(ctx, a, s, uri)
}

// removeUnlessTakenOver removes a site, unless the link of another upstream leads to the same queue. That link may have no consumer yet.
// One that cannot connect is judged by its addresses, so that it does not hold up the cleanup.
func removeUnlessTakenOver(ctx context.Context, a *bridge.Attempt, s *site, uri spec.URI) error {
	if s.queue != queueName(s.bindings.local, s.bindings.upstream) { // no new link has a name from before the cluster was renamed
		return s.remove()
	}
	for sibling := range a.Siblings {
		other, ok := sibling.Link().(exchangeLink)
		if !ok {
			continue
		}
		if slices.ContainsFunc(other.upstream.URIs, uri.SameHost) {
			return nil
		}
		// Another cleanup may hold the probe.
		if same, err := other.leadsTo(ctx, sibling, s); same || client.ClosedWith(err, amqp.ResourceLocked) || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	return s.remove()
}

// mayReturn reports whether the link's exchange and its upstream still exist, the latter under any name. The link's end may then be an
// accident, such as a new policy with a higher priority.
func (l exchangeLink) mayReturn() bool {
	if !slices.ContainsFunc(readUpstreams(l.broker.Access(), l.VHost).all, func(c choice) bool {
		return c.parameter.Name == l.parameter.Name ||
			c.remoteName(l.Kind, l.Local) == l.Remote && len(spec.Without(l.upstream.URIs, c.upstream.URIs)) < len(l.upstream.URIs)
	}) {
		return false
	}
	_, ok := l.host.ExchangeNamed(l.Local)
	return ok
}

// Abandons implements [bridge.Collector]. The queue at the upstream is deleted only if it is empty.
func (l exchangeLink) Abandons(_ *broker.VHost, key bridge.Key, next *bridge.Future) ([]bridge.Backlog, error) {
	left, upstreams, policies := l.upstream.URIs, readUpstreams(next.Access, l.VHost), &next.Inventory.Policies
	_, applied := policies.EffectiveExchange(l.Local, nil)
	for _, name := range append(policies.AdditiveForExchange(l.Local), applied.Policy) {
		p, _ := policies.Policy(name, false) // a missing one chooses nothing
		for _, c := range upstreams.chosenBy(p) {
			if c.remoteName(l.Kind, l.Local) == l.Remote { // under any name, that upstream leads to the same queue
				left = spec.Without(left, c.upstream.URIs)
			}
		}
	}
	if len(left) < len(l.upstream.URIs) {
		return nil, nil
	}
	if err := l.loadQueueName(); err != nil || *l.declared == "" { // the link has never reached its upstream
		return nil, err
	}
	return []bridge.Backlog{bridge.BacklogAt(key, *l.declared, left...)}, nil
}

// Leaves implements [bridge.Leaver].
func (l exchangeLink) Leaves(next bridge.Link) []spec.URI {
	successor, ok := next.(exchangeLink)
	if !ok || *l.declared == "" || l.upstream.KeepResources || successor.upstream.KeepResources {
		return nil
	}
	return spec.Without(l.upstream.URIs, successor.upstream.URIs)
}

// Leave implements [bridge.Leaver].
func (l exchangeLink) Leave(ctx context.Context, a *bridge.Attempt, source spec.URI, next *bridge.Attempt) error {
	if l.checkDelegates(true) != nil {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	s, _, err := l.connect(ctx, a, []spec.URI{source})
	if err != nil {
		return err
	}
	defer s.close()
	if s.queue = *l.declared; next != nil {
		if same, err := next.Link().(exchangeLink).leadsTo(ctx, next, s); same || err != nil {
			return err
		}
	}
	return removeUnlessTakenOver(ctx, a, s, source)
}

// leadsTo reports whether the link's upstream is the virtual host of a site. Neither addresses nor cluster names are unique, so it declares
// an exclusive queue at the upstream, and looks for that queue at the site.
func (l exchangeLink) leadsTo(ctx context.Context, a *bridge.Attempt, other *site) (bool, error) {
	s, _, err := l.connect(ctx, a, l.upstream.URIs)
	if err != nil {
		return false, err
	}
	defer s.close()
	probe := &amqp.QueueDeclare{Queue: s.internal("?"), Exclusive: true, Arguments: amqp.Table{"x-queue-type": "classic", purposeArgument: purpose}}
	if _, err := s.ask(probe, amqp.QueueDeclareOkID); err != nil {
		return false, err
	}
	found, err := other.findQueue(probe.Queue)
	if client.ClosedWith(err, amqp.ResourceLocked) {
		return true, nil
	}
	return found != nil, err
}
