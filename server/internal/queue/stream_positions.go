package queue

import (
	"cmp"
	"slices"
	"strings"
)

// Position is an offset that a stream keeps for a consumer: a stored offset of the stream protocol, or the place of an AMQP consumer tag.
type Position struct {
	Name  string
	IsTag bool
	// Offset is that of the next message for a tag, and otherwise that of the last one handled.
	Offset uint64
}

// Next returns the offset at which the consumer resumes.
func (p Position) Next() uint64 {
	if p.IsTag {
		return p.Offset
	}
	return p.Offset + 1
}

// CopyNotes begins the names under which the copy of a stream stores offsets of its source. They belong to no consumer, so they are never behind.
const CopyNotes = "millrace move: "

// Expired reports whether retention has removed the consumer's next message, given the stream's first offset.
func (p Position) Expired(first uint64) bool {
	return p.Next() < first && !strings.HasPrefix(p.Name, CopyNotes)
}

// Positions returns the positions of both kinds, by name.
func (s *StreamState) Positions() []Position {
	all := make([]Position, 0, len(s.Places)+len(s.Stored))
	for tag, offset := range s.Places {
		all = append(all, Position{tag, true, offset})
	}
	for name, offset := range s.Stored {
		all = append(all, Position{name, false, offset})
	}
	slices.SortStableFunc(all, func(a, b Position) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Operators change positions through the methods below, with the state lock held. The next journal write logs the changes, in
// order with those of consumers.

// End returns the offset of the stream's next message.
func (s *Stream) End() uint64 { return s.tail.First }

// PositionInUse reports whether a position is that of a subscribed tag, whose consumer would overwrite a change.
func (s *Stream) PositionInUse(p Position) bool {
	if !p.IsTag {
		return false
	}
	for c := range s.q.consumers.each {
		if c.Reading.Remembered && c.Tag == p.Name {
			return true
		}
	}
	return false
}

// SetPosition creates or changes a position that is not in use. It returns false if the stream has no room for it.
func (s *Stream) SetPosition(p Position) bool {
	s.q.agenda.scheduleJournal(s.q)
	if !p.IsTag {
		return s.Store(p.Name, p.Offset)
	}
	if p.Offset != ForgottenPlace && !s.HasRoomForTag(p.Name) {
		return false
	}
	s.moved = slices.DeleteFunc(s.moved, func(c *Consumer) bool { return c.Tag == p.Name })
	if s.enrolled == nil {
		s.enrolled = make(map[string]uint64)
	}
	s.enrolled[p.Name] = p.Offset
	return true
}

// DeletePosition deletes a position that is not in use.
func (s *Stream) DeletePosition(p Position) {
	if p.IsTag {
		s.SetPosition(Position{p.Name, true, ForgottenPlace})
		return
	}
	if s.unstoring == nil {
		s.unstoring = make(map[string]bool)
	}
	s.unstoring[p.Name] = true
	delete(s.storing, p.Name)
	s.q.agenda.scheduleJournal(s.q)
}
