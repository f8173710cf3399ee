package broker

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/preload"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// generatedTag begins the consumer tags that the broker makes (CONS-01).
const generatedTag = "amq.ctag-"

// streamReading returns the state for a new consumer of a stream. Errors are *refusal.Error unless the log cannot be read.
func (vh *VHost) streamReading(q *queue.Queue, c *queue.Consumer, args *policy.Consumer) (*queue.Reading, error) {
	switch {
	case c.UsesCredit():
	case c.NoAck: // STR-02
		return nil, refusal.Errorf(refusal.NotImplemented, "automatic acknowledgement not supported by stream queues queue '%s' in vhost '%s'", q.Name, vh.Name)
	case c.Limit == 0:
		return nil, refusal.Errorf(refusal.Precondition, "consumer prefetch count is not set for stream queue '%s' in vhost '%s'", q.Name, vh.Name)
	}
	r := &queue.Reading{Filter: args.Filter, Unfiltered: args.MatchUnfiltered}
	r.Source = &coldSource{vh.broker.Tier.NewFeed(vh.Host.Host, q, c), c.Session.Outlet().(*Outlet)}
	if args.Selector != nil {
		r.Selector = args.Selector
	}
	_, asked := c.Arguments["x-stream-offset"]
	r.Remembered = !asked && !c.UsesCredit() && !strings.HasPrefix(c.Tag, generatedTag)
	r.Rewinds = c.Arguments[amqp.RewindArgument] == true
	return r, vh.broker.setStart(r, &args.Offset)
}

// setStart says where a reading begins. It may read the log.
func (b *Broker) setStart(r *queue.Reading, offset *policy.StreamOffset) (err error) {
	switch offset.Kind {
	case policy.FromFirst:
		r.Start = queue.StartFirst
	case policy.FromLast:
		r.Start = queue.StartLast
	case policy.FromNumber:
		r.Start, r.Offset = queue.StartOffset, offset.Number
	case policy.FromTime, policy.FromAge:
		since := offset.Time
		if offset.Kind == policy.FromAge {
			since = time.UnixMilli(b.Now()).Add(-offset.Age)
		}
		r.Start, r.Since = queue.StartRecord, since.UnixMilli()
		r.Record, err = b.log.FindExactly(since)
	}
	return err
}

// enrol returns when a place for the consumer's tag is safe in the log. The consume-ok promises that the tag misses no later message, and
// this sync justifies that. On a full disk the consumer starts without it, and the place is logged once there is room.
func (vh *VHost) enrol(q *queue.Queue, c *queue.Consumer) error {
	b := vh.broker
	if err := vh.Memory.CheckStoredOffset(q, c.Tag); err != nil {
		return err
	}
	vh.LockQueues()
	fits := q.AsStream().HasRoomForTag(c.Tag)
	unlogged := fits && q.AsStream().Enrol(c)
	vh.UnlockAndDispatch()
	if !fits {
		return refusal.AtLimit(refusal.Precondition, "stream '%s' has offsets for the maximum of %d consumer tags; give an x-stream-offset, "+
			"or remove unused tags with 'millrace offset delete'", q.Name, queue.MaxPlaces)
	}
	if unlogged {
		if written, err := b.journal.awaitUnlessFull(); !written {
			return err
		}
	}
	return b.AwaitAllSafe() // also if another consumer of the tag has just logged the place
}

// streamReader reads the data that only the log has, such as the filter values of a stream's messages. It has its own goroutine,
// because the log must not be read under a state lock. All consumers share that goroutine, so it reads only records that are in memory. A
// turn ends before a record that is not, and a turn that would begin with one waits for the loader.
type streamReader struct {
	broker *Broker
	kick   chan struct{} // capacity 1

	// Owned by the goroutine.
	choice  queue.Choice
	sizes   queue.SizeRequest
	wanted  []bool
	view    *wal.View
	loader  *preload.Loader
	bundle  message.Unbundler
	skipped segment.LSN // the last bundle of the choice in which no message can pass the filter

	observers []observed // waiting for messages
	found     []queue.Message
	follows   atomic.Bool // some of them wait for the log to grow
}

func newStreamReader(b *Broker) *streamReader {
	return &streamReader{broker: b, kick: make(chan struct{}, 1)}
}

func (r *streamReader) wake() { chans.Signal(r.kick) }

func (r *streamReader) run(stop <-chan struct{}) {
	r.view = r.broker.log.NewView()
	defer r.view.Release()
	r.loader = preload.New(r.broker.NewView, r.wake)
	defer r.loader.Close()
	for chans.Woken(r.kick, stop) {
		for more := true; more; {
			more = false
			r.loader.Resume()
			for vh := range r.broker.hosts {
				more = r.choose(vh) || more
				more = r.measure(vh) || more
				more = r.readKeys(vh) || more
			}
			more = r.observe() || more
			if chans.Closed(stop) {
				return
			}
		}
		if r.bundle.Memory() > maxBatchBytes {
			r.bundle = message.Unbundler{}
		}
	}
}

