package broker

import (
	"cmp"
	"context"
	"time"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Stream is a session's handle on a stream, for the stream protocol. That protocol bypasses exchanges, so its permissions are those of
// the stream itself. The connection's reader owns the handle. Errors are *refusal.Error unless the log fails.
type Stream struct {
	Queue   *queue.Queue
	session *Session
}

// FindStream returns the stream with a name, if the user may use it for an operation.
func (s *Session) FindStream(name string, o access.Operation) (Stream, error) {
	c := s.connection
	err := c.MayUse(o, access.Queue(name))
	if err == nil && o == access.Read {
		_, err = c.Rights.mayRead(name)
	}
	if err != nil {
		return Stream{}, err
	}
	q := c.vhost.QueueNamed(name)
	if q == nil || !q.Stream {
		return Stream{}, c.vhost.noStream(name)
	}
	return Stream{q, s}, nil
}

func (vh *VHost) noStream(name string) error {
	return refusal.Errorf(refusal.NotFound, "no stream '%s' in vhost '%s'", name, vh.Name)
}

// locked calls use with the state lock held, unless the stream has been deleted.
func (s Stream) locked(use func(*queue.Stream) error) error {
	vh := s.session.connection.vhost
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	if s.Queue.Deleted() {
		return vh.noStream(s.Queue.Name)
	}
	return use(s.Queue.AsStream())
}

// Watch is [queue.Stream.Watch].
func (s Stream) Watch(owner any, deleted func()) error {
	return s.locked(func(stream *queue.Stream) error {
		stream.Watch(owner, deleted)
		return nil
	})
}

func (s Stream) tracking() topology.Tracking {
	return topology.Tracking{Caller: &s.session.connection.Caller, Stream: s.Queue}
}

// Sequence returns the highest publishing id that is stored for a reference, or 0. The publisher will not send that id again, so the
// answer is a promise, and waits for the sync of its bundle.
func (s Stream) Sequence(reference string) (uint64, error) {
	last, ok := s.Queue.AsStream().State().Sequence(reference)
	if !ok {
		return 0, nil
	}
	return last.ID, s.session.connection.vhost.broker.AwaitSafe(last.Record)
}

// promptOffsets is the number of a stream's stored offsets up to which each change is logged at once, so that a fail-over repeats few
// messages. Applying such a record copies them all.
const promptOffsets = 1000

// StoreOffset stores an offset under a name. The log has it within a second. A lower offset than before is logged at once, because losing
// it would skip messages.
func (s Stream) StoreOffset(name string, offset uint64) error {
	vh := s.session.connection.vhost
	_, logged := s.Queue.AsStream().State().Stored[name]
	if !logged {
		if err := cmp.Or(vh.Memory.CheckStoredOffset(s.Queue, name), s.tracking().Extend()); err != nil {
			return err
		}
	}
	err := s.locked(func(stream *queue.Stream) error {
		if before, _ := stream.Stored(name); offset < before || len(stream.State().Stored) <= promptOffsets {
			stream.LogStored()
		}
		if !stream.Store(name, offset) {
			return refusal.AtLimit(refusal.Precondition, "stream '%s' has the maximum of %d stored offsets; remove unused ones with 'millrace offset delete'",
				s.Queue.Name, queue.MaxStoredOffsets)
		}
		return nil
	})
	if err == nil && !logged { // a name counts against the limits once it is logged
		_, err = vh.broker.journal.awaitUnlessFull()
	}
	return err
}

// StoredOffset returns the offset that is stored under a name. Clients take the answer as the confirm of their StoreOffset, so it comes from
// the log, and waits for a sync. On a full disk it may be an earlier offset.
func (s Stream) StoredOffset(name string) (offset uint64, found bool, err error) {
	b, unlogged := s.session.connection.vhost.broker, false
	err = s.locked(func(stream *queue.Stream) error {
		newest, stored := stream.Stored(name)
		offset, found = stream.State().Stored[name]
		if unlogged = stored != found || newest != offset; unlogged {
			stream.LogStored()
		}
		return nil
	})
	if unlogged {
		_, err = b.journal.awaitUnlessFull()
		offset, found = s.Queue.AsStream().State().Stored[name]
	}
	if err != nil {
		return 0, false, err
	}
	return offset, found, b.AwaitAllSafe()
}

// Grant adds to the credit of one of the stream's consumers.
func (s Stream) Grant(consumer *queue.Consumer, chunks int64) {
	vh := s.session.connection.vhost
	vh.LockQueues()
	now := vh.broker.Now()
	consumer.GrantChunks(chunks, now)
	vh.unlockAndSend(now, true)
}

// Rewind is [queue.Consumer.Rewind]. It passes the result to rewound before the consumer gets another delivery.
func (s Stream) Rewind(to *queue.Delivery, credit int64, rewound func(queue.Tag)) {
	vh := s.session.connection.vhost
	vh.LockQueues()
	rewound(to.Consumer.Rewind(to, credit))
	vh.UnlockAndDispatch()
}

// Bounds is [queue.Stream.Bounds]. It waits until no power cut can reassign the offsets.
func (s Stream) Bounds() (bounds queue.Bounds, ok bool, err error) {
	if err := s.locked(func(stream *queue.Stream) (err error) {
		bounds, ok, err = stream.Bounds()
		return err
	}); err != nil {
		return bounds, false, err
	}
	return bounds, ok, s.session.connection.vhost.broker.AwaitAllSafe()
}

// Resolve is [queue.Stream.Resolve]. It waits until no power cut can reassign the offset, but never for the bucket.
func (s Stream) Resolve(start policy.StreamOffset) (offset uint64, exact bool, err error) {
	b := s.session.connection.vhost.broker
	var reading queue.Reading
	if err := b.setStart(&reading, &start); err != nil {
		return 0, false, err
	}
	if err := s.locked(func(stream *queue.Stream) (err error) {
		offset, exact, err = stream.Resolve(&reading)
		return err
	}); err != nil {
		return 0, false, err
	}
	return offset, exact, b.AwaitAllSafe()
}

// ResolveCold returns the offset for a time for which Resolve was not exact. It waits for the bucket, and any goroutine may call it.
func (s Stream) ResolveCold(ctx context.Context, since time.Time) (uint64, error) {
	offset, err := s.session.connection.vhost.broker.Tier.OffsetAt(ctx, s.Queue, since.UnixMilli())
	if err != nil {
		return 0, refusal.Errorf(refusal.Precondition, "the cold part of stream '%s' cannot be read: %v", s.Queue.Name, err)
	}
	return offset, nil
}

// StreamPublisher publishes bundles to a stream. Its connection must publish nothing else.
type StreamPublisher struct {
	Stream
	source state.Source
	begun  bool
}

// firstEntries limits a publisher's first bundle. RabbitMQ's first chunks are small, and clients expect one credit to bring little of a new stream.
const firstEntries = 128

// NewPublisher returns a publisher. Unless reference is empty, the stream stores only entries whose ids are above all earlier ones.
func (s Stream) NewPublisher(reference string) (*StreamPublisher, error) {
	c := s.session.connection
	if _, known := s.Queue.AsStream().State().Sequence(reference); reference != "" && !known {
		if err := s.tracking().AdmitPublisher(reference); err != nil {
			return nil, err
		}
	}
	source := state.Source{Stream: s.Queue, Keys: amqp.MakeKeys("", s.Queue.Name), User: c.user.Name, Reference: reference}
	return &StreamPublisher{Stream: s, source: source}, s.tracking().Extend()
}

// Publish stages entries for the next flush. Each of their messages takes a number for [Sink.Confirm].
func (p *StreamPublisher) Publish(entries []bundle.Entry, now int64) (messages int, err error) {
	s, c := p.session, p.session.connection
	if err := c.MayUse(access.Write, access.Queue(p.Queue.Name)); err != nil {
		return 0, err
	}
	bytes := 0
	for len(entries) > 0 {
		n := len(entries)
		if !p.begun {
			n, p.begun = min(n, firstEntries), true
		}
		count, size := c.batch.PublishBundles(c.host, &p.source, entries[:n], now)
		messages, bytes, entries = messages+count, bytes+size, entries[n:]
	}
	s.Confirms.numberMany(messages)
	s.Confirms.awaitSync(c.batch.Messages())
	c.publishing.Load().countMany(s, c.vhost.countsOf(""), messages, bytes)
	return messages, nil
}

// StreamLink describes a publisher or a subscription of the stream protocol to operators.
type StreamLink struct {
	Queue      *queue.Queue
	ID         uint8
	Publishes  bool
	Reference  string            // of a publisher
	Properties map[string]string // of a subscription; immutable
	// Messages were published or sent. A publisher's sub-entry counts as one in Refused.
	Messages, Confirmed, Refused uint64
	Next                         uint64 // the offset that a subscription gets next
	Credit                       int64
	Consumer                     *queue.Consumer // nil unless the subscription is active
	Paused                       bool            // its cold messages cannot be read
}

// StreamLinks returns the publishers and subscriptions of a connection. Other protocols have none.
func (c *Connection) StreamLinks() []StreamLink {
	sink, ok := c.sink.(interface{ StreamLinks() []StreamLink })
	if !ok {
		return nil
	}
	links := sink.StreamLinks()
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	for i := range links {
		links[i].Paused = isPaused(links[i].Consumer)
	}
	return links
}
