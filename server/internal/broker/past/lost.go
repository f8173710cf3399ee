package past

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Lost is the messages of a loss.
type Lost struct {
	state.Messages
	// Letters are the dead letters that queues still have, and LettersTaken counts the others: see [History.FindLetters].
	Letters                    map[*queue.Queue][]segment.Range
	LettersFound, LettersTaken int
	letters                    deadLetters

	// Partial is true if messages of the loss have left the history, or may have. Missing counts them; for a series it is a lower
	// bound, because its records name only the first and the last message of a run.
	Partial bool
	Missing int

	// Repeats counts the messages that are left out because the queue, or the one that they came from, has them back.
	Repeats int
	// Finished counts the messages whose moved copies consumers have taken: see [History.FindFinished].
	Finished int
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

	of *Loss
}

// Of returns the loss whose messages these are.
func (found *Lost) Of() *Loss { return found.of }

// add adds a lost message unless it has come back.
func (found *Lost) add(p *published, repeats *repeats) error {
	if p.erased {
		return nil
	}
	if repeats.has(p) {
		found.Repeats++
		return nil
	}
	repeats.dues.apply(p, repeats.all.lineage)
	if l := found.of; found.Into == nil && l.Queue.Stream && queue.CountsOverhead(&l.Queue, &l.Stream, p.LSN) {
		p.Size += p.overhead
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
	pinned := pinnedBy(kept.Pins, l)
	toOtherQueue := h.Replicated && into != nil && into.ID != l.Queue.ID
	return func(p *published) bool {
		if toOtherQueue && h.keeps(&into.Declaration, p) && !h.keeps(&l.Queue, p) {
			return p.LSN >= kept.Floor
		}
		return kept.Covers(segment.Range{From: p.LSN, To: p.LSN}) || pinned(p)
	}
}

// keeps reports whether a message outlasts a restart in a queue.
func (h History) keeps(d *queue.Declaration, p *published) bool {
	return d.Durable && (!p.Transient || h.Host.KeepsTransientIn(d, p.LSN))
}

// Lost finds the messages of a loss that the history still has. If there are none, only a deletion can be undone: it brings the queue back.
func (h History) Lost(l *Loss) (*Lost, error) {
	switch {
	case l.series != nil:
		return h.lostInSeries(l)
	case l.Kind == Seek:
		return h.skipped(l)
	}
	all, err := lostInRemovals(h, []*Loss{l}, true)
	if err != nil {
		return nil, err
	}
	if s := all[0]; s.Partial && s.Missing == s.removal.Messages && l.Kind != Deletion {
		err = h.gone(l, s.removal.First())
	}
	return all[0].Lost, err
}

func (h History) gone(l *Loss, oldest segment.LSN) error {
	return refusal.Errorf(refusal.Precondition, "%s cannot be undone: its messages are no longer in the log (the oldest was record %d). %s", l, oldest, h.reach())
}