// choose finds out which of the next messages a consumer wants. It returns false when there is nothing to do.
func (r *streamReader) choose(vh *VHost) bool {
	vh.LockQueues()
	ok := vh.Queues.Agenda.TakeChoosing(&r.choice)
	vh.UnlockQuiet()
	if !ok {
		return false
	}
	if reading := r.choice.Consumer.Reading; reading != nil && reading.Finder != nil {
		r.observers = append(r.observers, observed{vh, queue.Choice{Consumer: r.choice.Consumer}})
		return true
	}
	if len(r.choice.Messages) == 0 || r.choice.Fragment != nil || !r.onDisk(r.choice.Messages[0].LSN) {
		r.test(vh)
		return true
	}
	choice := r.choice
	r.choice = queue.Choice{}
	vh.LockQueues()
	choice.AwaitDisk()
	vh.UnlockAndDispatch()
	r.loader.Load(recordsOf(choice.Messages), func() {
		r.choice = choice
		r.test(vh)
	})
	return true
}

// onDisk reports whether a turn that begins with a record must wait for the loader.
func (r *streamReader) onDisk(first segment.LSN) bool {
	if r.view.InMemory(first) {
		return false
	}
	r.view.Release()
	return true
}

// mayRead reports whether a turn may read its i-th record. The first one is read in any case, so that work goes on even if the loader
// could not bring it into memory.
func mayRead(view records, i int, lsn segment.LSN) bool { return view.InMemory(lsn) || i == 0 }

// records is where the reader finds messages: the log, or a fragment of a stream's cold part.
type records interface {
	Read(segment.LSN, func(segment.Record) error) error
	InMemory(segment.LSN) bool
	Hidden() *erasure.Set
}

// source returns the records of a fragment, or those of the log if it is nil.
func (r *streamReader) source(f *cold.Fragment) records {
	if f == nil {
		return r.view
	}
	return coldRecords{r.view, f}
}

type coldRecords struct {
	*wal.View
	fragment *cold.Fragment
}

func (coldRecords) InMemory(segment.LSN) bool { return true }

func (c coldRecords) Read(lsn segment.LSN, read func(segment.Record) error) error {
	record, _ := c.Hidden().Apply(c.fragment.Record(lsn))
	return read(record)
}

// recordsOf returns the records of messages. The messages of a bundle share one.
func recordsOf(messages []queue.Message) []segment.LSN {
	records := make([]segment.LSN, len(messages))
	for i := range messages {
		records[i] = messages[i].LSN
	}
	return slices.Compact(records)
}

// test makes the choice that has been taken.
func (r *streamReader) test(vh *VHost) {
	if r.choice.Consumer.Reading == nil {
		r.testSelector(vh)
		return
	}
	r.wanted = r.wanted[:0]
	t := turn{now: r.broker.Now()}
	r.skipped = 0
	source := r.source(r.choice.Fragment)
	for i, m := range r.choice.Messages {
		if m.LSN != r.skipped && !r.bundle.Has(m.LSN) && !mayRead(source, i, m.LSN) {
			break
		}
		if r.wanted = append(r.wanted, m.LSN != r.skipped && r.wants(source, i, &t)); t.over() {
			break
		}
	}
	r.view.Release()
	vh.LockQueues()
	r.choice.Keep(len(r.wanted))
	r.choice.SkipRestOf(r.skipped)
	r.choice.Choose(func(i int) bool { return r.wanted[i] })
	vh.UnlockAndDispatch()
}

// wants reports whether a message of the choice passes its consumer's filter and selector. An unreadable message does, so that its sender
// reports the damage. A consumer of chunks gets a whole bundle if any of its messages passes.
func (r *streamReader) wants(source records, i int, t *turn) bool {
	lsn, of, wanted := r.choice.Messages[i].LSN, r.choice.Consumer.Reading, true
	test := func(record segment.Record) error {
		if record.IsBundle() {
			b, err := bundle.Of(record)
			wanted = err != nil || b.HasAny(of.Filter, of.Unfiltered)
			return err
		}
		p, err := record.Publish()
		if err != nil {
			return err
		}
		header, err := amqp.ParseHeader(p.Header)
		if err != nil {
			return err
		}
		if of.Filter != nil {
			value, ok := message.FilterValue(&header)
			wanted = ok && slices.Contains(of.Filter, value) || value == "" && of.Unfiltered // as in RabbitMQ, an empty value is none
		}
		s, _ := of.Selector.(*selector.Selector)
		wanted = wanted && t.matches(s, record, 0)
		return nil
	}
	if r.choice.Consumer.Chunks {
		_ = source.Read(lsn, test)
		return wanted
	}
	if !r.bundle.Has(lsn) {
		err := source.Read(lsn, func(record segment.Record) error {
			switch {
			case !record.IsBundle():
				return test(record)
			case of.Filter == nil || message.BundleMayPass(record, of.Filter, of.Unfiltered):
				return r.bundle.Load(record)
			}
			r.skipped, wanted = lsn, false
			return nil
		})
		if err != nil || !r.bundle.Has(lsn) {
			return wanted
		}
	}
	_ = readMessage(source, &r.bundle, lsn, r.choice.Offset(i), test)
	return wanted
}

// readMessage calls read with a record. If that is a bundle, it passes the message at an offset instead.
func readMessage(view records, u *message.Unbundler, lsn segment.LSN, offset uint64, read func(segment.Record) error) error {
	u.Recheck(view.Hidden())
	if !u.Has(lsn) {
		if err := view.Read(lsn, func(record segment.Record) error {
			if record.IsBundle() {
				return u.Load(record)
			}
			return read(record)
		}); err != nil || !u.Has(lsn) {
			return err
		}
	}
	record, err := u.At(offset)
	if err != nil {
		return err
	}
	return read(record)
}
