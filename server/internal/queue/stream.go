package queue

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A stream (chapter 22) is a queue whose messages stay when they are delivered. Each consumer has a place of its own in the
// queue's index, and nothing of what it does with a message changes the queue. An unsettled delivery only uses up credit.
//
// Offsets count the messages from 0: see stream_offsets.go.
//
// A stream hands out only what is synced: else a power cut could give an offset that a client has seen to another message.

// Stream is the part of a queue that only streams have. Guarded by the state lock, except where noted.
type Stream struct {
	q       *Queue
	entries *index.Queue // a stream has one lane
	state   atomic.Pointer[StreamState]

	// tail is the last message's record and the next offset. It changes under both the append lock and the state lock.
	tail    Mark
	claimed uint64 // the next offset in the batch that is being appended; owned by the append lock

	able  []*Consumer // are asked with the next dispatch
	spare []*Consumer // storage of able
	ended []*Consumer // have got all there was up to the record end
	end   segment.LSN

	moved   []*Consumer       // have places that the log does not know
	told    map[string]uint64 // the last of them that were taken for the log: it may not have them yet
	fresh   map[string]uint64 // first places that the log does not know
	storeAt int64             // when it is told of them and of the end, in ms; 0 if it knows all, toldSoon if it will be at once

	examined segment.LSN // the last record when the oldest messages were last looked at: see shed.go
	agesAt   int64       // when they are too old, in ms; 0 if that is not known
	shedding bool        // on the agenda's list
}

func newStream(q *Queue, entries *index.Queue) *Stream {
	s := &Stream{q: q, entries: entries}
	s.state.Store(&StreamState{})
	return s
}

// AsStream returns the queue's stream, or nil if the queue has another type. It needs no lock.
func (q *Queue) AsStream() *Stream { return q.stream }

// StreamState is what the log says of a stream besides its messages. Immutable.
type StreamState struct {
	// After is a record, and First the offset of the first message behind it. All messages up to it are gone.
	After segment.LSN
	First uint64
	// Marks are further records from which offsets are counted, in order. None lies before After.
	Marks []Mark
	// End is where the stream ended when the log was last told: offsets before it are never given again.
	End Mark
	// Places are the offsets at which consumers go on that have the broker remember them, by their tags.
	Places map[string]uint64
}

// ForgottenPlace is the offset that takes a consumer's place away.
const ForgottenPlace = ^uint64(0)

// With is the state after a change.
func (s *StreamState) With(c *StreamState) *StreamState {
	next := *s
	if c.After >= max(s.After, 1) {
		next.After, next.First = c.After, c.First
	}
	if len(c.Marks) > 0 {
		next.Marks = mergeMarks(s.Marks, c.Marks)
	}
	next.Marks = next.Marks[marksBefore(next.Marks, next.After):]
	if c.End.After > s.End.After {
		next.End = c.End
	}
	if len(c.Places) > 0 {
		next.Places = maps.Clone(s.Places)
		if next.Places == nil {
			next.Places = make(map[string]uint64, len(c.Places))
		}
		for tag, offset := range c.Places {
			if offset == ForgottenPlace {
				delete(next.Places, tag)
			} else {
				next.Places[tag] = offset
			}
		}
	}
	return &next
}

// State is what the log says of the stream. It may be asked without any lock.
func (s *Stream) State() *StreamState { return s.state.Load() }

// Change makes a change that the log holds. The append lock is held, so that topology snapshots agree with the records
// before them; if messages have gone, so is the state lock.
func (s *Stream) Change(c *StreamState) { s.state.Store(s.State().With(c)) }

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

// subscribe finds the place of a new consumer.
func (s *Stream) subscribe(c *Consumer) error {
	r, state, entries := c.Reading, s.State(), s.entries
	if r.Remembered {
		if at, ok := s.placeOf(c.Tag); ok {
			r.Start, r.Offset = StartOffset, at
		}
	}
	from := entries.Last() + 1
	var err error
	switch r.Start {
	case StartFirst:
		from = state.After + 1
	case StartLast:
		if entries.Ready() > 0 {
			from = entries.Last()
		}
	case StartOffset:
		if from, err = s.recordAt(r.Offset); r.Rewinds && from > entries.Last() {
			from = state.After + 1
		}
	case StartRecord:
		from = min(max(r.Record, state.After+1), from)
	}
	if err == nil {
		err = s.moveTo(r, from)
	}
	return err
}

// Enrol gives a new consumer's tag a place at the end of the stream, unless the tag has one or the stream will refuse the consumer. It
// reports whether the log lacks the tag's place; the journal then writes it next.
func (s *Stream) Enrol(c *Consumer) (unlogged bool) {
	if c.Session.limit > 0 {
		return false
	}
	if _, ok := s.placeOf(c.Tag); !ok {
		if s.fresh == nil {
			s.fresh = make(map[string]uint64)
		}
		s.fresh[c.Tag] = s.tail.First
	} else if _, logged := s.State().Places[c.Tag]; logged {
		return false
	}
	s.q.agenda.note(s.q)
	return true
}

