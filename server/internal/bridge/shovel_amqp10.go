package bridge

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/amqp10"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// source10 returns the opener of a source that speaks AMQP 1.0.
func (s *shovel) source10(a *Attempt, progress *progress) forward.OpenSource {
	config := amqp10.SourceConfig{
		Address: s.Source.Address, Prefetch: a.Meter().Prefetch(s.Source.Prefetch), Settled: s.AckMode == spec.NoAck, MaxSize: forward.MaxBody,
		Native: s.Destination.Protocol == spec.AMQP10, Name: s.Source.ConsumerName, Offset: s.resumeAt(progress),
	}
	return func(ctx context.Context) (forward.Source, error) {
		if err := a.Meter().AwaitRequeue(ctx, s.ReconnectDelay); err != nil {
			return nil, err
		}
		return tryEach(ctx, s.Source.URIs, func(u spec.URI) (forward.Source, error) {
			asked := time.Now()
			source, err := s.receive(ctx, a, u, config)
			exchange, queue := message.KeysOfAddress(config.Address)
			if err != nil || exchange != "" || s.fromExchange.Load() || config.Settled {
				return source, err
			}
			peeker := streamPeeker{a, u, queue}
			if !isStream10(ctx, amqp10.PeerOf(source), peeker, config.Offset != nil) {
				return source, nil
			}
			amqp10.ReadOffsets(source)
			return progress.follow(ctx, source, peeker, asked), nil
		})
	}
}

// isStream10 reports whether a source is a stream of Millrace or RabbitMQ. If RabbitMQ cannot be asked, the source is what it was before.
func isStream10(ctx context.Context, peer amqp10.Peer, peeker streamPeeker, was bool) bool {
	if !hasRabbitMQStreams(peer.Product, peer.Version) && peer.Product != "Millrace" {
		return false
	}
	if peer.Mode != "" {
		return peer.Mode == "copy"
	}
	is, err := peeker.isStream(ctx)
	return is || was && err != nil
}

// receive opens a source. A subscription to an exchange would end with its connection, so at Millrace the shovel replaces it by a
// [sourceQueue], which it manages over AMQP 0-9-1 on the same port.
func (s *shovel) receive(ctx context.Context, a *Attempt, u spec.URI, config amqp10.SourceConfig) (forward.Source, error) {
	attach := func() (forward.Source, error) {
		socket, err := a.Connect(ctx, Source, u)
		if err != nil {
			return nil, err
		}
		source, err := amqp10.Receive(ctx, socket, u, config)
		return source, at(u, err)
	}
	source, err := attach()
	if err != nil {
		return nil, err
	}
	subscription, subscribed := amqp10.SubscriptionOf(source)
	s.fromExchange.Store(subscribed)
	s.volatile.Store(subscribed)
	if !subscribed {
		return source, nil
	}
	queue, err := s.replaceSubscription(ctx, a, u, subscription)
	if client.ClosedWith(err, amqp.AccessRefused) && len(a.job.queues.all()) == 0 {
		a.Warn(fmt.Sprintf("scheduled messages will not survive a reconnect, because the shovel may not have a durable queue: %v", err))
		return source, nil
	}
	source.Close()
	if err != nil {
		return nil, at(u, err)
	}
	s.volatile.Store(false)
	config.Address = "/queues/" + url.PathEscape(queue.Queue)
	return attach()
}

func (s *shovel) replaceSubscription(ctx context.Context, a *Attempt, u spec.URI, of amqp10.Subscription) (*amqp.QueueDeclareOk, error) {
	u.VHost = of.VHost
	conn, err := a.DialOne(ctx, Source, u)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return s.bindSourceQueue(a, conn, u, of.Exchange, of.Key)
}

// destination10 returns the opener of a destination that speaks AMQP 1.0. It makes the shovel's edits itself.
func (s *shovel) destination10(a *Attempt, onlyUser string) forward.OpenDestination {
	to := &s.Destination
	config := amqp10.DestinationConfig{
		Address: to.Address, Settled: s.AckMode != spec.OnConfirm, Edits: amqp10.EditsOf(to, s.parameter.Name, s.broker.Access().ClusterName()),
	}
	config.Edits.OnlyUser = onlyUser
	return func(ctx context.Context, feedback forward.Feedback) (forward.Destination, error) {
		return tryEach(ctx, to.URIs, func(u spec.URI) (forward.Destination, error) {
			socket, err := a.Connect(ctx, Destination, u)
			if err != nil {
				return nil, err
			}
			destination, err := amqp10.Send(ctx, socket, u, feedback, config)
			return destination, at(u, err)
		})
	}
}

// at adds to an error which of the alternatives has failed.
func at(u spec.URI, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", u, err)
}
