package pins

import (
	"math/bits"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// Kind says what the record of a [Loss] did.
type Kind uint8

// The kinds of losses.
const (
	// Removed pins the messages of a purge, deletion, discard, cancellation, retry or seek.
	Removed Kind = iota
	// Undone pins the transfers that an undo has reversed, so that a later undo does not bring their copies back as well.
	Undone
	// Restored pins the messages of a restore for their queue's history. Their own records need not name that queue.
	Restored
	// Stranded pins its own record: a message that a prepared transaction has committed after the deletion of its queue.
	Stranded
	// Limited pins the messages that a queue had when a policy made its limits stricter, and the records of their drops and expiries.
	Limited
	kinds
)

// Loss pins a record, and the older records that it lists.
type Loss struct {
	Kind   Kind
	Record segment.LSN
	VHost  uint32
	Queue  segment.QueueID
	Span   segment.Range // from the first listed record to the last; in a deletion, to Record
	Cut    segment.LSN   // those before this record have been given up
	// Name and Time are set if the record deleted the queue, which later topology snapshots therefore lack.
	Name string
	Time int64
	// Routine is set if that queue was a temporary one.
	Routine bool
	// Cold is set if the deleted or limited queue was a stream with a cold part, which the record describes.
	Cold bool
	// Command, unless 0, is shared by the losses that one command has caused in the queues of a virtual host. They count as one.
	Command int64
}

// Kept returns the part of the span that is still pinned. It is empty if From is above To.
func (l *Loss) Kept() segment.Range {
	return segment.Range{From: max(l.Span.From, l.Cut), To: l.Span.To}
}

// HasMessages reports whether the loss pins messages for an undo. A [Cut] gives those up.
func (l *Loss) HasMessages() bool { return l.Kind == Removed || l.Kind == Limited }

// Unnamed is [Loss.Name] if only the loss's record has the name.
const Unnamed = "(deleted)"

// IsOfExchange reports whether the loss is the deletion of a delayed exchange.
func (l *Loss) IsOfExchange() bool { return l.Kind == Removed && l.Span.To == l.Record && l.Name == "" }

// Add adds the loss in a record, unless the set reflects that record already. now is the record's time.
func (s *Set) Add(l Loss, now int64) {
	n := len(s.Losses)
	if n > 0 && s.Losses[n-1].Record >= l.Record || l.Span.From == 0 || l.Span.From > l.Span.To {
		return
	}
	if n > 0 && l.Kind == Restored && s.Losses[n-1].continuesWith(&l) {
		l.Command = s.Losses[n-1].Command
	}
	if n%max(routineLosses, 1<<bits.Len(uint(n))>>7) == 0 { // a pass over a long list is rare
		s.evictRoutine()
		if s.evict() {
			s.UndoCut = max(s.UndoCut, now)
		}
	}
	s.Losses = append(s.Losses, l)
}

// continuesWith reports whether the list of a restore may belong to the same undo as l. Its record cannot name a command.
func (l *Loss) continuesWith(restored *Loss) bool {
	return l.VHost == restored.VHost && (l.Kind == Undone || l.Kind == Restored) && restored.Record == l.Record+1
}

// isActive reports whether compaction must obey a loss. The others are kept in case the leader's next decision activates them.
func (s *Set) isActive(l *Loss) bool {
	if l.Kind == Restored {
		return s.Covers(l.Queue, l.Span.To)
	}
	return s.Undo.Covers(l.Record)
}

// Active yields the losses that compaction must obey. The caller must not change them.
func (s *Set) Active(yield func(*Loss) bool) {
	for i := range s.Losses {
		if l := &s.Losses[i]; s.isActive(l) && !yield(l) {
			return
		}
	}
}

// Expire removes the inactive losses whose records may be gone: the history floor has passed them, or has released their holds.
func (s *Set) Expire(floor segment.LSN, released []segment.Range) {
	expired := func(l Loss) bool {
		overlaps := func(r segment.Range) bool { return r.From <= l.Span.To && l.Span.From <= r.To }
		return !s.isActive(&l) && (l.Record < floor || l.Kind == Removed && slices.ContainsFunc(released, overlaps))
	}
	if slices.ContainsFunc(s.Losses, expired) {
		s.Losses = slices.DeleteFunc(slices.Clone(s.Losses), expired)
	}
}

// Removed returns the record from which on the messages are pinned that some records have removed from a queue. The result is zero
// unless the first of these records is pinned. Losses end oldest first, so the others are then pinned too.
func (s *Set) Removed(queue segment.QueueID, records segment.Range) (from Edge) {
	if !s.Has(records.From) {
		return from
	}
	losses := s.Losses[s.lossFrom(records.From):s.lossFrom(records.To+1)]
	for i := range losses {
		if l := &losses[i]; l.Queue == queue && l.Kind == Removed {
			from.Record = max(from.Record, l.Cut, 1)
		}
	}
	return from
}

// LimitBefore returns the last active loss of the kind [Limited] that a queue has before a record, or nil. The caller must not change it.
func (s *Set) LimitBefore(queue segment.QueueID, record segment.LSN) *Loss {
	for i := s.lossFrom(record) - 1; i >= 0; i-- {
		if l := &s.Losses[i]; l.Kind == Limited && l.Queue == queue && s.isActive(l) {
			return l
		}
	}
	return nil
}

// Explains reports whether a later settle of the queue is pinned by l, which is nil or of the kind [Limited].
func (l *Loss) Explains(s *segment.Settle) bool {
	if l == nil || s.Reason != segment.SettleDrop && s.Reason != segment.SettleExpire && s.Reason != segment.SettleTransfer {
		return false
	}
	for span := range s.Ranges() {
		if span.From <= l.Span.To {
			return true
		}
	}
	return false
}

// Has reports whether a record is that of an active loss.
func (s *Set) Has(record segment.LSN) bool {
	i := s.lossFrom(record)
	return i < len(s.Losses) && s.Losses[i].Record == record && s.isActive(&s.Losses[i])
}

// lossFrom returns the index of the first loss at or after a record.
func (s *Set) lossFrom(record segment.LSN) int {
	return sort.Search(len(s.Losses), func(i int) bool { return s.Losses[i].Record >= record })
}
