package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// history is the applied [History]. It changes under the append lock or in a replay, so a view has it as of its mark.
type history struct {
	sync.Mutex // a leaf, for readers that do not hold the append lock
	History
	unstored       bool                        // it has changed since the last TakeView
	purging        map[*segment.Range]struct{} // see BeginPurge
	onErasure      func([]segment.Erased)      // see WatchErasures
	oldestRestored segment.LSN                 // see TakeOldestRestored
}

// History returns a copy of the applied history.
func (s *State) History() History {
	s.history.Lock()
	defer s.history.Unlock()
	return s.history.clone()
}

func (s *State) isBounded() bool {
	s.history.Lock()
	defer s.history.Unlock()
	return s.history.Bound.MaxAge > 0
}

// History calls [State.History].
func (h *Host) History() History { return h.of.History() }

// Protected is History with the messages of purges that are not logged yet. Retirement and compaction obey it.
func (s *State) Protected() History {
	s.history.Lock()
	defer s.history.Unlock()
	all := s.history.clone()
	for span := range s.history.purging {
		all.hold(Hold{Range: *span, By: ^segment.LSN(0)})
	}
	return all
}

// BeginPurge protects the messages of a [queue.Queue.Removal] until end is called. A purge needs that because its messages leave the
// queue before its record holds them.
func (h *Host) BeginPurge(removal []byte) (end func()) {
	span, ok := removedSpan(removal)
	if !ok {
		return func() {}
	}
	kept := &h.of.history
	kept.Lock()
	defer kept.Unlock()
	if kept.purging == nil {
		kept.purging = make(map[*segment.Range]struct{})
	}
	kept.purging[&span] = struct{}{}
	return func() {
		kept.Lock()
		defer kept.Unlock()
		delete(kept.purging, &span)
	}
}

// removedSpan returns the range from the first to the last message of a removal. ok is false if it names none.
func removedSpan(encoded []byte) (span segment.Range, ok bool) {
	if encoded == nil {
		return span, false
	}
	removal, err := queue.DecodeRemoval(encoded)
	if err != nil {
		return span, false // an undo reports it
	}
	span = segment.Range{From: removal.First(), To: removal.Last()}
	return span, span.From <= span.To
}

// changeHistory changes the history, and notes that for the next topology snapshot and the next checkpoint.
func (s *State) changeHistory(change func(*History)) {
	s.history.Lock()
	defer s.history.Unlock()
	change(&s.history.History)
	s.history.unstored = true
	s.Snapshot.history, s.Snapshot.stale = &s.history.History, true
}

// noteRestored notes a restore for TakeOldestRestored.
func (s *State) noteRestored(m *Messages) {
	if m.Count == 0 {
		return
	}
	s.history.Lock()
	defer s.history.Unlock()
	first := m.Span().From
	s.history.oldestRestored = min(first, cmp.Or(s.history.oldestRestored, first))
}

// TakeOldestRestored returns the oldest message that this leader has restored since the last call, or 0.
func (s *State) TakeOldestRestored() (oldest segment.LSN) {
	s.history.Lock()
	defer s.history.Unlock()
	oldest, s.history.oldestRestored = s.history.oldestRestored, 0
	return oldest
}

// ErrHeldAgain refuses a floor: see [Floor.AsOf].
var ErrHeldAgain = errors.New("messages were removed from a range that was about to be released")

func (s *State) checkFloor(f Floor) error {
	for _, hold := range s.History().Holds {
		overlaps := func(r segment.Range) bool { return hold.From <= r.To && r.From <= hold.To }
		if f.AsOf != 0 && hold.By > f.AsOf && slices.ContainsFunc(f.Released, overlaps) {
			return ErrHeldAgain
		}
	}
	return nil
}

// CommitFloor logs a decision to give history up, and applies it. Only a leader calls it.
func (s *State) CommitFloor(log Log, f Floor) error {
	batch := segment.Batch{Vital: true} // it frees disk space
	batch.Append(segment.KindTopology, 0, 0, s.cfg.Now(), f.appendTo(nil))
	may := func() error { return s.checkFloor(f) }
	err := log.AppendIf(&batch, may, func(lsn segment.LSN) {
		s.changeHistory(func(h *History) {
			before := h.Pins
			h.Raise(f)
			if len(h.Pins.Losses) < len(before.Losses) || len(h.Pins.Queues) < len(before.Queues) { // they name deleted queues
				s.Snapshot.renewed = false
			}
		})
		if f.Pins != nil && len(f.Pins.Queues) > 0 {
			s.Arrivals.watch(s.History().Pins.Queues, lsn)
		}
	})
	if err != nil {
		return fmt.Errorf("history floor: %w", err)
	}
	return nil
}

