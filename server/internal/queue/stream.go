package queue

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/cold"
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
	routed  atomic.Bool // see NoteRoute

	// tail is the last message's record and the next offset. It changes under both the append lock and the state lock.
	tail    Mark
	claimed uint64 // the next offset in the batch that is being appended; owned by the append lock

	runnable []*Consumer // served by the next dispatch
	spare    []*Consumer // a second buffer for runnable
	atEnd    []*Consumer // have read all messages up to end
	end      segment.LSN

	committed   atomic.Uint64 // see Committed
	committedAt segment.LSN   // the end for which it was computed
	missed      []Missed      // oldest first

	moved    []*Consumer       // their places are not logged yet
	logging  map[string]uint64 // the last result of TakePlaces, which may not be in the log yet
	enrolled map[string]uint64 // places of new tags, not logged yet
	storeAt  int64             // when to log the places and the end, in ms; 0 if they are logged, or storeRequested

	storing                    map[string]uint64 // stored offsets that are not logged yet
	loggingStored              map[string]uint64 // those in the last result of TakePlaces
	unstoring, loggingUnstored map[string]bool   // the same for deleted ones
	watchers                   map[any]func()

	examined  segment.LSN // the newest message at the last retention check
	expiresAt int64       // when the oldest segment expires, in ms; 0 if unknown
	shedding  bool        // on the agenda's list
	tiering   Tiering
}

func newStream(q *Queue, entries *index.Queue) *Stream {
	s := &Stream{q: q, entries: entries}
	s.tiering = Tiering{stream: s}
	s.state.Store(&StreamState{})
	return s
}

// AsStream returns the queue's stream, or nil if the queue has another type. It needs no lock.
func (q *Queue) AsStream() *Stream { return q.stream }

