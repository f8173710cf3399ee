package bridge

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/numbering"
)

// ExactlyOnce wraps the openers of one call of [forward.Run], and sets the Prepare of its options. The source must be a
// [forward.Consumer] with Transfer, the destination must be [forward.Publish] on a connection from [Attempt.Dial], and messages need a ticket.
//
// If both ends are this broker, each publish then names the delivery that it settles. If one is another Millrace, it has a sequence
// number. With other ends or ack modes nothing changes.
func (a *Attempt) ExactlyOnce(source forward.OpenSource, destination forward.OpenDestination, options *forward.Options) (forward.OpenSource, forward.OpenDestination) {
	if options.Ack != forward.OnConfirm {
		return source, destination
	}
	o := &once{attempt: a}
	options.Prepare = o.prepare
	return func(ctx context.Context) (forward.Source, error) {
			opened, err := source(ctx)
			if consumer, ok := opened.(*forward.Consumer); ok && err == nil {
				return onceSource{consumer, o}, nil
			}
			return opened, err
		}, func(ctx context.Context, feedback forward.Feedback) (forward.Destination, error) {
			opened, err := destination(ctx, feedback)
			if err != nil {
				return nil, err
			}
			o.stamps = a.destinationStamps.Load()
			o.toHere = o.stamps && a.localDestination.Load()
			return onceDestination{opened, o}, nil
		}
}

// once is what one run of the engine knows in order to forward each message once.
type once struct {
	attempt *Attempt

	// Owned by the goroutine that opens the destination, prepares and sends.
	stamps   bool // the destination takes them
	toHere   bool // it is this broker
	fromHere bool // so is the source; known from the first message on

	mu struct { // a leaf lock
		sync.Mutex
		ledger *numbering.Ledger // nil until a message needs a number; only prepare sets it
	}
}

// prepare numbers the messages, and returns when they would get the same numbers again after a crash.
func (o *once) prepare(_ context.Context, batch []*forward.Message) error {
	j, s := o.attempt.job, o.attempt.supervisor
	first := &batch[0].Origin
	if *first == (amqp.Origin{}) {
		return nil
	}
	if o.fromHere = s.cfg.Broker.Holds(first); !o.stamps || o.fromHere && o.toHere {
		return nil
	}
	o.mu.Lock()
	ledger := o.mu.ledger
	o.mu.Unlock()
	fresh := ledger == nil
	if fresh {
		ledger = numbering.New(randomToken)
		if err := s.pages.load(j.Plan, ledger); err != nil {
			return fmt.Errorf("read the sequence numbers: %w", err)
		}
	}

	o.mu.Lock()
	if o.mu.ledger = ledger; ledger.Full() {
		o.mu.Unlock()
		return errors.New("source: the broker does not confirm that its acknowledgements are safe")
	}
	for _, m := range batch {
		if !m.Dropped {
			m.Stamp = ledger.Number(m.Origin.Message, m.Tag)
		}
	}
	changes := ledger.Changes(time.Now())
	o.mu.Unlock()

	err := s.pages.store(j.Plan, changes)
	// At this broker the messages follow their numbers in the same log. An earlier attempt may have ended before its last page was safe.
	if err == nil && !o.toHere && (fresh || len(changes) > 0) {
		err = s.cfg.Broker.AwaitAllSafe()
	}
	if err != nil {
		return fmt.Errorf("store the sequence numbers: %w", err)
	}
	return nil
}

func randomToken() (t amqp.Token) {
	_, _ = rand.Read(t[:]) // it never fails
	return t
}

// onceSource has the ledger forget the messages that the source will not deliver again.
type onceSource struct {
	*forward.Consumer
	once *once
}

// Ack implements [forward.Source].
func (s onceSource) Ack(tag uint64) error {
	if err := s.Consumer.Ack(tag); err != nil {
		return err
	}
	mu := &s.once.mu
	mu.Lock()
	ask := mu.ledger != nil && mu.ledger.Acked(tag)
	mu.Unlock()
	if !ask {
		return nil
	}
	return s.Sync(func() {
		mu.Lock()
		defer mu.Unlock()
		mu.ledger.Settled(tag)
	})
}

// onceDestination names the deliveries of this broker to this broker. It decides for each send, because the next connection may be to
// another of the link's URIs.
type onceDestination struct {
	forward.Destination
	once *once
}

// Send implements [forward.Destination].
func (d onceDestination) Send(m *forward.Message) error {
	if !d.once.fromHere || !d.once.toHere {
		m.Stamp.Original = amqp.LogRecord{}
		if a := d.once.attempt; a.destinationLinks.Load() && !a.outside.Load() {
			m.Stamp.Original = m.Origin.Record
		}
		return d.Destination.Send(m)
	}
	numbered := m.Stamp
	defer func() { m.Stamp = numbered }()
	m.Stamp = amqp.Stamp{Kind: amqp.StampSettles, Name: m.Origin.Channel, Number: m.Tag}
	return d.Destination.Send(m)
}
