package past

import (
	"cmp"
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Kind is how a queue has lost messages.
type Kind string

// The kinds of losses that can be undone.
const (
	Purge     Kind = "purge"
	Deletion  Kind = "delete"
	Rejection Kind = "reject"
	Seek      Kind = "seek"
)

// seriesPause is the time without a rejection, in ms, that ends a series of them.
const seriesPause = 60_000

// Query names a loss: by one of its records, or as the last one of a queue. A series of rejections counts from that record on.
type Query struct {
	Record segment.LSN
	Queue  string
	Kind   Kind // empty is any
}

// Loss is a purge, a deletion, a series of rejections or a seek.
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

	removal  []byte
	restored segment.LSN // the queue's last restore before it
	until    int64       // the time of its last record
	undoneBy segment.LSN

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
	starts := h.starts()
	for back := 1; ; back *= 2 {
		start := max(len(starts)-back, 0)
		if q.Record != 0 && starts[start] > q.Record && start > 0 {
			continue
		}
		c, err := h.chronicle(q.Queue, starts[start])
		if err != nil {
			return nil, err
		}
		loss := c.find(q)
		if start == 0 || loss != nil && (loss.Kind != Rejection || q.Record != 0 || loss.Time-c.since > seriesPause) {
			return loss, h.check(q, loss)
		}
	}
}

// starts are the record from which on the log has all changes of the topology, and the topology snapshots behind it.
func (h History) starts() []segment.LSN {
	starts := []segment.LSN{h.Log.First()}
	for _, f := range h.Log.Segments() {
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
	partOfSeek := false
	err := h.walk(q.Record, q.Record, func(r segment.Record, _ []segment.QueueID) error {
		if r.Kind() == segment.KindTopology {
			return h.changes(r, func(c *state.Change) { told.Queue, told.Kind = c.Queue.Name, kindOf(c) }, "queue.")
		}
		s, err := r.Settle()
		if err != nil {
			return nil // it is of another kind
		}
		partOfSeek = s.Reason == segment.SettleSeek
		h.Host.Queues.Lock()
		defer h.Host.Queues.Unlock()
		if told.Queue = q.Queue; h.Host.Queues.ByID[s.Queue] != nil {
			told.Queue = h.Host.Queues.ByID[s.Queue].Name
		}
		told.Kind = map[segment.SettleReason]Kind{segment.SettlePurge: Purge, segment.SettleReject: Rejection, segment.SettleTransfer: Rejection}[s.Reason]
		return nil
	})
	switch {
	case err != nil:
		return err
	case told.Kind == "" && partOfSeek:
		return refusal.Errorf(refusal.Precondition, "record %d only lists messages; specify the queue.restore record just before it", q.Record)
	case told.Kind == "":
		return refusal.Errorf(refusal.Precondition, "record %d is not a purge, queue deletion or rejection in vhost '%s'", q.Record, h.Host.Name)
	case told.Queue == "":
		return refusal.Errorf(refusal.Precondition, "the queue of record %d has been deleted; specify its name too", q.Record)
	case cmp.Or(q.Queue, told.Queue) != told.Queue || cmp.Or(q.Kind, told.Kind) != told.Kind:
		return refusal.Errorf(refusal.Precondition, "record %d is a %s of queue '%s'", q.Record, told.Kind.noun(), told.Queue)
	}
	q.Queue, q.Kind = told.Queue, told.Kind
	return nil
}

func kindOf(c *state.Change) Kind {
	switch c.Op {
	case schema.PurgeQueue:
		return Purge
	case schema.DeleteQueue:
		return Deletion
	case schema.RestoreQueue:
		if c.Restore.Cause == state.Seek {
			return Seek
		}
	}
	return ""
}

func (k Kind) noun() string {
	return map[Kind]string{Purge: "purge", Deletion: "deletion", Rejection: "rejection", Seek: "seek", "": "purge, deletion or rejection"}[k]
}

// check refuses a loss that is missing or cannot be undone.
func (h History) check(q Query, l *Loss) error {
	switch {
	case l == nil:
		return refusal.Errorf(refusal.Precondition, "the log has no %s of queue '%s' in vhost '%s'. %s", q.Kind.noun(), q.Queue, h.Host.Name, h.reach())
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
