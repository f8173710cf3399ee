package past

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// transfer is a message that left a queue as a copy: it was moved or dead-lettered. A replayed message is no transfer.
type transfer struct {
	link
	source segment.QueueID
	settle segment.LSN
	byMove bool
}

// transfers visits the transfers whose settle records are in a range, in the order of their copies.
func (h History) transfers(from, to segment.LSN, visit func(transfer)) error {
	const batch = state.MoveRecords
	var recent []moveCopy // each batch of a move has its copies first, and then one settle
	return h.walk(max(from, batch+1)-batch, to, func(r segment.Record, _ []segment.QueueID) error {
		if r.Kind() == segment.KindPublish && r.Flags()&(segment.FlagMoved|segment.FlagDeadLettered) != 0 {
			m, err := message.AsRouted(r)
			recent = append(recent[max(len(recent)-batch, 0):], moveCopy{link{r.LSN(), copies.Original(m.Link)}, r.Flags()&segment.FlagMoved == 0})
			return err
		}
		if r.Kind() != segment.KindSettle || r.LSN() < from {
			return nil
		}
		s, err := r.Settle()
		switch {
		case s.Successor != 0:
			for span := range s.Ranges() {
				visit(transfer{link{s.Successor, span.From}, s.Queue, r.LSN(), false})
			}
		case isMove(&s):
			var moved roaring64.Bitmap
			for span := range s.Ranges() {
				moved.AddRange(uint64(span.From), uint64(span.To)+1)
			}
			for _, c := range lastCopies(recent, int(moved.GetCardinality())) {
				if moved.Contains(uint64(c.original)) { // compaction may have dropped some copies
					visit(transfer{c.link, s.Queue, r.LSN(), true})
				}
			}
			recent = recent[:0]
		}
		return err
	})
}

// moveCopy is what a move may have made of a message: its copy, or a dead letter for a queue that had no room. The letters follow the copy.
type moveCopy struct {
	link
	letter bool
}

// lastCopies returns the copies of the last n messages.
func lastCopies(recent []moveCopy, n int) []moveCopy {
	i := len(recent)
	for ; i > 0 && n > 0; n-- {
		for i--; i > 0 && recent[i].letter && recent[i-1].original == recent[i].original && recent[i-1].copy+1 == recent[i].copy; {
			i--
		}
	}
	return recent[i:]
}

// loggedUndo is an undo that the ledger has read.
type loggedUndo struct {
	undoes   segment.Range
	queue    segment.QueueID
	lineage  []segment.QueueID // of the queue; set by findTakenBack
	messages roaring64.Bitmap
}

func (u *loggedUndo) reverses(t transfer) bool {
	return u.undoes.From <= t.settle && t.settle <= u.undoes.To && slices.Contains(u.lineage, t.source) && u.messages.Contains(uint64(t.original))
}

// findTakenBack finds the copies up to a loss's last record whose transfer has been undone since. That undo would have removed them if they
// had not been lost, so restoring them would double their messages.
func (l *ledger) findTakenBack(upTo segment.LSN) (*roaring64.Bitmap, error) {
	takenBack := new(roaring64.Bitmap)
	if len(l.undos) == 0 || l.links.Len() == 0 {
		return takenBack, nil
	}
	from := upTo
	for _, u := range l.undos {
		from, u.lineage = min(from, u.undoes.From), l.lineage(u.queue, l.history.predecessorsOf(u.queue))
	}
	return takenBack, l.history.transfers(from, upTo, func(t transfer) {
		if takenBack.Contains(uint64(t.original)) || slices.ContainsFunc(l.undos, func(u *loggedUndo) bool { return u.reverses(t) }) {
			takenBack.Add(uint64(t.copy))
		}
	})
}

// predecessorsOf returns the predecessors of a queue, or nil if it has been deleted.
func (h History) predecessorsOf(id segment.QueueID) []segment.QueueID {
	if q := h.Host.QueueWithID(id); q != nil {
		return q.Restores().Predecessors()
	}
	return nil
}
