package past

import (
	"cmp"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Messages that leave a queue one by one make a series, of one kind each. It ends with a pause or a restore. A cancellation
// also ends with the record that names its operator. Each move, retry or discard is a series of its own.

// seriesPause is the time without a removal, in ms, that ends a series.
const seriesPause = 60_000

// seriesKind returns the kind of series that a settle belongs to, or the empty kind. A dead letter counts by the reason of its death,
// whether or not it reached a queue, unless the query asks for those that did not.
func seriesKind(view *wal.View, s *segment.Settle, q Query) (kind Kind) {
	dropped := s.Reason.Removes() && slices.Contains(droppedCauses, s.Cause())
	if dropped && q.Kind == DroppedLetters {
		return DroppedLetters
	}
	if isMove(s) {
		return Move
	}
	switch s.Reason {
	case segment.SettleReject:
		return Rejection
	case segment.SettleExpire:
		return Expiry
	case segment.SettleReplace:
		return Replacement
	case segment.SettleCancel:
		if s.Mark != 0 {
			return Discard
		}
		return Cancellation
	case segment.SettleDrop:
		if dropped || s.Cause() == segment.RemovedMaxLength {
			return Overflow
		}
	case segment.SettleTransfer:
		_ = view.Read(s.Successor, func(letter segment.Record) error { // it stands just before, so the walk reports its damage
			m, err := message.Stored(letter)
			reason, _ := message.DeathIn(&m.Header, q.Queue)
			kind = deathKinds[cmp.Or(reason, message.DeathReason(&m.Header))]
			return err
		})
	}
	return kind
}

func isMove(s *segment.Settle) bool {
	return s.Reason.Removes() && s.Mark == segment.RemovedMoved.Mark()
}

var droppedCauses = []segment.RemovalCause{segment.RemovedUnroutable, segment.RemovedCycle, segment.RemovedTargetFull}

var deathKinds = map[string]Kind{
	queue.CauseRejected.String(): Rejection, queue.CauseDeliveryLimit.String(): Rejection,
	queue.CauseExpired.String(): Expiry, queue.CauseMaxLength.String(): Overflow,
}

// MayGrow reports whether later removals may become part of the loss.
func (l *Loss) MayGrow() bool { return l.series != nil && l.Kind != Cancellation }

// Narrow limits a series to its records within a range, and reports whether any are left. If not, or for another loss, it changes nothing.
func (l *Loss) Narrow(to segment.Range) bool {
	if l.series == nil {
		return to.From <= l.Records.From && l.Records.To <= to.To
	}
	left := l.series.Clone()
	left.RemoveRange(0, uint64(to.From))
	left.RemoveRange(uint64(to.To)+1, uint64(l.Records.To)+1)
	if left.IsEmpty() {
		return false
	}
	l.series, l.Records = left, segment.Range{From: segment.LSN(left.Minimum()), To: segment.LSN(left.Maximum())}
	return true
}

// deadLetters are those of a series. The copies that a move has made count as its dead letters.
type deadLetters struct {
	records   roaring64.Bitmap
	originals []segment.LSN // of the records, in their order
	repeats   *repeats
}

// lostInSeries finds the messages of a series. Their ranges begin and end with a message, and may span records of other queues: see
// package queue's journal.
func (h History) lostInSeries(l *Loss) (*Lost, error) {
	var spanned, ends roaring64.Bitmap
	found, kept, covered := &Lost{of: l}, h.Host.History(), !l.lacksStart
	pinned := pinnedFrom(&kept.Pins, l)
	letters := &found.letters
	view := h.Log.NewView()
	err := h.walk(l.Records.From, l.Records.To, func(r segment.Record, _ []segment.QueueID) error {
		if !l.series.Contains(uint64(r.LSN())) {
			return nil
		}
		defer view.Release() // the records may be spread over all files of the log
		s, err := r.Settle()
		for at := range s.Ranges() {
			spanned.AddRange(uint64(at.From), uint64(at.To)+1)
			ends.AddMany([]uint64{uint64(at.From), uint64(at.To)})
			covered = covered && (kept.CoversAll(at) || pinned.Covers(at.From))
			for lsn := s.Successor; lsn != 0 && (lsn == s.Successor || isFurtherLetter(view, lsn, at.From, l.Queue.Name)); lsn++ {
				if letters.records.CheckedAdd(uint64(lsn)) {
					letters.originals = append(letters.originals, at.From)
				}
			}
		}
		return err
	})
	if err == nil && l.Kind == Move {
		err = h.findMoved(l, letters)
	}
	if err != nil {
		return nil, err
	}
	first, since := l.Records.From, l.Records.From
	if !spanned.IsEmpty() {
		first = segment.LSN(spanned.Minimum())
	}
	if !letters.records.IsEmpty() { // a dead letter precedes the record of its removal, and may have gone straight back to the queue
		since = min(since, segment.LSN(letters.records.Minimum()))
	}
	repeats, err := findRepeats(h, first, since, found)
	if err != nil {
		return nil, err
	}
	letters.repeats = repeats[0]
	restorable, delivered := h.restorable(l, found.Into), h.delivered(l, found.Into)
	err = messagesOrErased(h, first, l.Records.To, func(p *published) error {
		if !spanned.Contains(uint64(p.LSN)) || p.LSN > l.restored && !slices.Contains(p.queues, l.Queue.ID) {
			return nil
		}
		if !restorable(p) {
			covered = false
			return nil
		}
		ends.Remove(uint64(p.LSN))
		p.Redelivered = p.LSN <= delivered
		return found.add(p, letters.repeats)
	})
	found.Missing, found.Partial = int(ends.GetCardinality()), !ends.IsEmpty() || !covered
	if err == nil && found.Count+found.Repeats == 0 && !ends.IsEmpty() {
		err = h.gone(l, segment.LSN(ends.Minimum()))
	}
	return found, err
}

// isFurtherLetter reports whether a record is a dead letter that a full queue has made of the dead letter of a message. Such letters follow
// the successor that the settle names.
func isFurtherLetter(view *wal.View, lsn, original segment.LSN, source string) (is bool) {
	_ = view.Read(lsn, func(r segment.Record) error { // the walk reports damage
		if r.Kind() == segment.KindPublish && r.Flags()&segment.FlagDeadLettered != 0 {
			m, err := message.AsRouted(r)
			_, diedThere := message.DeathIn(&m.Header, source)
			is = err == nil && copies.Original(m.Link) == original && diedThere && message.DeathReason(&m.Header) == queue.CauseMaxLength.String()
		}
		return nil
	})
	return is
}

// findMoved finds the copies of moved messages.
func (h History) findMoved(l *Loss, letters *deadLetters) error {
	return h.transfers(l.Records.From, l.Records.To, func(t transfer) {
		if l.series.Contains(uint64(t.settle)) {
			letters.records.Add(uint64(t.copy))
			letters.originals = append(letters.originals, t.original)
		}
	})
}

// HasLetters reports whether the loss has made dead letters or moved copies.
func (found *Lost) HasLetters() bool { return !found.letters.records.IsEmpty() }

// delivered returns a record after which no message of a series has been delivered. q may be nil.
func (h History) delivered(l *Loss, q *queue.Queue) segment.LSN {
	if l.Kind == Rejection || l.Kind == DroppedLetters || q == nil || q.ID != l.Queue.ID {
		return l.Records.To
	}
	h.Host.LockQueues()
	defer h.Host.UnlockQuiet()
	return q.DeliveredUpTo()
}

// FindLetters finds the dead letters of the messages that an undo restores, following later moves and dead-lettering. The letter of any
// other message is all that is left of it, so it stays.
func (h History) FindLetters(found *Lost) error {
	letters := &found.letters
	if letters.records.IsEmpty() {
		return nil
	}
	var restored, wanted roaring64.Bitmap
	for m := range found.All {
		restored.Add(uint64(m.LSN))
	}
	for it, i := letters.records.Iterator(), 0; it.HasNext(); i++ {
		if letter := it.Next(); restored.Contains(uint64(letters.originals[i])) {
			wanted.Add(letter)
		}
	}
	if wanted.IsEmpty() {
		return nil
	}
	first, passedOn := segment.LSN(wanted.Minimum()), make(map[segment.LSN]int)
	err := h.transfers(first, h.Log.Barrier(), func(t transfer) {
		if wanted.Contains(uint64(t.original)) {
			wanted.Add(uint64(t.copy))
			passedOn[t.original]++
		}
	})
	if err != nil {
		return err
	}
	found.Letters = make(map[*queue.Queue][]segment.Range)
	return h.messages(first, segment.LSN(wanted.Maximum()), func(p *published) error {
		if wanted.Contains(uint64(p.LSN)) {
			h.findLetter(found, p, letters.repeats.holders(p), passedOn[p.LSN])
		}
		return nil
	})
}

// findLetter notes which queues still have a dead letter. Streams keep theirs. passedOn counts its transfers.
func (h History) findLetter(found *Lost, letter *published, holders []segment.QueueID, passedOn int) {
	h.Host.LockQueues()
	defer h.Host.UnlockQuiet()
	taken := len(letter.queues) - passedOn
	for _, id := range holders {
		q := h.Host.Queues.ByID[id]
		if q == nil || q.Stream || !q.Has(letter.LSN) {
			continue
		}
		taken--
		found.LettersFound++
		found.Letters[q] = state.AppendToRanges(found.Letters[q], letter.LSN)
	}
	found.LettersTaken += max(taken, 0)
}
