package bridge

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// PlanShovels is the [Planner] of shovels.
func PlanShovels(b *broker.Broker, vh *broker.VHost) (plans []Plan, follows bool) {
	for p := range b.Access().ParametersIn(vh.Name, spec.ShovelComponent) {
		plan := Plan{Key: Key{Kind: Shovel, VHost: p.VHost, Name: p.Name}, Version: fmt.Sprint(p.ID, " ", p.Value), Owner: p.Owner}
		if settings, err := spec.ParseShovel(p.Value); err != nil {
			plan.Link = Failing{err} // another version has accepted it
		} else if settings.MQTT != nil {
			queues := newMQTTQueues(plan.clientID(), settings.MQTT.Out)
			session := End{Protocol: string(spec.MQTTProtocol), Queue: queues.all()[0]}
			plan.Source, plan.Destination = session.At(spec.LocalMQTT(p.VHost)), describeEnd(&settings.Destination.End)
			plan.ReconnectDelay, plan.Link = settings.ReconnectDelay, &mqttBridge{Shovel: settings, value: p.Value, queues: queues}
		} else {
			plan.Source, plan.Destination = describeEnd(&settings.Source.End), describeEnd(&settings.Destination.End)
			plan.ReconnectDelay = settings.ReconnectDelay
			link := &shovel{Shovel: settings, broker: b, host: vh, parameter: p}
			if link.replays() && link.AckMode == spec.NoAck { // its acks remove nothing, and tell it how far it has come
				link.AckMode = spec.OnPublish
			}
			plan.Link = link
		}
		plans = append(plans, plan)
	}
	return plans, false
}

func describeEnd(e *spec.End) End {
	return End{Protocol: string(e.Protocol), Queue: e.Queue, Exchange: e.Exchange, Key: e.Key, Address: e.Address}.At(e.URIs[0])
}

// shovel is the [Link] of a shovel.
type shovel struct {
	// Immutable.
	spec.Shovel
	broker    *broker.Broker
	host      *broker.VHost
	parameter access.VHostParameter

	prepared atomic.Bool // see [earlySource]

	// Set whenever the source is opened.
	fromExchange atomic.Bool
	volatile     atomic.Bool  // see [forward.Options]
	queue        atomic.Value // the name of the sourceQueue, if there is one
}

// Run implements [Link].
func (s *shovel) Run(ctx context.Context, a *Attempt) error {
	progress, err := s.loadProgress(a)
	if err != nil {
		return err
	}
	if err := a.job.queues.load(s.host, sourceQueuesKey(a.job.Key)); err != nil {
		return err
	}
	if after := s.Source.DeleteAfter; after.Counted {
		progress.limit(after.Count)
	}
	if !finished(a.Meter()) {
		expired, err := s.forwardUntilExpiry(ctx, a, progress)
		progress.store()
		if !expired && !finished(a.Meter()) {
			return err
		}
	}
	return s.deleteItself()
}

// Retire implements [Retirer].
func (s *shovel) Retire(ctx context.Context, a *Attempt) error {
	key := progressKey(a.job.Key)
	return errors.Join(s.host.StoreState(broker.StateChange{Key: key}, broker.StateChange{Key: key + streamSuffix}), s.deleteSourceQueues(ctx, a))
}

// namesOffset reports whether the settings say where to begin in a stream.
func (s *shovel) namesOffset() bool { return s.Source.ConsumerArgs[streamOffset] != nil }

func finished(meter *forward.Meter) bool {
	status := meter.Status()
	return status.Limited && status.Remaining <= 0
}

// forwardUntilExpiry applies src-delete-after-duration. As in RabbitMQ, the time starts again with each attempt.
func (s *shovel) forwardUntilExpiry(ctx context.Context, a *Attempt, progress *progress) (expired bool, err error) {
	if s.Source.DeleteAfterDuration == 0 {
		return false, s.forward(ctx, a, progress)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(s.Source.DeleteAfterDuration, cancel)
	err = s.forward(ctx, a, progress)
	return !timer.Stop(), err
}

// forward chooses the ends and the way between them, and runs the engine.
func (s *shovel) forward(ctx context.Context, a *Attempt, progress *progress) error {
	source, destination := s.source091(a, progress), s.destination091(a)
	options := a.Options(s.AckMode, s.Source.Prefetch)
	options.Volatile = s.volatile.Load
	if s.Source.Protocol == spec.AMQP10 {
		source = s.source10(a, progress)
	}
	if r := s.rewriter(a); s.Destination.Protocol == spec.AMQP10 {
		destination, options.Rewrite = s.destination10(a, r.onlyUser), r.setScope
	} else {
		options.Rewrite = r.rewrite
		source, destination = a.ExactlyOnce(source, destination, &options)
	}
	if s.replays() {
		source = progress.trackReplay(source)
	}
	early := &earlySource{shovel: s, attempt: a, open: progress.track(source)}
	defer early.close()
	return forward.Run(ctx, early.take, early.before(destination), options)
}

func (s *shovel) deleteItself() error {
	p := s.parameter
	if now, _ := s.broker.Access().VHostParameter(p.VHost, p.Component, p.Name); now != p {
		return nil // the parameter has changed, so the supervisor restarts the shovel
	}
	err := s.broker.ChangeAccess(access.ClearVHostParameter{VHost: p.VHost, Component: p.Component, Name: p.Name, ID: p.ID})
	if err != nil && !errors.Is(err, access.ErrNoParameter) {
		return fmt.Errorf("delete the finished shovel: %w", err)
	}
	return nil
}
