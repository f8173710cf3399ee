package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// linkPriority is that of a link's consumer. The upstream serves its own consumers first, and a link alone gives its queue no demand.
const linkPriority = -1

// queueLink is the [bridge.Link] of a federated queue. It consumes at the upstream only while the local queue has demand: see
// queue.Queue.WatchDemand.
type queueLink struct {
	link
	prefetch int
}

// queuePrefetch returns the prefetch count for the link of a queue. It is small enough that the messages on their way fit under a length
// limit that would drop them.
func (l link) queuePrefetch() int {
	if r := l.host.QueueRules(l.queue); r.MaxLength >= 0 && !r.Rejects {
		return int(min(int64(cmp.Or(l.upstream.Prefetch, forward.DefaultPrefetch)), max(r.MaxLength/4, 1)))
	}
	return l.upstream.Prefetch
}

// Run implements [bridge.Link].
func (l queueLink) Run(ctx context.Context, a *bridge.Attempt) error {
	if err := l.checkDelegates(true); err != nil {
		return err
	}
	follower := newDemandFollower()
	defer follower.stop()
	rewriter := &queueRewriter{link: l.link}
	options := a.Options(l.upstream.AckMode, l.prefetch)
	options.Rewrite = func(m *forward.Message) error {
		err := rewriter.rewrite(m)
		follower.noteArrival(rewriter.visits)
		return err
	}
	source := func(ctx context.Context) (forward.Source, error) {
		conn, uri, err := a.Dial(ctx, bridge.Source, l.upstream.URIs)
		if err != nil {
			return nil, err
		}
		rewriter.uri = uri.String()
		consumer, err := l.consume(conn, uri, a.Meter().Prefetch(l.prefetch))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", bridge.Source, err)
		}
		follower.start(l.link, consumer, requester{ // the engine opens the source once
			here: queueID(l.broker.Access().ClusterName(), l.VHost, l.Local), there: queueID(clusterOf(conn), uri.VHost, l.Remote),
			selects: conn.Bridges(), renames: l.Local != l.Remote, room: int(conn.FrameMax()) * 3 / 4,
		})
		return consumer, nil
	}
	source, destination := a.ExactlyOnce(source, l.destination(a), &options)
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
