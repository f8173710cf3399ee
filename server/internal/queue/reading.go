package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
)

// StartKind selects where a stream consumer starts.
type StartKind uint8

// The start positions (STR-03).
const (
	StartNext   StartKind = iota // the next message to arrive
	StartFirst                   // the oldest message
	StartLast                    // the newest
	StartOffset                  // the message at Offset, or the nearest one
	StartRecord                  // the first message from Record on
)

// Reading is the state of a stream consumer or an observer. The exported fields are immutable; the state lock guards the rest.
type Reading struct {
	Start  StartKind
	Offset uint64
	Record segment.LSN
	// Since is the time for which Record was found, in ms. The cold part of a stream goes by that.
	Since int64
	// Source supplies that part.
	Source ColdSource
	// Rewinds: a stream that ends before Offset is read from its oldest message, not from the next to come.
	Rewinds bool
	// Remembered: the consumer's offset is logged under its tag, and the next consumer with that tag resumes there.
	Remembered bool
	// Filter lists the wanted filter values, or is nil for all messages. Unfiltered also accepts messages without a value. The broker reads
	// the values from the log: see [Agenda.TakeChoosing].
	Filter     []string
	Unfiltered bool
	// Selector is a further condition that the broker evaluates, or nil.
	Selector any
	// Finder is the broker's own state for finding an observer's messages.
	Finder any

	position
	whole      bool      // see [Consumer.Chunks]
	chunks     *chunking // nil for other consumers
	cold       coldReading
	startsLate bool // retention had removed its start, and the stream has not noted that yet
	listed     bool // waits to be served; in a stream, is in runnable or atEnd
	moved      bool // in Stream.moved
	settled    bool // it has settled a delivery, so its place is worth storing
	cancelled  bool // the subscription has ended at the offset resumeAt
	resumeAt   uint64
	// firstRequeued is the first offset that it has requeued, plus one; 0 is none. It does not get that message again, but the next
	// consumer of its tag does: libraries requeue their prefetched messages when a subscription ends.
	firstRequeued uint64

	// caughtUp says that a browser has been shown all that was ready when newest was the queue's newest message.
	caughtUp bool
	newest   segment.LSN

	choosing bool // a Choice is pending
}

// position is how far a consumer has read. A copy of it can take back the last step.
type position struct {
	place   index.Reader
	offset  uint64        // of the next message at the place
	chosen  []Message     // LSNs and sizes of the matches that are not yet delivered
	offsets []offsetRange // of chosen; while choosing, of the first message being tested
	isCold  bool          // the reading is in the cold part, where only the offsets count
}

// offsetRange has the offsets of a message or of a whole bundle. end is not among them.
type offsetRange struct{ first, end uint64 }

// filters reports whether the consumer wants only some messages.
func (r *Reading) filters() bool { return r.Filter != nil || r.Selector != nil }

// wakeReader schedules a stream consumer or an observer that may have room again.
func (c *Consumer) wakeReader() {
	q := c.queue
	if r := c.Reading; !r.listed {
		r.listed = true
		if q.stream != nil {
			q.stream.enqueue(c)
		}
	}
	q.agenda.schedule(q)
}

// copyOf returns a delivery of a message that stays in its queue.
func (c *Consumer) copyOf(m *Message, offset uint64, now int64) Delivery {
	tag := c.Session.NextTag()
	if c.observes() {
		c.queue.stats.countShown(c.Session, c.NoAck)
	} else {
		c.queue.stats.countDelivery(c.Session, false, c.NoAck, false)
	}
	if !c.NoAck {
		// The delivery is marked as returned, so settling it only restores credit (STR-05).
		e := entry{position: index.Position(offset), lsn: m.LSN}
		c.Session.addUnacked(unsettled{tag: tag, queue: c.queue, consumer: c, entry: e, since: now, returned: true})
	}
	d := Delivery{Session: c.Session, Consumer: c, Tag: tag, LSN: m.LSN, Size: m.Size}
	d.setOffset(offset)
	return d
}

// setOffset stores an offset in two fields that streams and observers do not otherwise use.
func (d *Delivery) setOffset(offset uint64) {
	d.Returns, d.Remaining = Returns(offset>>32+1), uint32(offset)
}

