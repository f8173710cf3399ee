package past

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Lost is the messages of a loss.
type Lost struct {
	state.Messages
	// Letters are the dead letters of rejected messages that queues still have. LettersTaken is how many others there were.
	Letters                    map[*queue.Queue][]segment.Range
	LettersFound, LettersTaken int

	// Partial is true if messages of the loss have left the history, or may have. Missing counts them; for rejections it is a lower
	// bound, because their records name only the first and the last message of a run.
	Partial bool
	Missing int

	// Repeats counts the messages that are left out because the queue has received them again since.
	Repeats int
	// Into is the queue that has the name now, or nil. Continues is true if it is the queue of the loss, or an undo has made it continue
	// that queue.
	Into      *queue.Queue
	Continues bool
	// Predecessors are those that the queue has after the undo of a deletion.
	Predecessors []segment.QueueID
	// Replaced has the sources of the deleted queue's bindings whose names other exchanges have taken since, with the declarers of those.
	Replaced map[string]access.Identity

	// Sought counts the messages that a seek has restored: see [History.Remaining].
	Sought int
	sought roaring64.Bitmap
}

// add adds a lost message unless it has come back.
func (found *Lost) add(p *published, repeats *repeats) error {
	if repeats.has(p) {
		found.Repeats++
		repeats.leftOut.Add(uint64(p.LSN))
		return nil
	}
	return p.addTo(&found.Messages)
}

// restorable returns a function that reports whether every node still has a message of a loss. into is the queue that would get it, or
// nil if the undo declares the queue again.
//
// A follower's queue takes only the messages that outlast a restart. The follower may discard the others as soon as the floor has passed
// them, before their removal holds them. That matters only if into would keep such a message.
func (h History) restorable(l *Loss, into *queue.Queue) func(*published) bool {
	kept := h.Host.History()
	toOtherQueue := h.Replicated && into != nil && into.ID != l.Queue.ID
	return func(p *published) bool {
		if toOtherQueue && keeps(&into.Declaration, p) && !keeps(&l.Queue, p) {
			return p.LSN >= kept.Floor
		}
		return kept.Covers(segment.Range{From: p.LSN, To: p.LSN})
	}
}

// keeps reports whether a message outlasts a restart in a queue.
func keeps(d *queue.Declaration, p *published) bool {
	return d.Durable && (!p.Transient || d.Quorum || d.Stream)
}

// Lost finds the messages of a loss that the history still has. If there are none, only a deletion can be undone: it brings the queue back.
func (h History) Lost(l *Loss) (*Lost, error) {
	switch l.Kind {
	case Rejection:
		return h.rejected(l)
	case Seek:
		return h.skipped(l)
	}
	if id, ok := h.Host.BranchAccepting(l.Queue.ID); ok && l.Kind == Deletion { // its outcome says which messages were lost
		return nil, refusal.Errorf(refusal.Precondition,
			"%s cannot be undone yet: the prepared transaction %s has acknowledged some of its messages; commit it or roll it back first", l, id)
	}
	removal, err := queue.DecodeRemoval(l.removal)
	if err != nil {
		return nil, err
	}
	removal.MinPriority = policy.MinPriority(l.Queue.Arguments)
	found, missing := &Lost{}, removal.Messages
	repeats, err := h.repeats(l, removal.First(), l.Records.From, found)
	if err != nil {
		return nil, err
	}
	restorable := h.restorable(l, found.Into)
	err = h.messages(removal.First(), l.Records.To, func(p *published) error {
		if !restorable(p) {
			return nil
		}
		routed := slices.Contains(p.queues, l.Queue.ID)
		if has, delivered := removal.Has(&p.Restored, routed); has {
			missing--
			p.Redelivered = delivered || !routed // a restored message may have been delivered by a queue that this one continues
		} else if late := routed && p.LSN > removal.AsOf; !late || l.Kind != Deletion {
			return nil
		}
		if acked := repeats.ackedLate[l.Queue.ID]; l.Kind == Deletion && acked != nil && acked.Contains(uint64(p.LSN)) {
			return nil
		}
		return found.add(p, repeats)
	})
	if err == nil && l.Kind == Deletion {
		err = h.addStranded(l, found, repeats)
	}
	found.Missing, found.Partial = missing, missing > 0
	if err == nil && found.Partial && missing == removal.Messages && l.Kind != Deletion {
		err = h.gone(l, removal.First())
	}
	return found, err
}

