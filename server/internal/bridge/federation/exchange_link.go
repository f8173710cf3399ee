package federation

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// exchangeLink is the [bridge.Link] of a federated exchange.
type exchangeLink struct {
	link
	prepared *bool   // an attempt with these settings has declared its queue at the upstream
	declared *string // the stored name of its queue at the upstream, or ""; Run sets it
}

var errExchangeDeleted = errors.New("the exchange was deleted")

// Run implements [bridge.Link].
func (l exchangeLink) Run(ctx context.Context, a *bridge.Attempt) error {
	if err := l.checkDelegates(true); err != nil {
		return err
	}
	if err := l.loadQueueName(); err != nil {
		return err
	}
	watch, present, unwatch, err := watchBindings(l.host.Host.Host, l.Local)
	if err != nil {
		return errExchangeDeleted
	}
	defer unwatch()

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s, uri, err := l.connect(ctx, a, l.upstream.URIs)
	if err != nil {
		return err
	}
	defer s.close()
	if err := l.useFormerQueue(ctx, s); err != nil {
		return err
	}
	l.reportLostQueue(a, s)
	s.bindings.apply(present)
	if err := l.prepare(s, uri); err != nil {
		return fmt.Errorf("%s: %w", bridge.Source, err)
	}

	*l.prepared = true

	pump := exchangePump{link: l.link, attempt: a, uri: uri, queue: s.queue, here: s.bindings.local, there: s.bindings.upstream}
	var pumping sync.WaitGroup
	pumping.Go(func() { stop(pump.run(ctx)) })
	defer func() { // also after a panic
		stop(nil)
		pumping.Wait()
	}()
	stop(keepUp(ctx, s, watch, a.Warn))
	return context.Cause(ctx)
}

// reportLostQueue reports a gap if the link's queue has expired or was deleted at the upstream. A missing queue is normal at a new
// upstream, and at another of the alternatives.
func (l exchangeLink) reportLostQueue(a *bridge.Attempt, s *site) {
	if !*l.prepared || len(l.upstream.URIs) > 1 {
		return
	}
	s.conn.SetTimeout(client.CallTimeout)
	defer s.conn.SetTimeout(0)
	if _, err := s.conn.Ask(&amqp.QueueDeclare{Queue: s.queue, Passive: true}, amqp.QueueDeclareOkID); client.ClosedWith(err, amqp.NotFound) {
		a.ReportGap(fmt.Sprintf("the upstream no longer had the link's queue %q", s.queue))
	}
}

// farewell is how long a site's connection outlasts its context, so that it can close in good order.
const farewell = time.Second

// connect opens a site on the first of the URIs that works. The caller must end ctx.
func (l exchangeLink) connect(ctx context.Context, a *bridge.Attempt, uris []spec.URI) (s *site, uri spec.URI, err error) {
	lasting, hangUp := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(farewell, hangUp) })
	conn, uri, err := a.Dial(lasting, bridge.Source, uris)
	if err != nil {
		return nil, uri, err
	}
	here := place{l.broker.Access().ClusterName(), l.VHost, l.Local, l.broker.Identity()}
	identity, _ := conn.Server()[amqp.IdentityProperty].(string)
	there := place{clusterOf(conn), uri.VHost, l.Remote, identity}
	return &site{
		conn: conn, queue: queueName(here, there),
		bindings: bindingSet{local: here, upstream: there, maxHops: int64(l.upstream.MaxHops)},
	}, uri, nil
}

// prepare makes the upstream send the wanted messages to the link's queue.
func (l exchangeLink) prepare(s *site, uri spec.URI) error {
	if err := checkDistinct(s.bindings.local, s.bindings.upstream, uri.IsLocal(), l.upstream.MaxHops); err != nil {
		return err
	}
	if err := s.checkQueueUnused(); err != nil {
		return err
	}
	if err := l.ensureUpstreamExchange(s, uri); err != nil {
		return err
	}
	if err := s.declareQueue(l.queueArguments()); err != nil {
		return err
	}
	if err := l.storeQueueName(s.queue); err != nil {
		return err
	}
	return s.rebuild()
}

// checkDistinct refuses an upstream that loop prevention cannot tell from this broker. With one hop, one exchange may still feed another
// in the same virtual host.
func checkDistinct(here, there place, local bool, maxHops int) error {
	here.identity, there.identity = "", "" // the names of the queues at an upstream have only the cluster name
	switch {
	case here.cluster != there.cluster || here.vhost != there.vhost:
		return nil
	case local && here == there:
		return errors.New("the exchange is its own upstream")
	case local || here != there && maxHops == 1:
		return nil
	}
	return fmt.Errorf("the upstream has the same cluster name as this broker, '%s', so loops cannot be detected; "+
		"give one of them another name with 'rabbitmqctl set_cluster_name'", here.cluster)
}

// ensureUpstreamExchange declares a missing upstream exchange like the local one, as RabbitMQ does.
func (l exchangeLink) ensureUpstreamExchange(s *site, uri spec.URI) error {
	if exists, err := s.hasExchange(l.Remote); exists || err != nil {
		return err
	}
	if err := l.checkDeclaration(uri, access.Exchange(l.Remote)); err != nil {
		return err
	}
	x := l.exchange
	x.Name = l.Remote
	return s.declareExchange(x)
}

func (l exchangeLink) queueArguments() amqp.Table {
	u, arguments := &l.upstream, amqp.Table{purposeArgument: purpose}
	if u.Expires > 0 {
		arguments["x-expires"] = u.Expires
	}
	if u.MessageTTL >= 0 {
		arguments["x-message-ttl"] = u.MessageTTL
	}
	if u.QueueType != "" {
		arguments["x-queue-type"] = u.QueueType
	}
	return arguments
}

// checkEvery is how often a link checks that the upstream still has its bindings. AMQP does not announce their removal.
const checkEvery = 30 * time.Second

// keepUp passes changes of the local bindings on, until ctx ends or the site fails. It tells warn what the upstream has refused.
func keepUp(ctx context.Context, s *site, watch *bindingWatch, warn func(string)) error {
	defer warn("")
	ticker := time.NewTicker(checkEvery)
	defer ticker.Stop()
	for {
		warn(s.warning())
		var err error
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			err = s.check()
		case <-watch.wake:
			changes, deleted := watch.take()
			if deleted {
				return errExchangeDeleted
			}
			err = s.update(changes)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", bridge.Source, err)
		}
	}
}
