package bridge

import (
	"context"
	"fmt"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/bridge/amqp10"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// earlySource makes messages wait at a shovel's source, before the destination is reached. The engine alone would open the source only after
// the destination, so a new shovel would miss all that is published while its destination is down.
//
// A queue is declared and bound, but not consumed. A stream or a replay is opened at once, because that fixes its start and takes nothing.
//
// One earlySource serves one run of the engine. The engine opens the source after the first destination, which orders the use of the fields.
type earlySource struct {
	shovel  *shovel
	attempt *Attempt
	open    forward.OpenSource

	handedOver bool           // a destination has been open, so the engine has the source
	failure    error          // of the last try
	held       forward.Source // open, and not yet taken by the engine
	hangUp     context.CancelFunc
}

// before returns an opener that prepares the source before each try to reach the destination, until that has worked once for the link.
func (e *earlySource) before(open forward.OpenDestination) forward.OpenDestination {
	return func(ctx context.Context, feedback forward.Feedback) (forward.Destination, error) {
		if e.handedOver {
			return open(ctx, feedback)
		}
		if !e.shovel.prepared.Load() {
			e.failure = e.prepare(ctx)
			e.shovel.prepared.Store(e.failure == nil)
			e.attempt.job.noteSourceTried()
		}
		destination, err := open(ctx, feedback)
		if e.handedOver = err == nil; err != nil && e.failure != nil {
			err = fmt.Errorf("%w; %s: %s", err, Source, e.failure.Error()) // the engine must not take it for the destination's error
		}
		return destination, err
	}
}

func (e *earlySource) prepare(ctx context.Context) error {
	s := e.shovel
	prepare := s.prepare091
	if s.Source.Protocol == spec.AMQP10 {
		prepare = s.prepare10
	}
	onlyReads, err := prepare(ctx, e.attempt)
	if err != nil || !onlyReads {
		return err
	}
	lasting, hangUp := context.WithCancel(e.attempt.lasting) // ctx ends with the destination's connection
	defer context.AfterFunc(ctx, hangUp)()
	held, err := e.open(lasting)
	if err != nil {
		hangUp()
		return err
	}
	e.held, e.hangUp = held, hangUp
	return nil
}

// take is the engine's opener of the source.
func (e *earlySource) take(ctx context.Context) (forward.Source, error) {
	if e.failure != nil {
		return nil, e.failure
	}
	if held := e.held; held != nil {
		e.held = nil
		context.AfterFunc(ctx, e.hangUp)
		return held, nil
	}
	return e.open(ctx)
}

// close closes a source that the engine has not taken.
func (e *earlySource) close() {
	if e.held != nil {
		e.held.Close()
		e.hangUp()
	}
}

// prepare091 declares or binds the source queue. It reports whether consuming leaves the messages at the source.
func (s *shovel) prepare091(ctx context.Context, a *Attempt) (onlyReads bool, err error) {
	if s.replays() || s.namesOffset() {
		return true, nil // opening the source declares it
	}
	conn, uri, err := a.Dial(ctx, Source, s.Source.URIs)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	if _, err := s.declareSource(a, conn, uri); err != nil || s.Source.Queue == "" {
		return false, err
	}
	if uri.IsLocal() && a.remoteHost(uri) == nil {
		return s.isOwnStream(uri, s.Source.Queue), nil
	}
	if conn.Transfers() || hasRabbitMQStreams(conn.Server()["product"], conn.Server()["version"]) {
		onlyReads, _ = streamPeeker{a, uri, s.Source.Queue}.isStream(ctx) // opening the source reports what is wrong with it
	}
	return onlyReads, nil
}

// prepare10 is prepare091 for AMQP 1.0. It attaches to no queue, since an auto-delete queue would end with that link.
func (s *shovel) prepare10(ctx context.Context, a *Attempt) (onlyReads bool, err error) {
	if exchange, queue := message.KeysOfAddress(s.Source.Address); exchange == "" {
		return s.isOwnStream(s.Source.URIs[0], queue), nil
	}
	source, err := tryEach(ctx, s.Source.URIs, func(u spec.URI) (forward.Source, error) {
		return s.receive(ctx, a, u, amqp10.SourceConfig{Address: s.Source.Address, Name: s.Source.ConsumerName}) // without credit
	})
	if err == nil {
		source.Close()
	}
	return false, err
}

// isOwnStream reports whether a source is a stream of this broker's raft group.
func (s *shovel) isOwnStream(u spec.URI, name string) bool {
	if vh := s.broker.VHost(u.VHost); u.IsLocal() && vh != nil {
		q := vh.QueueNamed(name)
		return q != nil && q.Stream
	}
	return false
}
