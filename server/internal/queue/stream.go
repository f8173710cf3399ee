package queue

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A stream (chapter 22) keeps its messages after delivery. Each consumer has its own place in the index, and its settlements do not change
// the queue. An unsettled delivery only uses credit.
//
// Offsets count the messages from 0: see stream_offsets.go.
//
// A stream delivers only synced messages. Otherwise a power cut could reassign an offset that a client has seen.

// Stream is the part of a queue that only streams have. Guarded by the state lock, except where noted.
type Stream struct {
	q       *Queue
	entries *index.Queue // a stream has one lane
	state   atomic.Pointer[StreamState]

	// tail is the last message's record and the next offset. It changes under both the append lock and the state lock.
	tail    Mark
	claimed uint64 // the next offset in the batch that is being appended; owned by the append lock

	runnable []*Consumer // served by the next dispatch
	spare    []*Consumer // a second buffer for runnable
	atEnd    []*Consumer // have read all messages up to end
	end      segment.LSN

	moved    []*Consumer       // their places are not logged yet
	logging  map[string]uint64 // the last result of TakePlaces, which may not be in the log yet
	enrolled map[string]uint64 // places of new tags, not logged yet
	storeAt  int64             // when to log the places and the end, in ms; 0 if they are logged, or storeRequested

	examined  segment.LSN // the newest message at the last retention check
	expiresAt int64       // when the oldest segment expires, in ms; 0 if unknown
	shedding  bool        // on the agenda's list
}

func newStream(q *Queue, entries *index.Queue) *Stream {
	s := &Stream{q: q, entries: entries}
	s.state.Store(&StreamState{})
	return s
}

// AsStream returns the queue's stream, or nil if the queue has another type. It needs no lock.
func (q *Queue) AsStream() *Stream { return q.stream }

// StreamState is a stream's logged metadata. Immutable.
type StreamState struct {
	// All messages up to the record After are removed. First is the offset of the next message.
	After segment.LSN
	First uint64
	// Marks are further records from which offsets are counted, in order. None lies before After.
	Marks []Mark
	// End is the last logged end of the stream. Earlier offsets are never reassigned.
	End Mark
	// Places are the stored offsets at which consumers resume, by tag.
	Places map[string]uint64
}

// With returns the state after a change.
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

// State returns the stream's logged metadata. It needs no lock.
func (s *Stream) State() *StreamState { return s.state.Load() }

// Change applies a logged change. The caller holds the append lock, so that topology snapshots agree with the records before them. If the
// change removes messages, it holds the state lock too.
func (s *Stream) Change(c *StreamState) { s.state.Store(s.State().With(c)) }

// subscribe finds the place of a new consumer.
func (s *Stream) subscribe(c *Consumer) error {
	r, state := c.Reading, s.State()
	if r.Remembered {
		if at, ok := s.placeOf(c.Tag); ok {
			r.Start, r.Offset = StartOffset, at
		}
	}
	from := s.entries.Last() + 1
	var err error
	switch r.Start {
	case StartFirst:
		from = state.After + 1
	case StartLast:
		if s.entries.Ready() > 0 {
			from = s.entries.Last()
		}
	case StartOffset:
		if from, err = s.recordAt(r.Offset); r.Rewinds && from > s.entries.Last() {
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

// moveTo positions a consumer at the first message at or after an LSN.
func (s *Stream) moveTo(r *Reading, from segment.LSN) error {
	offset, err := s.offsetAt(from)
	if err == nil {
		r.place, r.offset = index.ReadFrom(from), offset
	}
	return err
}

// deliver gives each runnable consumer one burst of messages.
func (s *Stream) deliver(now int64) {
	last := s.entries.Last()
	end := min(last, s.q.agenda.syncing.synced)
	if end > s.end {
		s.end = end
		s.runnable = append(s.runnable, s.atEnd...)
		clear(s.atEnd)
		s.atEnd = s.atEnd[:0]
	}
	if !s.q.paused.Load() {
		runnable := s.runnable
		s.runnable = s.spare[:0]
		for _, c := range runnable {
			if c.queue != nil {
				s.serve(c, end, now)
			}
		}
		clear(runnable)
		s.spare = runnable[:0]
		if len(s.runnable) > 0 { // they continue after the other scheduled queues
			s.q.agenda.schedule(s.q)
		}
	}
	if len(s.atEnd) > 0 && last > end {
		s.q.awaitSync(last)
	}
	// Only consumers at the end need a dispatch when a message arrives.
	s.q.stalled = len(s.atEnd) == 0
	if s.storeAt == 0 && (s.placesMoved() || s.endMoved()) {
		s.storeAt = now + placesInterval
	}
	s.checkRetention(now)
	s.q.agenda.setTimer(s.q)
}

// serve delivers one burst to a consumer, and puts it on the list that will resume it.
func (s *Stream) serve(c *Consumer, end segment.LSN, now int64) {
	r := c.Reading
	if after := s.State().After; r.place.Next() <= after && s.moveTo(r, after+1) != nil { // retention has overtaken the consumer
		s.atEnd = append(s.atEnd, c) // Reread resumes it
		return
	}
	for messages, bytes := 0, 0; messages < burstMessages && bytes < burstBytes; messages++ {
		if !c.canTake() || !c.admitted(now) {
			r.listed = false
			return
		}
		place, before, chosen, offsets := r.place, r.offset, r.chosen, r.offsets
		m, offset, ok := s.nextOf(r, end)
		if ok && !c.fits(m.LSN, m.Size) {
			r.place, r.offset, r.chosen, r.offsets, r.listed = place, before, chosen, offsets, false
			return
		}
		if !ok {
			switch {
			case r.choosing:
				r.listed = false // Choose resumes it
			case r.filters() && r.place.Next() <= end && s.entries.Err() == nil:
				r.choosing, r.listed = true, false
				s.q.agenda.choosing = append(s.q.agenda.choosing, c)
			default: // after a failed read, Reread resumes it
				s.atEnd = append(s.atEnd, c)
			}
			return
		}
		c.Session.outlet.Deliver(c.copyOf(&m, offset, now))
		c.spend(m.LSN, m.Size)
		bytes += int(m.Size)
	}
	s.runnable = append(s.runnable, c)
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

// enqueue has the next dispatch serve a consumer.
func (s *Stream) enqueue(c *Consumer) { s.runnable = append(s.runnable, c) }

// reread has the next dispatch serve the consumers that a failed read of the index has stopped.
func (s *Stream) reread() { s.end = 0 }

func (s *Stream) isAtEnd(c *Consumer) bool { return slices.Contains(s.atEnd, c) }
func (s *Stream) dropConsumers()           { s.runnable, s.atEnd, s.moved = nil, nil, nil }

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
	choice.Messages = s.read(choice.Messages, &r.place, scanBatch)
	if len(choice.Messages) < scanBatch && r.place.Next() <= s.end && s.entries.Err() == nil {
		r.place = index.ReadFrom(s.end + 1)
	}
	for i := range choice.Messages {
		choice.offsets = append(choice.offsets, r.pass(s.State(), choice.Messages[i].LSN))
	}
	if len(choice.offsets) > 0 { // a stored place must not skip messages that may yet be chosen
		r.offsets = []uint64{choice.offsets[0]}
	}
}
