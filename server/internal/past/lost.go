package past

import (
	"fmt"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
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
}

// Lost finds the messages of a loss: all, or it is refused.
func (h History) Lost(l *Loss) (*Lost, error) {
	if l.Kind == Rejection {
		return h.rejected(l)
	}
	removal, err := queue.DecodeRemoval(l.removal)
	if err != nil {
		return nil, err
	}
	found, missing := &Lost{}, removal.Messages
	err = h.messages(removal.First(), l.Records.To, func(p *published) error {
		routed := slices.Contains(p.queues, l.Queue.ID)
		if has, delivered := removal.Has(&p.Restored, routed); has {
			missing--
			p.Redelivered = delivered
		} else if late := routed && p.LSN > removal.AsOf; !late || l.Kind != Deletion {
			return nil
		}
		return p.addTo(&found.Messages)
	})
	if err == nil && missing != 0 {
		err = h.gone(l, fmt.Sprintf("%d of its %d messages", missing, removal.Messages), removal.First())
	}
	return found, err
}

func (h History) gone(l *Loss, what string, oldest segment.LSN) error {
	return refusal.Errorf(refusal.Precondition, "%s cannot be undone: %s are gone, the oldest was record %d. %s", l, what, oldest, reach(h.Log))
}

// rejected finds the messages of a series of rejections. Their ranges begin and end with a message, and may span records of other
// queues: see package queue's journal.
func (h History) rejected(l *Loss) (*Lost, error) {
	var spanned, ends, letters roaring64.Bitmap
	view := h.Log.NewView()
	defer view.Release()
	err := h.walk(l.Records.From, l.Records.To, func(r segment.Record, _ []segment.QueueID) error {
		if s, ok := rejection(view, r, l.Queue.ID); ok {
			for at := range s.Ranges() {
				spanned.AddRange(uint64(at.From), uint64(at.To)+1)
				ends.AddMany([]uint64{uint64(at.From), uint64(at.To)})
			}
			letters.Add(uint64(s.Successor))
		}
		return nil
	})
	found := &Lost{Letters: make(map[*queue.Queue][]segment.Range)}
	if err != nil || spanned.IsEmpty() {
		return found, err
	}
	err = h.messages(segment.LSN(spanned.Minimum()), l.Records.To, func(p *published) error {
		at := uint64(p.LSN)
		if letters.Contains(at) {
			h.findLetter(found, p)
		}
		if !spanned.Contains(at) || p.LSN > l.restored && !slices.Contains(p.queues, l.Queue.ID) {
			return nil
		}
		ends.Remove(at)
		p.Redelivered = true
		return p.addTo(&found.Messages)
	})
	if err == nil && !ends.IsEmpty() {
		err = h.gone(l, "some of its messages", segment.LSN(ends.Minimum()))
	}
	return found, err
}

// findLetter notes which queues still have a dead letter. Streams keep theirs.
func (h History) findLetter(found *Lost, letter *published) {
	h.Host.Queues.Lock()
	defer h.Host.Queues.Unlock()
	for _, id := range letter.queues {
		q := h.Host.Queues.ByID[id]
		if q == nil || q.Stream || !q.Has(letter.LSN) {
			found.LettersTaken++
			continue
		}
		found.LettersFound++
		if ranges := found.Letters[q]; ranges != nil && ranges[len(ranges)-1].To+1 == letter.LSN {
			ranges[len(ranges)-1].To++
		} else {
			found.Letters[q] = append(ranges, segment.Range{From: letter.LSN, To: letter.LSN})
		}
	}
}