// AppendSettledFrom adds a record that moves [History.SettledFrom] forward. The caller passes the same LSN to SetSettledFrom when the log
// has taken the batch.
func (s *State) AppendSettledFrom(batch *segment.Batch, from segment.LSN) {
	f := Floor{Record: s.History().Floor, settledFrom: from}
	batch.Append(segment.KindTopology, 0, 0, s.cfg.Now(), f.appendTo(nil))
}

// SetSettledFrom applies a logged [History.SettledFrom]. Outside a replay, the append lock is held.
func (s *State) SetSettledFrom(from segment.LSN) {
	if s.History().SettledFrom != from {
		s.changeHistory(func(h *History) { h.SettledFrom = from })
	}
}

// applyFloor applies a record of CommitFloor, or the entry that snapshots and checkpoints have for the history.
func (s *State) applyFloor(t amqp.Table, lsn segment.LSN) (err error) {
	s.changeHistory(func(h *History) { err = h.apply(t) })
	if lsn == 0 { // it comes from the index
		s.history.unstored, lsn = false, s.Index.Mark()
	}
	s.Arrivals.watch(s.History().Pins.Queues, lsn)
	return err
}

// holdRemoval holds the messages that the purge or deletion in record lsn removed.
func (h *Host) holdRemoval(c *Change, lsn segment.LSN) {
	if span, ok := removedSpan(c.Removal); ok {
		h.of.changeHistory(func(kept *History) { kept.holdRemoved(span, lsn) })
	}
}

// loses reports whether messages that leave a queue for a reason may be wanted back: they were not consumed, requeued, replaced or erased.
func loses(reason segment.SettleReason) bool {
	return reason.Removes() && reason != segment.SettleAck && reason != segment.SettleNoAck && reason != segment.SettleReplace && reason != segment.SettleErase
}

// holdSettled holds the messages that the settle record lsn removed from q, which is nil if it has been deleted. Streams and holding
// queues drop messages as part of their work, and the space of those must come back at once. An exclusive queue's cannot be restored.
func (s *State) holdSettled(q *queue.Queue, settled *segment.Settle, lsn segment.LSN) {
	if !loses(settled.Reason) || q != nil && (q.Stream || q.Exclusive || q.Rules().Holds != queue.ForConsumers) {
		return
	}
	s.changeHistory(func(kept *History) {
		var whole segment.Range
		for span := range settled.Ranges() {
			if settled.Reason == segment.SettleSeek { // a seek may list millions of ranges, in ascending order
				whole = segment.Range{From: cmp.Or(whole.From, span.From), To: span.To}
			} else {
				kept.holdRemoved(span, lsn)
			}
		}
		if whole.From != 0 && whole.From <= whole.To {
			kept.holdRemoved(whole, lsn)
		}
	})
}

// HoldSettled applies the settle records of a batch to the history. Call it when the log has taken the batch, with the append lock held
// and the state lock free. It takes the state lock only if the batch has more than acknowledgements.
func (h *Host) HoldSettled(batch *segment.Batch) {
	for place := range batch.Count() {
		if record := batch.Record(place); record.Kind() == segment.KindSettle && loses(record.SettleReason()) {
			h.LockQueues()
			defer h.UnlockQuiet()
			h.holdSettledLocked(batch, place)
			return
		}
	}
}

// holdSettledLocked is HoldSettled for the records from a place on, with the state lock held.
func (h *Host) holdSettledLocked(batch *segment.Batch, from int) {
	for place := from; place < batch.Count() && !h.Topology.Deleted; place++ {
		record := batch.Record(place)
		h.of.pinListed(record)
		if record.Kind() != segment.KindSettle || !loses(record.SettleReason()) {
			continue
		}
		if settled, err := record.Settle(); err == nil {
			h.of.holdSettled(h.Queues.ByID[settled.Queue], &settled, record.LSN())
		}
	}
}
