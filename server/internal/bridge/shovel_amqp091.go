package bridge

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/amqp10"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// source091 returns the opener of a source that speaks AMQP 0-9-1.
func (s *shovel) source091(a *Attempt, progress *progress) forward.OpenSource {
	from := &s.Source
	config := forward.ConsumerConfig{
		Tag:      cmp.Or(from.ConsumerName, fmt.Sprintf("shovel-%x", s.parameter.ID)), // a stream stores its offset under it
		Prefetch: a.Meter().Prefetch(from.Prefetch), NoAck: s.AckMode == spec.NoAck, Arguments: maps.Clone(from.ConsumerArgs),
	}
	return func(ctx context.Context) (forward.Source, error) {
		if !s.namesOffset() {
			ofQueue := config
			ofQueue.Transfer, ofQueue.Backlog = true, a.SetBacklog
			if s.replays() {
				ofQueue.Backlog = nil // the queue's length says nothing about the replay
				return s.consumeReplay(ctx, a, progress, ofQueue)
			}
			source, err := s.consume(ctx, a, progress, ofQueue)
			if !client.ClosedWith(err, amqp.PreconditionFailed) { // which is how a stream refuses a transfer
				return source, err
			}
		}
		return s.consume(ctx, a, progress, config)
	}
}

func (s *shovel) consume(ctx context.Context, a *Attempt, progress *progress, config forward.ConsumerConfig) (forward.Source, error) {
	from := &s.Source
	conn, uri, err := a.Dial(ctx, Source, from.URIs)
	if err != nil {
		return nil, err
	}
	queue, err := s.declareSource(a, conn, uri)
	s.fromExchange.Store(from.Queue == "")
	// Millrace itself stores the offset of a consumer that names none.
	peeker, isStream := streamPeeker{a, uri, from.Queue}, s.namesOffset() && !config.NoAck
	if err == nil && !isStream && from.Queue != "" && !conn.Transfers() && hasRabbitMQStreams(conn.Server()["product"], conn.Server()["version"]) {
		isStream, err = peeker.isStream(ctx)
	}
	if err == nil && !isStream && config.Transfer && !config.NoAck && !s.replays() && (!from.URIs[0].IsLocal() || a.remoteHost(from.URIs[0]) != nil) {
		err = a.Meter().AwaitOldConsumer(ctx, conn, queue.Queue)
	}
	if err != nil {
		conn.HangUp()
		return nil, err
	}
	if config.Queue = queue.Queue; from.DeleteAfter.QueueLength {
		progress.limit(int64(queue.MessageCount))
	}
	if isStream {
		return s.consumeStream(ctx, conn, peeker, progress, config)
	}
	config.Records = uri.IsLocal()
	consumer, err := forward.Consume(conn, config)
	if err != nil {
		return nil, err
	}
	return consumer, nil
}

// declareSource makes sure that the queue from which the shovel consumes exists.
func (s *shovel) declareSource(a *Attempt, conn *client.Conn, uri spec.URI) (*amqp.QueueDeclareOk, error) {
	from := &s.Source
	if from.Queue == "" {
		return s.bindSourceQueue(a, conn, uri, from.Exchange, from.Key)
	}
	return declare(conn, &from.End, from.DeleteAfter.QueueLength)
}

// consumeStream takes over the connection, also if it fails.
func (s *shovel) consumeStream(ctx context.Context, conn *client.Conn, of stream, progress *progress, config forward.ConsumerConfig) (forward.Source, error) {
	config.Backlog, config.Arguments = nil, amqp.Table{}
	maps.Copy(config.Arguments, s.Source.ConsumerArgs)
	if offset := s.resumeAt(progress); offset != nil {
		config.Arguments[streamOffset], config.Arguments[amqp.RewindArgument] = offset, true
	}
	asked := time.Now()
	consumer, err := forward.Consume(conn, config)
	if err != nil {
		return nil, err
	}
	source := progress.follow(ctx, consumer, of, asked)
	source.rewinds, source.filtered = conn.Stamps(), config.Arguments["x-stream-filter"] != nil || config.Arguments["x-selector"] != nil
	return source, nil
}

// destination091 returns the opener of a destination that speaks AMQP 0-9-1.
func (s *shovel) destination091(a *Attempt) forward.OpenDestination {
	to := &s.Destination
	return func(ctx context.Context, feedback forward.Feedback) (forward.Destination, error) {
		conn, _, err := a.Dial(ctx, Destination, to.URIs)
		if err != nil {
			return nil, err
		}
		if to.Queue != "" {
			if _, err := declare(conn, &to.End, false); err != nil {
				conn.HangUp()
				return nil, err
			}
		}
		r := &redeclaring{Feedback: feedback}
		if to.Queue != "" && !to.Predeclared {
			feedback = r
		}
		r.Destination, err = forward.Publish(conn, feedback, forward.PublisherConfig{Mandatory: true, NoConfirm: s.AckMode != spec.OnConfirm})
		if err == nil && !conn.Transfers() {
			return amqp10.ForOtherBroker(r, amqp.MaxBody(conn.FrameMax())), nil
		}
		return r, err
	}
}

// declare makes sure that the queue of an end exists. It asks about a predeclared queue only if count is true, because
// RabbitMQ wants a permission for that.
func declare(conn *client.Conn, end *spec.End, count bool) (*amqp.QueueDeclareOk, error) {
	conn.SetTimeout(client.CallTimeout)
	defer conn.SetTimeout(0)
	if end.Predeclared && !count {
		return &amqp.QueueDeclareOk{Queue: end.Queue}, nil
	}
	queue, err := askQueue(conn, &amqp.QueueDeclare{Queue: end.Queue, Passive: true}) // an existing queue may have other arguments
	if client.ClosedWith(err, amqp.NotFound) && !end.Predeclared {
		return askQueue(conn, &amqp.QueueDeclare{Queue: end.Queue, Durable: true, Arguments: end.QueueArgs})
	}
	return queue, err
}