func (h History) gone(l *Loss, oldest segment.LSN) error {
	return refusal.Errorf(refusal.Precondition, "%s cannot be undone: its messages are no longer in the log (the oldest was record %d). %s", l, oldest, h.reach())
}

// rejected finds the messages of a series of rejections. Their ranges begin and end with a message, and may span records of other
// queues: see package queue's journal.
func (h History) rejected(l *Loss) (*Lost, error) {
	var spanned, ends, letters roaring64.Bitmap
	var originals []segment.LSN // of the letters, in their order
	kept, covered := h.Host.History(), true
	view := h.Log.NewView()
	defer view.Release()
	err := h.walk(l.Records.From, l.Records.To, func(r segment.Record, _ []segment.QueueID) error {
		if s, ok := rejection(view, r, l.Queue.ID); ok {
			for at := range s.Ranges() {
				spanned.AddRange(uint64(at.From), uint64(at.To)+1)
				ends.AddMany([]uint64{uint64(at.From), uint64(at.To)})
				covered = covered && kept.CoversAll(at)
				if s.Successor != 0 && letters.CheckedAdd(uint64(s.Successor)) {
					originals = append(originals, at.From)
				}
			}
		}
		return nil
	})
	found := &Lost{Letters: make(map[*queue.Queue][]segment.Range)}
	if err != nil {
		return nil, err
	}
	first := l.Records.From
	if !spanned.IsEmpty() {
		first = segment.LSN(spanned.Minimum())
	}
	since := l.Records.From
	if !letters.IsEmpty() { // a dead letter precedes the record of its rejection, and may have gone straight back to the queue
		since = min(since, segment.LSN(letters.Minimum()))
	}
	repeats, err := h.repeats(l, first, since, found)
	if err != nil {
		return nil, err
	}
	restorable := h.restorable(l, found.Into)
	err = h.messages(first, l.Records.To, func(p *published) error {
		at := uint64(p.LSN)
		// The letter of a message that is gone is all that is left of it, so it stays. So does that of a message that is left out.
		if letters.Contains(at) {
			if original := uint64(originals[letters.Rank(at)-1]); !ends.Contains(original) && !repeats.leftOut.Contains(original) {
				h.findLetter(found, p, repeats.holders(p))
			}
		}
		if !spanned.Contains(at) || p.LSN > l.restored && !slices.Contains(p.queues, l.Queue.ID) {
			return nil
		}
		if !restorable(p) {
			covered = false
			return nil
		}
		ends.Remove(at)
		p.Redelivered = true
		return found.add(p, repeats)
	})
	found.Missing, found.Partial = int(ends.GetCardinality()), !ends.IsEmpty() || !covered
	if err == nil && found.Count+found.Repeats == 0 && !ends.IsEmpty() {
		err = h.gone(l, segment.LSN(ends.Minimum()))
	}
	return found, err
}

// findLetter notes which queues still have a dead letter. Streams keep theirs.
func (h History) findLetter(found *Lost, letter *published, holders []segment.QueueID) {
	h.Host.Queues.Lock()
	defer h.Host.Queues.Unlock()
	taken := len(letter.queues)
	for _, id := range holders {
		q := h.Host.Queues.ByID[id]
		if q == nil || q.Stream || !q.Has(letter.LSN) {
			continue
		}
		taken--
		found.LettersFound++
		if ranges := found.Letters[q]; ranges != nil && ranges[len(ranges)-1].To+1 == letter.LSN {
			ranges[len(ranges)-1].To++
		} else {
			found.Letters[q] = append(ranges, segment.Range{From: letter.LSN, To: letter.LSN})
		}
	}
	found.LettersTaken += max(taken, 0)
}
