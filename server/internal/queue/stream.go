package queue

import (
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

	examined segment.LSN // the last record when the oldest messages were last looked at: see stream_retention.go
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

// moveTo lets a consumer go on with the first message from a record on.
func (s *Stream) moveTo(r *Reading, from segment.LSN) error {
	offset, err := s.offsetAt(from)
	if err == nil {
		r.place, r.offset = index.ReadFrom(from), offset
	}
	return err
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

// enqueue has the next dispatch serve a consumer.
func (s *Stream) enqueue(c *Consumer) { s.able = append(s.able, c) }

// reread has the next dispatch serve the consumers that a failed read of the index has stopped.
func (s *Stream) reread() { s.end = 0 }

func (s *Stream) isAtEnd(c *Consumer) bool { return slices.Contains(s.ended, c) }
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
