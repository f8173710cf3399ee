package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
)

// The messages before StreamState.First have left the index, and may be in the stream's cold part. A consumer that is among those steps
// through a fragment instead. It keeps only its offset, so it can change sides at any message, and lose its fragment at any time.

// ColdSource gets fragments for one consumer. Its methods run under the state lock, and must not block.
type ColdSource interface {
	// Want asks for the fragment at a place. [Consumer.SupplyCold] follows, unless Want or Stop is called first.
	Want(ColdPlace)
	// Stop says that the consumer needs no fragment any more.
	Stop()
	// Room reports whether the connection can take another cold message. When it can again, it calls [Session.Resume].
	Room() bool
	// Keep precedes each delivery of a cold message. The connection copies the record, so that a slow client pins no fragment.
	Keep(segment.Record)
}

// ColdPlace is the first message from an offset on, or from a time in ms on if Since is not 0.
type ColdPlace struct {
	Offset uint64
	Since  int64
}

// coldReading is the part of a reading that concerns the cold part.
type coldReading struct {
	fragment *cold.Fragment // nil unless the source has supplied one
	seeks    bool           // the offset for Reading.Since is not known yet
	wanted   bool           // the source has not been stopped since the last Want
}

// Oldest returns the offset of the stream's first message, which may be cold.
func (s *StreamState) Oldest() uint64 {
	if s.Cold.Last() == nil {
		return s.First
	}
	return min(s.First, s.Cold.Start().Offset)
}

// IsCold reports whether only the cold part has the first message from an offset on.
func (s *StreamState) IsCold(offset uint64) bool {
	if s.Cold == nil {
		return false
	}
	offset = max(offset, s.Oldest())
	run := s.Cold.RunAt(offset)
	return run != nil && max(offset, run.From.Offset) < s.First
}

// DoubtsCold reports whether the target has lost fragments, and has not been found to have all cold messages since.
func (s *StreamState) DoubtsCold() bool { return s.ColdDoubts%2 == 1 }

// startsCold positions a reading that begins in the cold part, and reports whether it does.
func (s *Stream) startsCold(r *Reading) bool {
	state := s.State()
	offset, seeks := state.Oldest(), false
	switch r.Start {
	case StartFirst:
	case StartOffset:
		if !r.Rewinds || r.Offset < s.tail.First {
			offset = max(offset, r.Offset)
		}
	case StartRecord:
		if head, ok := s.entries.Head(); ok && head < r.Record { // a local message is too old already
			return false
		}
		seeks = r.Since > 0
	default:
		return false
	}
	if !state.IsCold(offset) {
		return false
	}
	r.position, r.cold.seeks = position{offset: offset, isCold: true}, seeks
	return true
}

// findSide moves a consumer into or out of the cold part if it must. It reports false if the consumer has to wait, and will be woken.
func (s *Stream) findSide(c *Consumer) (ready bool, err error) {
	r, state := c.Reading, s.State()
	next := r.nextOffset()
	isCold := state.IsCold(next)
	switch {
	case !isCold && !r.isCold:
		r.stopCold() // after a rewind
		return true, nil
	case r.choosing: // Choose would overwrite the position
		return false, nil
	case !isCold:
		if err = s.moveTo(r, state.After+1); err == nil {
			r.chosen, r.offsets, r.isCold = nil, nil, false
			r.stopCold()
		}
		return true, err
	case !r.isCold || next < state.Oldest(): // a filter may have tested records that were gone
		next = max(next, state.Oldest())
		r.position = position{offset: next, isCold: true}
	}
	if r.cold.fragment.Covers(next) && !r.cold.seeks {
		return true, nil
	}
	if !c.hasCredit() || c.HeldBack() || !r.Source.Room() { // it would take a turn in the pool for nothing
		return false, nil
	}
	place := ColdPlace{Offset: next}
	if r.cold.seeks {
		place.Since = r.Since
	}
	r.cold.fragment, r.cold.wanted = nil, true
	r.Source.Want(place)
	return false, nil
}

func (r *Reading) stopCold() {
	if r.cold.wanted {
		r.Source.Stop()
	}
	r.cold = coldReading{}
}

// SupplyCold answers [ColdSource.Want]. No message lies between the wanted place and offset. f is nil if the stream has changed so that the
// consumer must ask again. The state lock is held.
func (c *Consumer) SupplyCold(wanted ColdPlace, f *cold.Fragment, offset uint64) {
	r := c.Reading
	if c.queue == nil || !r.isCold || r.nextOffset() != wanted.Offset {
		return
	}
	if r.cold.fragment = f; f != nil {
		if r.cold.seeks = false; offset > wanted.Offset && !r.choosing {
			r.position = position{offset: min(offset, c.queue.stream.State().First), isCold: true}
		}
	}
	c.wake()
}

// TakeBackCold takes a consumer's fragment. It asks again when it can take another message. The state lock is held.
func (c *Consumer) TakeBackCold() { c.Reading.cold.fragment = nil }

// hasColdLeft reports whether a reading's fragment has further offsets that the index lacks.
func (s *Stream) hasColdLeft(r *Reading) bool {
	return r.cold.fragment.Covers(r.offset) && r.offset < s.State().First
}

// stepCold is [Stream.step] in the cold part. lsn is 0 at the end of the fragment, or of that part.
func (s *Stream) stepCold(r *Reading) (lsn segment.LSN, size uint32, at offsetRange) {
	if !s.hasColdLeft(r) {
		return 0, 0, at
	}
	f, local := r.cold.fragment, s.State().First
	rest := f.Rest(r.offset)
	if len(rest) == 0 || rest[0].Offset >= local {
		r.offset = min(f.End.Offset, local)
		return 0, 0, at
	}
	e := &rest[0]
	lsn, size, at = e.Record.LSN(), e.Size, offsetRange{e.Offset, e.End()}
	if !r.whole {
		at.first = max(at.first, r.offset)
		size, at.end = size/e.Messages, at.first+1
	}
	if r.offset, r.place = at.end, index.ReadFrom(lsn+1); at.end < e.End() {
		r.place = index.ReadFrom(lsn) // see Choice.SkipRestOf
	}
	return lsn, size, at
}

// hasColdRoom reports false if a consumer in the cold part must wait for its connection.
func (r *Reading) hasColdRoom() bool { return !r.isCold || r.Source.Room() }

// keepCold precedes a delivery. The log may no longer have the record of a cold one.
func (r *Reading) keepCold(lsn segment.LSN) {
	if r.isCold {
		r.Source.Keep(r.cold.fragment.Record(lsn))
	}
}

// mayRead reports whether the consumer's position is on the side that has its next message.
func (r *Reading) mayRead(state *StreamState) bool {
	return r.isCold || !state.IsCold(r.nextOffset())
}