// StreamState is a stream's logged metadata. Immutable.
type StreamState struct {
	// All messages up to the record After have left the disks. First is the offset of the next message.
	After segment.LSN
	First uint64
	// Cold has the messages that are uploaded, and so may have some before First: see [StreamState.Oldest].
	Cold *cold.Part
	// ColdDoubts rises by one when the target has lost fragments, and again when it has all cold messages: see [StreamState.DoubtsCold].
	// A flag would not do, because a replay may apply old changes to a newer state.
	ColdDoubts uint64
	// Marks are further records from which offsets are counted, in order. None lies before After.
	Marks []Mark
	// End is the last logged end of the stream. Earlier offsets are never reassigned.
	End Mark
	// HeadersAfter is the last record that counts only with its body, in a stream that an older version has declared. 0 means all.
	HeadersAfter segment.LSN
	// Places are the stored offsets at which consumers resume, by tag.
	Places map[string]uint64
	// Extended says that the stream may have bundles and the following fields, which older versions would misread.
	Extended bool
	// Stored are the offsets that clients have stored, by name.
	Stored map[string]uint64
	// Sequences are those of the named publishers.
	Sequences Sequences

	// The remaining fields are set only in a change.

	// Unstored are the names of stored offsets to delete.
	Unstored []string
	// Whole says that Places and Stored replace all earlier ones. Otherwise an older snapshot would bring deleted names back.
	Whole bool
	// EvictsPlaces says that places are deleted because of MaxRandomPlaces. It is not logged.
	EvictsPlaces bool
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
	if c.Whole {
		next.Places, next.Stored = nil, nil
	}
	if len(c.Places) > 0 {
		next.Places = maps.Clone(next.Places)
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
	next.HeadersAfter = cmp.Or(s.HeadersAfter, c.HeadersAfter)
	next.Cold, next.ColdDoubts = s.Cold.With(c.Cold), max(s.ColdDoubts, c.ColdDoubts)
	next.Extended = s.Extended || c.Extended || c.Cold != nil
	next.Stored = storedWith(next.Stored, c)
	next.Sequences = s.Sequences.With(c.Sequences)
	return &next
}

// State returns the stream's logged metadata. It needs no lock.
func (s *Stream) State() *StreamState { return s.state.Load() }

// Change applies a logged change. The caller holds the append lock, so that topology snapshots agree with the records before them. If the
// change removes messages, it holds the state lock too.
func (s *Stream) Change(c *StreamState) { s.state.Store(s.State().With(c)) }

// subscribe finds the place of a new consumer.
func (s *Stream) subscribe(c *Consumer) error {
	r := c.Reading
	if c.Chunks {
		r.whole, r.chunks = true, new(chunking)
	}
	if r.Remembered {
		if at, ok := s.placeOf(c.Tag); ok {
			r.Start, r.Offset = StartOffset, at
		}
	}
	offset, resumes := r.resumesAt()
	r.startsLate = resumes && offset < s.State().Oldest()
	return s.start(r)
}

// start positions a reading where it asks to begin.
func (s *Stream) start(r *Reading) error {
	if s.startsCold(r) {
		return nil
	}
	state, from, inside := s.State(), s.entries.Last()+1, false
	var err error
	switch r.Start {
	case StartFirst:
		from = state.After + 1
	case StartLast:
		if s.entries.Ready() > 0 {
			from = s.entries.Last()
		}
	case StartOffset:
		// The offsets that a restore has skipped lie before the end, even if no message follows them yet.
		if from, err = s.recordAt(r.Offset); r.Rewinds && from > s.entries.Last() && r.Offset >= state.MarkBefore(endOfLog).First {
			from = state.After + 1
		} else {
			inside = from <= s.entries.Last() && !r.whole
		}
	case StartRecord:
		from = min(max(r.Record, state.After+1), from)
	}
	if err == nil {
		err = s.moveTo(r, from)
	}
	if err == nil && inside && r.offset < r.Offset {
		r.place, r.offset = index.ReadInside(from, int(r.Offset-r.offset)), r.Offset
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
	if ready, err := s.passRemoved(c, now); err != nil {
		s.atEnd = append(s.atEnd, c) // Reread resumes it
		return
	} else if !ready {
		r.listed = false
		return
	}
	if c.Chunks {
		s.serveChunk(c, end, now)
		return
	}
	var before position
	for messages, bytes := 0, 0; messages < burstMessages && bytes < burstBytes; messages++ {
		if !c.canTake() || !r.hasColdRoom() || !c.admitted(now) {
			r.listed = false
			return
		}
		if c.credit != nil { // only byte credit takes a step back, and the copy is large
			before = r.position
		}
		m, at, ok := s.nextOf(r, end)
		if !ok {
			s.awaitMore(c, end)
			return
		}
		if !c.fits(sizeKey(at.first), m.Size) {
			r.position, r.listed = before, false
			return
		}
		r.keepCold(m.LSN)
		c.Session.outlet.Deliver(c.copyOf(&m, at.first, now))
		c.spend(sizeKey(at.first), m.Size)
		bytes += int(m.Size)
	}
	s.runnable = append(s.runnable, c)
}

// awaitMore puts a consumer that has no next message on the list that will resume it.
func (s *Stream) awaitMore(c *Consumer, end segment.LSN) {
	switch r := c.Reading; {
	case r.choosing:
		r.listed = false // Choose resumes it
	case r.isCold && !(r.filters() && s.hasColdLeft(r)):
		s.runnable = append(s.runnable, c) // it needs another fragment, or the index
	case r.isCold, r.filters() && r.place.Next() <= end && s.entries.Err() == nil:
		r.choosing, r.listed = true, false
		s.q.agenda.choosing = append(s.q.agenda.choosing, c)
	default: // after a failed read, Reread resumes it
		s.atEnd = append(s.atEnd, c)
	}
}

// nextOf takes the next message for a consumer.
func (s *Stream) nextOf(r *Reading, end segment.LSN) (m Message, at offsetRange, ok bool) {
	if !r.filters() {
		m.LSN, m.Size, at = s.step(r, end)
		return m, at, m.LSN != 0
	}
	for len(r.chosen) > 0 && !ok {
		m, at = r.chosen[0], r.offsets[0]
		r.chosen, r.offsets = r.chosen[1:], r.offsets[1:]
		ok = r.isCold || m.LSN > s.State().After
	}
	return m, at, ok
}

// enqueue has the next dispatch serve a consumer.
func (s *Stream) enqueue(c *Consumer) { s.runnable = append(s.runnable, c) }

// reread has the next dispatch serve the consumers that a failed read of the index has stopped.
func (s *Stream) reread() { s.end = 0 }

func (s *Stream) isAtEnd(c *Consumer) bool { return slices.Contains(s.atEnd, c) }

// dropConsumers is called when the stream is deleted.
func (s *Stream) dropConsumers(consumers []*Consumer) {
	for _, deleted := range s.watchers {
		deleted()
	}
	for _, c := range consumers {
		c.Reading.stopCold()
	}
	s.runnable, s.atEnd, s.moved, s.watchers = nil, nil, nil, nil
}

// sizeKey identifies a message for [Consumer.cost]. The messages of a bundle share their record, so a stream uses the offset.
func sizeKey(offset uint64) segment.LSN { return segment.LSN(offset + 1) }

// fillSizeRequest lists the next messages of the request's consumer.
func (s *Stream) fillSizeRequest(request *SizeRequest) {
	r := *request.consumer.Reading
	if !r.mayRead(s.State()) {
		return
	}
	if r.isCold {
		if request.Fragment = r.cold.fragment; !request.Fragment.Covers(r.nextOffset()) {
			return
		}
	}
	for len(request.Messages) < measureBatch {
		m, at, ok := s.nextOf(&r, s.end)
		if !ok {
			break
		}
		request.Messages, request.Offsets = append(request.Messages, m), append(request.Offsets, at.first)
	}
}

// fillChoice gives an empty choice the next messages that its consumer's filter must test.
func (s *Stream) fillChoice(choice *Choice) {
	r := choice.Consumer.Reading
	if !r.mayRead(s.State()) {
		return
	}
	if r.isCold {
		choice.Fragment = r.cold.fragment
	}
	for choice.inside = r.place.Inside(); len(choice.Messages) < scanBatch; {
		lsn, size, at := s.step(r, s.end)
		if lsn == 0 {
			break
		}
		choice.Messages, choice.ranges = append(choice.Messages, Message{LSN: lsn, Size: size}), append(choice.ranges, at)
	}
	if len(choice.Messages) < scanBatch && !r.isCold && r.place.Next() <= s.end && s.entries.Err() == nil {
		r.place = index.ReadFrom(s.end + 1)
	}
	if len(choice.ranges) > 0 { // a stored place must not skip messages that may yet be chosen
		r.offsets = []offsetRange{choice.ranges[0]}
	}
}
