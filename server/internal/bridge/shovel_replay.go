package bridge

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// replayFrom is the argument of a consumer that replays a queue's history.
const replayFrom = "x-replay-from"

// replays reports whether the shovel copies its queue's history. No ack at the source then tells how far it has come.
func (s *shovel) replays() bool { return s.Source.ConsumerArgs[replayFrom] != nil }

// consumeReplay goes on after the message that was forwarded last. If the source's history no longer reaches back there, it goes on with
// the oldest message, and reports the gap.
func (s *shovel) consumeReplay(ctx context.Context, a *Attempt, progress *progress, config forward.ConsumerConfig) (forward.Source, error) {
	from, asked := s.resumeReplayAt(progress), time.Now()
	if config.Arguments = maps.Clone(config.Arguments); from != nil {
		config.Arguments[replayFrom] = from
	}
	source, err := s.consume(ctx, a, progress, config)
	if from != nil && client.ClosedWith(err, amqp.PreconditionFailed) {
		config.Arguments[replayFrom] = "first"
		if source, err = s.consume(ctx, a, progress, config); err == nil {
			a.ReportGap(fmt.Sprintf("the history of queue %q no longer has the shovel's place, so messages may have been missed", config.Queue))
		}
	}
	if err == nil {
		progress.begin(asked)
	}
	return source, err
}

// resumeReplayAt returns the x-replay-from at which the shovel goes on, or nil if its settings decide.
func (s *shovel) resumeReplayAt(p *progress) any {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.place.offset >= 0 {
		return p.mu.place.offset + 1
	}
	if from, _ := policy.ParseLogPlace(s.Source.ConsumerArgs[replayFrom]); from.Kind == policy.FromAge && p.mu.began != 0 {
		return time.Unix(p.mu.began, 0).Add(-from.Age) // an age counts back from the first start
	}
	return nil
}

// trackReplay returns an opener whose source keeps the shovel's place in a replay.
func (p *progress) trackReplay(open forward.OpenSource) forward.OpenSource {
	return func(ctx context.Context) (forward.Source, error) {
		source, err := open(ctx)
		if err != nil {
			return nil, err
		}
		p.store()
		return &replaySource{Source: source, places: unackedPlaces{progress: p}}, nil
	}
}

// replaySource is a source that keeps a shovel's place in the history of a queue.
type replaySource struct {
	forward.Source
	places unackedPlaces
}

// Receive implements [forward.Source].
func (s *replaySource) Receive(m *forward.Message) error {
	err := s.Source.Receive(m)
	if position := int64(m.Origin.Position()); err == nil && position > 0 {
		s.places.add(m.Tag, streamPlace{offset: position})
	}
	return err
}

// Ack implements [forward.Source]. It stores the place first, because the ack lets the shovel forget the messages' sequence numbers.
func (s *replaySource) Ack(tag uint64) error {
	s.places.ack(tag)
	s.places.progress.store()
	return s.Source.Ack(tag)
}