// placeOf is where the next consumer of a tag goes on. The log may not know it yet.
func (s *Stream) placeOf(tag string) (at uint64, ok bool) {
	for _, c := range slices.Backward(s.moved) {
		if c.Tag == tag && c.Reading.left {
			return c.Reading.resumes, true
		}
		if c.Tag == tag {
			return c.nextPlace(), true
		}
	}
	if at, ok = s.fresh[tag]; ok {
		return at, true
	}
	if at, ok = s.told[tag]; !ok {
		at, ok = s.State().Places[tag]
	}
	return at, ok && at != ForgottenPlace
}

// moveTo lets a consumer go on with the first message from a record on.
func (s *Stream) moveTo(r *Reading, from segment.LSN) error {
	offset, err := s.offsetAt(from)
	if err == nil {
		r.place, r.offset = index.ReadFrom(from), offset
	}
	return err
}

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

// wake says that the consumer may be able to take a message again.
func (c *Consumer) wake() {
	if c.Reading != nil {
		c.wakeReader()
		return
	}
	c.queue.wake()
}

// deliver is deliver for a stream.
func (s *Stream) deliver(now int64) {
	last := s.entries.Last()
	end := min(last, s.q.agenda.syncing.synced)
	if end > s.end {
		s.end = end
		s.able = append(s.able, s.ended...)
		clear(s.ended)
		s.ended = s.ended[:0]
	}
	if !s.q.paused.Load() {
		able := s.able
		s.able = s.spare[:0]
		for _, c := range able {
			if c.queue != nil {
				s.serve(c, end, now)
			}
		}
		clear(able)
		s.spare = able[:0]
		if len(s.able) > 0 { // they have had their turn, and others wait behind them
			s.q.agenda.schedule(s.q)
		}
	}
	if len(s.ended) > 0 && last > end {
		s.q.awaitSync(last)
	}
	// Who is not at the end finds what comes without being told.
	s.q.stalled = len(s.ended) == 0
	if s.storeAt == 0 && (s.placesMoved() || s.endMoved()) {
		s.storeAt = now + placesEvery
	}
	s.checkRetention(now)
	s.q.agenda.setTimer(s.q)
}

// serve gives a consumer some messages, and notes what it waits for then.
func (s *Stream) serve(c *Consumer, end segment.LSN, now int64) {
	r := c.Reading
	if after := s.State().After; r.place.Next() <= after && s.moveTo(r, after+1) != nil { // it was too slow
		s.ended = append(s.ended, c) // Reread asks for it again
		return
	}
	for messages, bytes := 0, 0; messages < handful && bytes < handfulBytes; messages++ {
		if !c.canTake() || !c.admitted(now) {
			r.waits = false
			return
		}
		place, before, chosen, offsets := r.place, r.offset, r.chosen, r.offsets
		m, offset, ok := s.nextOf(r, end)
		if ok && !c.fits(m.LSN, m.Size) {
			r.place, r.offset, r.chosen, r.offsets, r.waits = place, before, chosen, offsets, false
			return
		}
		if !ok {
			switch {
			case r.choosing:
				r.waits = false // Choose asks for it again
			case r.filters() && r.place.Next() <= end && s.entries.Err() == nil:
				r.choosing, r.waits = true, false
				s.q.agenda.choosing = append(s.q.agenda.choosing, c)
			default: // after a failed read Reread asks for it again
				s.ended = append(s.ended, c)
			}
			return
		}
		c.Session.outlet.Deliver(c.copyOf(&m, offset, now))
		c.spend(m.LSN, m.Size)
		bytes += int(m.Size)
	}
	s.able = append(s.able, c)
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

// nextOf takes the next message for a consumer.
func (s *Stream) nextOf(r *Reading, end segment.LSN) (m Message, offset uint64, ok bool) {
	if !r.filters() {
		if m.LSN, m.Size, ok = s.entries.Read(&r.place, end); ok {
			offset = r.pass(s.State(), m.LSN)
		}
		return m, offset, ok
	}
	for len(r.chosen) > 0 && !ok {
		m, offset = r.chosen[0], r.offsets[0]
		r.chosen, r.offsets = r.chosen[1:], r.offsets[1:]
		ok = m.LSN > s.State().After
	}
	return m, offset, ok
}

// A delivery of a stream has its offset where others have numbers that mean nothing here, and one to an observer its record.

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
		c := a.choosing[0]
		a.choosing[0], a.choosing = nil, a.choosing[1:]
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
	if c.Consumer.queue != nil {
		c.Consumer.wake()
	}
}

// placesEvery is how long the log knows nothing of the places that consumers have reached, in ms: so much may be delivered again after a
// crash. When a subscription ends it is told at once.
const placesEvery = 1000

// toldSoon: the journal has been asked to take the places.
const toldSoon = -1

// mostPlaces is how many consumers' places a stream remembers. Beyond it those go that are furthest behind: many clients make a new tag for
// each subscription. The places of subscribed consumers always stay.
const mostPlaces = 1000

