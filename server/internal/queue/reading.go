package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// StartKind says how a consumer names the place where it begins.
type StartKind uint8

// The kinds of places (STR-03).
const (
	StartNext   StartKind = iota // what comes from now on
	StartFirst                   // the oldest message
	StartLast                    // the newest
	StartOffset                  // the message with Offset, or the nearest to it that there is
	StartRecord                  // the first message from Record on
)

// Reading is how a consumer reads a stream, or an observer another queue. The exported fields are immutable, the rest is owned by the state lock.
type Reading struct {
	Start  StartKind
	Offset uint64
	Record segment.LSN
	// Rewinds: a stream that ends before Offset is read from its oldest message, not from the next to come.
	Rewinds bool
	// Remembered: the log remembers the consumer's place by its tag, from where the next one of this tag goes on.
	Remembered bool
	// Filter names the messages that the consumer wants, nil if it wants all, and Unfiltered says that it wants those too that have no
	// such name. Somebody else knows the names: see Agenda.TakeChoosing.
	Filter     []string
	Unfiltered bool
	// Selector is a further condition, which the same reader evaluates; nil is none.
	Selector any
	// Finder is how far somebody has come who finds messages for an observer. It is his.
	Finder any

	place   index.Reader
	offset  uint64 // of the next message at the place
	waits   bool   // on one of the stream's lists
	moved   bool   // in stream.moved
	settled bool   // it has settled something: else there is nothing to remember
	left    bool   // the subscription has ended: resumes says where it stood
	resumes uint64
	// givenBack is the first offset that it has requeued, plus one; 0 is none. It does not get that message again, but the next consumer of
	// its tag does: libraries requeue what they have fetched ahead when a subscription ends.
	givenBack uint64

	// caughtUp says that a browser has been shown all that was ready when newest was the queue's newest message.
	caughtUp bool
	newest   segment.LSN

	choosing bool      // somebody looks through messages
	chosen   []Message // that it wants and has not got yet: their LSNs and sizes
	offsets  []uint64  // of these; while choosing, of the first message under examination
}

// filters reports whether the consumer wants only some messages.
func (r *Reading) filters() bool { return r.Filter != nil || r.Selector != nil }

// wakeReader says that a consumer of a stream may be able to take a message again.
func (c *Consumer) wakeReader() {
	q := c.queue
	if r := c.Reading; !r.waits {
		r.waits = true
		if q.stream != nil {
			q.stream.enqueue(c)
		}
	}
	q.agenda.schedule(q)
}

// copyOf returns a delivery of a message that stays in its queue.
func (c *Consumer) copyOf(m *Message, offset uint64, now int64) Delivery {
	tag := c.Session.NextTag()
	c.queue.stats.countDelivery(c.Session, false, c.NoAck, false)
	if !c.NoAck {
		// As if it had gone back to the queue: nothing that is said of it has an effect but for the credit (STR-05).
		c.Session.hold(unsettled{tag: tag, queue: c.queue, consumer: c, entry: entry{position: index.Position(offset), lsn: m.LSN}, since: now, returned: true})
	}
	d := Delivery{Session: c.Session, Consumer: c, Tag: tag, LSN: m.LSN, Size: m.Size}
	d.setOffset(offset)
	return d
}

func (d *Delivery) setOffset(offset uint64) {
	d.Returns, d.Remaining = Returns(offset>>32+1), uint32(offset)
}

// Offset returns the offset of a message of a stream, or the record of one that an observer gets; ok is false for all others. Only a delivery with Returns can have one.
func (d *Delivery) Offset() (offset uint64, ok bool) {
	if d.Consumer == nil || d.Consumer.Reading == nil {
		return 0, false
	}
	return uint64(d.Returns-1)<<32 | uint64(d.Remaining), true
}

// concludeRead gives back the credit of a delivery, and notes that the consumer has come further.
func (s *Session) concludeRead(u *unsettled, o Outcome) {
	q, c, offset := u.queue, u.consumer, uint64(u.entry.position)
	u.queue, u.consumer = nil, nil
	c.unsettled--
	c.wake()
	if !q.replicated {
		if s.consumed--; s.limit > 0 && s.consumed == s.limit-1 {
			s.Resume()
		}
	}
	r := c.Reading
	if !r.Remembered || q.deleted || s.closed { // what a channel holds when it ends was not settled
		return
	}
	r.settled = true
	if (o == Returned || o == Released || o == Failed || o == Untouched || o == Unread) && (r.givenBack == 0 || offset < r.givenBack) {
		r.givenBack = offset + 1
	}
	q.stream.notePlace(c)
	if r.left {
		r.resumes = c.nextPlace()
		q.agenda.note(q)
	}
}

// Choice is messages of a stream through which somebody looks for those that a consumer wants; or an observer for whom there are to be
// found some, which Show gives it.
type Choice struct {
	Consumer *Consumer
	Messages []Message // their LSNs and sizes

	offsets []uint64 // of the messages in a stream; otherwise their lanes' levels, and above that byte their testKey
}

// chosenAtOnce is how many messages are looked through before others get the state lock.
const chosenAtOnce = 512

// HasReading reports whether TakeChoosing, TakeShedding, TakeKeyRequest or TakeSizeRequest has something to be read from the log.
func (a *Agenda) HasReading() bool {
	return len(a.choosing)+len(a.shedding)+len(a.keyless)+len(a.measuring) > 0
}

// TakeChoosing gives a choice the next messages to look through, false if there are none. What the consumer does not want is to be
// taken out of them; Choose must follow.
func (a *Agenda) TakeChoosing(choice *Choice) bool {
	for len(a.choosing) > 0 {
		c := takeFirst(&a.choosing)
		if c.queue == nil {
			continue
		}
		*choice = Choice{Consumer: c, Messages: choice.Messages[:0], offsets: choice.offsets[:0]}
		if c.selection != nil {
			c.queue.line.fillChoice(choice)
		} else if c.queue.stream != nil {
			c.queue.stream.fillChoice(choice)
		}
		return true
	}
	return false
}

// Choose tells a consumer which of the messages it wants.
func (c *Choice) Choose(wants func(i int) bool) {
	if c.Consumer.selection != nil {
		c.chooseMatches(wants)
		return
	}
	r := c.Consumer.Reading
	r.chosen, r.offsets = nil, nil
	for i, m := range c.Messages {
		if wants(i) {
			r.chosen, r.offsets = append(r.chosen, m), append(r.offsets, c.offsets[i])
		}
	}
	r.choosing = false
	c.Consumer.wake()
}

// Show gives an observer messages that were found for it.
func (c *Choice) Show(messages []Message) {
	r := c.Consumer.Reading
	r.chosen, r.choosing = slices.Clone(messages), false
	c.Consumer.wake()
}