// Offset returns the offset of a stream's message, or the LSN of an observed one. Such a delivery always has nonzero Returns.
func (d *Delivery) Offset() (offset uint64, ok bool) {
	if d.Consumer == nil || d.Consumer.Reading == nil {
		return 0, false
	}
	return uint64(d.Returns-1)<<32 | uint64(d.Remaining), true
}

// settleCopy settles a delivery that copyOf made: it restores credit, and advances the consumer's stored place.
func (s *Session) settleCopy(u *unsettled, o Outcome) {
	q, c, offset := u.queue, u.consumer, uint64(u.entry.position)
	u.queue, u.consumer = nil, nil
	c.unsettled--
	c.wake()
	if !q.replicated {
		if s.sharedUnacked--; s.limit > 0 && s.sharedUnacked == s.limit-1 {
			s.Resume()
		}
	}
	r := c.Reading
	if !r.Remembered || q.deleted || s.closed { // closing a channel does not advance the place
		return
	}
	r.settled = true
	if (o == Returned || o == Released || o == Failed || o == Untouched || o == Unread) && (r.firstRequeued == 0 || offset < r.firstRequeued) {
		r.firstRequeued = offset + 1
	}
	q.stream.notePlace(c)
	if r.cancelled {
		r.resumeAt = c.nextPlace()
		q.agenda.scheduleJournal(q)
	}
}

// Choice is a batch of messages that the broker must test against a consumer's filter or selector. For an observer it is empty, and the
// broker finds messages and calls Show.
type Choice struct {
	Consumer *Consumer
	Messages []Message      // their LSNs and sizes
	Fragment *cold.Fragment // has their records if they are cold

	offsets []uint64      // outside a stream: the levels of the messages' lanes, and above that byte their testKey
	ranges  []offsetRange // in a stream
	inside  int           // how many messages of its bundle precede the first one
}

// Offset returns the offset of a message in a stream.
func (c *Choice) Offset(i int) uint64 { return c.ranges[i].first }

// placeOf returns the place before a message in a stream.
func (c *Choice) placeOf(i int) index.Reader {
	lsn := c.Messages[i].LSN
	if c.Messages[0].LSN == lsn {
		return index.ReadInside(lsn, c.inside+i)
	}
	return index.ReadInside(lsn, i-slices.IndexFunc(c.Messages, func(m Message) bool { return m.LSN == lsn }))
}

// SkipRestOf moves a stream's consumer to the end of a bundle, if the choice has ended inside it.
func (c *Choice) SkipRestOf(bundle segment.LSN) {
	q, r := c.Consumer.queue, c.Consumer.Reading
	for lsn := bundle; q != nil && lsn != 0 && r.place.Next() == bundle; {
		lsn, _, _ = q.stream.step(r, bundle)
	}
}

// scanBatch is how many messages are examined before the state lock is yielded.
const scanBatch = 512

// HasReading reports whether TakeChoosing, TakeKeyRequest or TakeSizeRequest has something to be read from the log.
func (a *Agenda) HasReading() bool {
	return len(a.choosing)+len(a.keyless)+len(a.measuring) > 0
}

// TakeChoosing fills in the next choice, and reports whether there is one. Choose or Show must follow.
func (a *Agenda) TakeChoosing(choice *Choice) bool {
	for len(a.choosing) > 0 {
		c := takeFirst(&a.choosing)
		if c.queue == nil {
			continue
		}
		*choice = Choice{Consumer: c, Messages: choice.Messages[:0], offsets: choice.offsets[:0], ranges: choice.ranges[:0]}
		if c.selection != nil {
			c.queue.line.fillChoice(choice)
		} else if c.queue.stream != nil {
			c.queue.stream.fillChoice(choice)
		}
		return true
	}
	return false
}

// Choose records which of the messages matched.
func (c *Choice) Choose(wants func(i int) bool) {
	if c.Consumer.selection != nil {
		c.chooseMatches(wants)
		return
	}
	r := c.Consumer.Reading
	r.chosen, r.offsets, c.Fragment = nil, nil, nil
	for i, m := range c.Messages {
		if wants(i) {
			r.chosen, r.offsets = append(r.chosen, m), append(r.offsets, c.ranges[i])
		}
	}
	r.choosing = false
	r.finishRewind()
	c.Consumer.wake()
}

// Show gives an observer messages that were found for it.
func (c *Choice) Show(messages []Message) {
	r := c.Consumer.Reading
	r.chosen, r.choosing = slices.Clone(messages), false
	c.Consumer.wake()
}
