package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// linkPriority is that of a link's consumer. The upstream serves its own consumers first, and a link alone gives its queue no demand.
const linkPriority = -1

// queueLink is the [bridge.Link] of a federated queue. It consumes at the upstream only while the local queue has demand: see
// queue.Queue.WatchDemand.
type queueLink struct{ link }

// Run implements [bridge.Link].
func (l queueLink) Run(ctx context.Context, a *bridge.Attempt) error {
	if err := l.checkDelegates(true); err != nil {
		return err
	}
	opened := make(chan *forward.Consumer, 1) // the engine opens the source once
	defer l.followDemand(opened)()
	rewriter := &queueRewriter{link: l.link}
	options := a.Options(l.upstream.AckMode, l.upstream.Prefetch)
	options.Rewrite = rewriter.rewrite
	source := func(ctx context.Context) (forward.Source, error) {
		conn, uri, err := l.dialUpstream(ctx, a)
		if err != nil {
			return nil, err
		}
		rewriter.uri = uri.String()
		consumer, err := l.consume(conn, uri, a.Meter().Prefetch(l.upstream.Prefetch))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", bridge.Source, err)
		}
		opened <- consumer
		return consumer, nil
	}
	destination := func(ctx context.Context, feedback forward.Feedback) (forward.Destination, error) {
		conn, err := a.DialLocal(ctx, bridge.Destination)
		if err != nil {
			return nil, err
		}
		// Mandatory, so that messages stay at the upstream if the queue is deleted while they are on their way.
		return forward.Publish(conn, feedback, forward.PublisherConfig{Mandatory: true, NoConfirm: l.upstream.AckMode != spec.OnConfirm})
	}
	source, destination = a.ExactlyOnce(source, destination, &options)
	return forward.Run(ctx, source, destination, options)
}

// consume returns a consumer that is paused. It takes over the connection, also if it fails.
func (l queueLink) consume(conn *client.Conn, uri spec.URI, prefetch int) (*forward.Consumer, error) {
	if err := l.ensureUpstreamQueue(conn, uri); err != nil {
		conn.HangUp()
		return nil, err
	}
	return forward.Consume(conn, forward.ConsumerConfig{
		Queue: l.Remote, Tag: cmp.Or(l.upstream.ConsumerTag, "federation-link"), Prefetch: prefetch,
		NoAck: l.upstream.AckMode == spec.NoAck, Arguments: amqp.Table{"x-priority": int32(linkPriority)}, Transfer: true, Paused: true,
	})
}

// ensureUpstreamQueue declares a missing upstream queue like the local one, as RabbitMQ does. One that exists may differ.
func (l queueLink) ensureUpstreamQueue(conn *client.Conn, uri spec.URI) error {
	if uri.IsLocal() && uri.VHost == l.VHost && l.Remote == l.Local {
		return errors.New("the queue is its own upstream")
	}
	conn.SetTimeout(client.CallTimeout)
	defer conn.SetTimeout(0)
	_, err := conn.Ask(&amqp.QueueDeclare{Queue: l.Remote, Passive: true}, amqp.QueueDeclareOkID)
	if !client.ClosedWith(err, amqp.NotFound) {
		return err
	}
	if err := l.checkDeclaration(uri, access.Queue(l.Remote)); err != nil {
		return err
	}
	arguments := amqp.Table{"x-queue-type": l.queue.Type()} // the upstream's default type may be another
	maps.Copy(arguments, l.queue.Arguments)
	_, err = conn.Ask(&amqp.QueueDeclare{
		Queue: l.Remote, Durable: l.queue.Durable, AutoDelete: l.queue.AutoDelete, Arguments: arguments,
	}, amqp.QueueDeclareOkID)
	return err
}

// followDemand starts a goroutine that resumes and pauses the consumer as the local queue's demand changes. The caller must close the
// consumer before it calls stop.
func (l queueLink) followDemand(opened chan *forward.Consumer) (stop func()) {
	var wanted atomic.Bool
	changed := make(chan struct{}, 1) // changes that come faster than the upstream hears of them are merged
	unwatch := l.host.WatchDemand(l.queue, l.Remote, func(d queue.Demand) {
		wanted.Store(d.Exists() && !d.Crowded)
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	var follower sync.WaitGroup
	follower.Go(func() {
		consumer, ok := <-opened
		if !ok {
			return
		}
		for range changed { // the engine learns of a failure when it receives
			if wanted.Load() {
				_ = consumer.Resume()
			} else {
				_ = consumer.Pause()
			}
		}
	})
	return func() {
		unwatch()
		close(opened)
		close(changed)
		follower.Wait()
	}
}
