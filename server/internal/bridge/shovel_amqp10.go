package bridge

import (
	"context"
	"fmt"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/bridge/amqp10"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// source10 returns the opener of a source that speaks AMQP 1.0.
func (s *shovel) source10(a *Attempt) forward.OpenSource {
	config := amqp10.SourceConfig{
		Address: s.Source.Address, Prefetch: a.Meter().Prefetch(s.Source.Prefetch), Settled: s.AckMode == spec.NoAck, MaxSize: forward.MaxBody,
		Native: s.Destination.Protocol == spec.AMQP10,
	}
	return func(ctx context.Context) (forward.Source, error) {
		if err := a.Meter().AwaitRequeue(ctx, s.ReconnectDelay); err != nil {
			return nil, err
		}
		return TryEach(ctx, s.Source.URIs, func(u spec.URI) (forward.Source, error) {
			socket, err := a.Connect(ctx, Source, u)
			if err != nil {
				return nil, err
			}
			source, err := amqp10.Receive(ctx, socket, u, config)
			return source, at(u, err)
		})
	}
}

// destination10 returns the opener of a destination that speaks AMQP 1.0. It makes the shovel's edits itself.
func (s *shovel) destination10(a *Attempt, onlyUser string) forward.OpenDestination {
	to := &s.Destination
	config := amqp10.DestinationConfig{
		Address: to.Address, Settled: s.AckMode != spec.OnConfirm, Edits: amqp10.EditsOf(to, s.parameter.Name, s.broker.Access().ClusterName()),
	}
	config.Edits.OnlyUser = onlyUser
	return func(ctx context.Context, feedback forward.Feedback) (forward.Destination, error) {
		return TryEach(ctx, to.URIs, func(u spec.URI) (forward.Destination, error) {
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