// nextPlace is the offset from which on a consumer has not settled all: where the next of its tag goes on.
func (c *Consumer) nextPlace() uint64 {
	r := c.Reading
	at := r.offset
	if u, ok := c.Session.held.first(c); ok {
		at = uint64(u.entry.position)
	} else if len(r.offsets) > 0 {
		at = r.offsets[0]
	}
	if r.givenBack > 0 {
		return min(at, r.givenBack-1)
	}
	return at
}

// unsubscribe notes the place of a consumer whose subscription ends, before its channel gives back what it holds.
func (s *Stream) unsubscribe(c *Consumer) {
	r := c.Reading
	gone := func(other *Consumer) bool { return other == c }
	s.able, s.ended = slices.DeleteFunc(s.able, gone), slices.DeleteFunc(s.ended, gone)
	if r.left = true; r.settled {
		r.resumes = c.nextPlace()
		s.notePlace(c)
		s.q.agenda.note(s.q)
	}
}

// concludeRead gives back the credit of a delivery, and notes that the consumer has come further.
func (s *Session) concludeRead(u *unsettled, o Outcome) {
	q, c, offset := u.queue, u.consumer, uint64(u.entry.position)
	u.queue, u.consumer = nil, nil
	c.unsettled--
	if c.queue != nil {
		c.wakeReader()
	}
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

func (s *Stream) notePlace(c *Consumer) {
	if !c.Reading.moved {
		c.Reading.moved = true
		s.moved = append(s.moved, c)
	}
}

// TakePlaces returns the places that consumers have reached since the last call, and the stream's end, for the log; nil if there is
// nothing new. When the log has them Change follows.
func (s *Stream) TakePlaces() *StreamState {
	if s == nil || s.q.deleted {
		return nil
	}
	s.told = nil
	known, places := s.state.Load().Places, make(map[string]uint64, len(s.moved))
	maps.Copy(places, s.fresh)
	for _, c := range s.moved {
		r := c.Reading
		at := r.resumes
		if !r.left {
			at = c.nextPlace()
		}
		r.moved = false
		if before, ok := known[c.Tag]; !ok || before != at {
			places[c.Tag] = at
		}
	}
	clear(s.moved)
	s.moved, s.storeAt = s.moved[:0], 0
	s.q.agenda.setTimer(s.q)
	if len(places) == 0 && !s.endMoved() {
		return nil
	}
	s.dropPlaces(known, places)
	s.told, s.fresh = places, nil
	return &StreamState{End: s.tail, Places: places}
}

// dropPlaces adds to changed places which others are to be forgotten for them.
func (s *Stream) dropPlaces(known, changed map[string]uint64) {
	if len(known)+len(changed) <= mostPlaces {
		return
	}
	all := make(map[string]uint64, len(known)+len(changed))
	maps.Copy(all, known)
	maps.Copy(all, changed)
	excess := max(0, len(all)-mostPlaces)
	for tag := range s.fresh { // about to subscribe
		delete(all, tag)
	}
	for c := range s.q.consumers.each {
		if c.Reading.Remembered {
			delete(all, c.Tag)
		}
	}
	tags := slices.SortedFunc(maps.Keys(all), func(a, b string) int { return cmp.Or(cmp.Compare(all[a], all[b]), cmp.Compare(a, b)) })
	for _, tag := range tags[:min(excess, len(tags))] {
		changed[tag] = ForgottenPlace
	}
}

// enqueue has the next dispatch serve a consumer.
func (s *Stream) enqueue(c *Consumer) { s.able = append(s.able, c) }

// reread has the next dispatch serve the consumers that a failed read of the index has stopped.
func (s *Stream) reread() { s.end = 0 }

func (s *Stream) isAtEnd(c *Consumer) bool { return slices.Contains(s.ended, c) }
func (s *Stream) placesMoved() bool        { return len(s.moved) > 0 }
func (s *Stream) dropConsumers()           { s.able, s.ended, s.moved = nil, nil, nil }

// read appends the synced messages at a place, and advances it, until dst has limit messages.
func (s *Stream) read(dst []Message, place *index.Reader, limit int) []Message {
	for len(dst) < limit {
		lsn, size, ok := s.entries.Read(place, s.end)
		if !ok {
			break
		}
		dst = append(dst, Message{LSN: lsn, Size: size})
	}
	return dst
}

// fillChoice gives an empty choice the next messages that its consumer's filter must test.
func (s *Stream) fillChoice(choice *Choice) {
	r := choice.Consumer.Reading
	choice.Messages = s.read(choice.Messages, &r.place, chosenAtOnce)
	if len(choice.Messages) < chosenAtOnce && r.place.Next() <= s.end && s.entries.Err() == nil {
		r.place = index.ReadFrom(s.end + 1)
	}
	for i := range choice.Messages {
		choice.offsets = append(choice.offsets, r.pass(s.State(), choice.Messages[i].LSN))
	}
	if len(choice.offsets) > 0 { // a stored place must not skip messages that may yet be chosen
		r.offsets = []uint64{choice.offsets[0]}
	}
}
