package past

import (
	"cmp"
	"fmt"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Kind is how a queue has lost messages.
type Kind string

// The kinds of losses that can be undone.
const (
	Purge        Kind = "purge"
	Deletion     Kind = "delete"
	Rejection    Kind = "reject"
	Seek         Kind = "seek"
	Cancellation Kind = "cancel"
	Discard      Kind = "discard"
	Expiry       Kind = "expire"
	Overflow     Kind = "drop"
	Replacement  Kind = "replace"
	Move         Kind = "move"
	// DroppedLetters are those of the rejections, expiries and drops whose dead letter no queue took. Only a query for this kind finds them
	// as a loss of their own.
	DroppedLetters Kind = "dead-letter"
	// Limit is what a stricter policy has removed from a stream with a cold part. Package tiering finds it.
	Limit Kind = "limit"
)

var nouns = map[Kind]string{
	Purge: "purge", Deletion: "deletion", Rejection: "rejection", Seek: "seek", Cancellation: "cancellation", Expiry: "TTL expiry",
	Overflow: "length-limit drop", Replacement: "replacement", Move: "move", Discard: "discard", DroppedLetters: "dead-letter drop",
	Limit: "policy limit",
}

// Valid reports whether k is one of the kinds.
func (k Kind) Valid() bool { return nouns[k] != "" }

// Query names a loss: by one of its records, or as the last one of a queue. A series counts from that record on.
type Query struct {
	Record   segment.LSN
	Queue    string
	Kind     Kind        // empty is any
	UpTo     segment.LSN // the last record of a series that is wanted, or 0 for all
	Finished bool        // finished messages are wanted too
}

// Loss is a purge, a deletion, a seek or a series of removals.
type Loss struct {
	Kind    Kind
	Records segment.Range // that tell of it
	Time    int64         // of the first of them, in ms
	// Queue has the id and the name that the queue had then; of a deletion, all of it.
	Queue queue.Declaration

	// What went with a deleted queue.
	Bindings  []router.Binding
	Exchanges []router.Exchange // sources of these that are deleted with their last binding
	Stream    queue.StreamState

	Seek *state.SeekDetails // nil for other kinds

	// Others are a few more losses of the queue that the search has met and that have not been undone, newest first.
	Others []*Loss

	series     *roaring64.Bitmap // the settle records of a series; nil for other losses
	before     segment.LSN       // the queue's deletion, if the series was logged after it
	notedBy    segment.LSN       // the record that names who cancelled, retried or discarded
	chosen     bool              // the series is one retry or discard
	lacksStart bool              // the first batches of that command are no longer in the log
	listedIn   segment.Range     // the settle records of a seek
	removal    []byte
	restored   segment.LSN // the queue's last restore before it
	until      int64       // the time of its last record
	undoneBy   segment.LSN

	predecessors []segment.QueueID // of the queue
}

// Loss finds a loss that can be undone. Errors are *refusal.Error unless the log fails.
func (h History) Loss(q Query) (*Loss, error) {
	if q.Record != 0 {
		if err := h.identify(&q); err != nil {
			return nil, err
		}
	}
	// Most accidents are recent, so the search begins near the end and goes back twice as far each time.
	starts := h.undoStarts(h.Host.QueueNamed(q.Queue))
	for back := 1; ; back *= 2 {
		start := max(len(starts)-back, 0)
		if q.Record != 0 && starts[start] > q.Record && start > 0 {
			continue
		}
		c, err := h.chronicle(q, starts[start])
		if err != nil {
			return nil, err
		}
		loss := c.find(q)
		if start > 0 && !c.hasWhole(q, loss) {
			continue
		}
		if loss == nil && q.Kind == "" {
			loss = c.find(Query{Kind: Replacement})
		}
		if loss != nil {
			loss.Others = c.others(loss)
		}
		return loss, h.check(q, loss)
	}
}

// hasWhole reports whether a loss was found, and reading further back would not add to it.
func (c *chronicle) hasWhole(q Query, l *Loss) bool {
	if l != nil && l.Kind == DroppedLetters && q.Record == 0 || l != nil && l.lacksStart { // no pause ends these
		return false
	}
	return l != nil && (l.series == nil || l.chosen || q.Record != 0 && l.Kind != Cancellation || l.Time-c.since > seriesPause)
}

// startsIn returns the record from which on the log has all changes of the topology, and the topology snapshots after it.
func startsIn(log *wal.Log) []segment.LSN {
	starts := []segment.LSN{log.First()}
	for _, f := range log.Segments() {
		if f.MessagesOnly {
			starts = append(starts[:0], f.Last+1)
		} else if f.Base > starts[0] && !f.Continues {
			starts = append(starts, f.Base)
		}
	}
	return starts
}

// identify completes a query from its record.
func (h History) identify(q *Query) error {
	if !h.Log.HasAny(segment.Range{From: q.Record, To: q.Record}) {
		return refusal.Errorf(refusal.Precondition, "record %d is not in the log. %s, up to record %d", q.Record, h.reach(), h.Log.Last())
	}
	var told Query
	partOfSeek, delayed := false, ""
	view := h.Log.NewView()
	defer view.Release()
	err := h.walk(q.Record, q.Record, func(r segment.Record, _ []segment.QueueID) error {
		if r.Kind() == segment.KindTopology {
			return h.changes(r, func(c *state.Change) {
				if told.Queue, told.Kind, delayed = c.Queue.Name, kindOf(c), c.Exchange.Name; c.Note != nil {
					told.Queue = c.Note.Name
				}
			}, "queue.", schema.CancelWaiting)
		}
		s, err := r.Settle()
		if err != nil {
			return nil // it is of another kind
		}
		partOfSeek = s.Reason == segment.SettleSeek
		told.Queue = q.Queue
		if live := h.Host.QueueWithID(s.Queue); live != nil {
			told.Queue = live.Name
		}
		if told.Kind = seriesKind(view, &s, Query{Queue: told.Queue, Kind: q.Kind}); s.Reason == segment.SettlePurge {
			told.Kind = Purge
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case told.Kind == "" && partOfSeek:
		return refusal.Errorf(refusal.Precondition, "record %d only lists messages; specify the queue.restore record just before it", q.Record)
	case told.Kind == "":
		return refusal.Errorf(refusal.Precondition, "record %d is not a purge, queue deletion or rejection in vhost '%s', nor another loss", q.Record, h.Host.Name)
	case delayed != "":
		return refusal.Errorf(refusal.Precondition, "record %d lists the delayed messages of the deleted exchange '%s'; "+
			"declare and bind it again, then run 'millrace rescue'", q.Record, delayed)
	case told.Queue == "":
		return refusal.Errorf(refusal.Precondition, "the queue of record %d has been deleted; specify its name too", q.Record)
	case cmp.Or(q.Queue, told.Queue) != told.Queue || cmp.Or(q.Kind, told.Kind) != told.Kind:
		return refusal.Errorf(refusal.Precondition, "record %d is a %s of queue '%s'", q.Record, told.Kind.noun(), told.Queue)
	}
	q.Queue, q.Kind = told.Queue, told.Kind
	return nil
}

var notedKinds = map[schema.Removal]Kind{schema.Moved: Move, schema.Retried: Move, schema.Discarded: Discard}

func kindOf(c *state.Change) Kind {
	switch c.Op {
	case schema.PurgeQueue:
		return Purge
	case schema.CancelWaiting:
		return Cancellation
	case schema.NoteRemoval:
		return notedKinds[c.Note.How]
	case schema.DeleteQueue:
		return Deletion
	case schema.RestoreQueue:
		if c.Restore.Cause == state.Seek {
			return Seek
		}
	}
	return ""
}

func (k Kind) noun() string { return nouns[k] }

// check refuses a loss that is missing or cannot be undone.
func (h History) check(q Query, l *Loss) error {
	switch {
	case l == nil && q.Kind == "":
		return refusal.Errorf(refusal.Precondition, "the log has no purge, deletion or rejection of queue '%s' in vhost '%s', nor another loss. %s",
			q.Queue, h.Host.Name, h.undoReach())
	case l == nil:
		return refusal.Errorf(refusal.Precondition, "the log has no %s of queue '%s' in vhost '%s'. %s", q.Kind.noun(), q.Queue, h.Host.Name, h.undoReach())
	case l.undoneBy != 0:
		return refusal.Errorf(refusal.Precondition, "%s was already undone in record %d", l, l.undoneBy)
	case (l.Kind == Purge || l.Kind == Deletion) && l.removal == nil:
		return refusal.Errorf(refusal.Precondition, "%s cannot be undone: the log does not record exactly which messages were lost. "+
			"'millrace log export --held --at %d' exports those that it still has. %s", l, l.Records.From-1, h.reach())
	}
	return nil
}

// String names the loss for people.
func (l *Loss) String() string {
	return fmt.Sprintf("the %s of queue '%s' in record %d", l.Kind.noun(), l.Queue.Name, l.Records.From)
}
