package past

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// chronicle is the losses of the queues of one name, read from a place of the log on.
type chronicle struct {
	losses []*Loss
	since  int64 // the time of the first record, in ms

	// As of the record read last.
	queue      queue.Declaration
	declared   bool // all of it is known, with its bindings
	restored   segment.LSN
	continues  []segment.QueueID
	stream     queue.StreamState
	bindings   map[string]router.Binding
	autoDelete map[string]router.Exchange
	series     *Loss // of rejections, that may go on
}

func (h History) chronicle(name string, from segment.LSN) (*chronicle, error) {
	c := &chronicle{queue: queue.Declaration{Name: name}, bindings: map[string]router.Binding{}, autoDelete: map[string]router.Exchange{}}
	if q := h.Host.QueueNamed(name); q != nil { // the history may begin without a topology snapshot
		c.queue.ID = q.ID
	}
	complete := h.complete() // before that, compaction has left some rejections and not others
	view := h.Log.NewView()
	defer view.Release()
	return c, h.walk(from, h.Log.Last(), func(r segment.Record, _ []segment.QueueID) error {
		if c.since == 0 && r.Kind() != segment.KindTopologySnapshot { // which may be older than its place
			c.since = r.Time()
		}
		if _, ok := rejection(view, r, c.queue.ID); ok && r.LSN() >= complete {
			c.reject(r)
		}
		return h.changes(r, func(change *state.Change) { c.apply(change, r) }, name, "exchange.", "stream.")
	})
}

// rejection decodes a record if it tells that consumers have rejected messages of a queue, or failed on them too often.
func rejection(view *wal.View, r segment.Record, of segment.QueueID) (s segment.Settle, ok bool) {
	if r.Kind() != segment.KindSettle {
		return s, false
	}
	s, err := r.Settle()
	if err != nil || s.Queue != of {
		return s, false
	}
	if s.Reason != segment.SettleTransfer {
		return s, s.Reason == segment.SettleReject
	}
	_ = view.Read(s.Successor, func(letter segment.Record) error { // it stands just before, so the walk tells of its damage
		m, err := message.Stored(letter)
		reason := message.DeathReason(&m.Header)
		ok = reason == queue.CauseRejected.String() || reason == queue.CauseDeliveryLimit.String()
		return err
	})
	return s, ok
}

func (c *chronicle) add(kind Kind, r segment.Record) *Loss {
	l := &Loss{Kind: kind, Records: segment.Range{From: r.LSN(), To: r.LSN()}, Time: r.Time(), Queue: c.queue, restored: c.restored, predecessors: c.continues}
	c.losses = append(c.losses, l)
	return l
}

func (c *chronicle) reject(r segment.Record) {
	if c.series == nil || r.Time()-c.series.until > seriesPause {
		c.series = c.add(Rejection, r)
	}
	c.series.Records.To, c.series.until = r.LSN(), r.Time()
}

// apply takes notice of a change. In a topology snapshot it only repeats what has happened before.
func (c *chronicle) apply(change *state.Change, r segment.Record) {
	b := &change.Binding
	switch change.Op {
	case schema.DeclareExchange:
		if delete(c.autoDelete, change.Exchange.Name); change.Exchange.AutoDelete {
			c.autoDelete[change.Exchange.Name] = change.Exchange
		}
	case schema.DeleteExchange:
		maps.DeleteFunc(c.bindings, func(_ string, b router.Binding) bool { return b.Source == change.Exchange.Name })
	case schema.Bind, schema.Unbind:
		if b.DestinationKind != router.ToQueue || b.Destination != c.queue.Name {
			return
		}
		key := bindingKey(b)
		if delete(c.bindings, key); change.Op == schema.Bind {
			c.bindings[key] = *b
		}
	case schema.NoteStream:
		if change.Queue.ID == c.queue.ID {
			c.stream = *c.stream.With(change.Stream)
		}
	default:
		if change.Queue.Name == c.queue.Name {
			c.applyToQueue(change, r)
		}
	}
}

func (c *chronicle) applyToQueue(change *state.Change, r segment.Record) {
	happens := r.Kind() == segment.KindTopology
	switch change.Op {
	case schema.DeclareQueue:
		c.queue, c.declared = change.Queue, true
	case schema.PurgeQueue:
		l := c.add(Purge, r)
		l.Queue.ID, l.removal = change.Queue.ID, change.Removal
	case schema.DeleteQueue:
		if happens {
			c.deleted(c.add(Deletion, r), change)
			c.series = nil
		}
		clear(c.bindings)
		c.restored, c.continues, c.stream = 0, nil, queue.StreamState{}
	case schema.RestoreQueue:
		if len(change.Restore.Predecessors) > 0 {
			c.continues = change.Restore.Predecessors
		}
		if change.Restore.Cause == state.Seek {
			l := c.add(Seek, r)
			l.Queue.ID, l.Seek = change.Queue.ID, change.Restore.Seek
		}
		if c.restored = change.Restore.At; happens {
			c.restored, c.series = r.LSN(), nil
			c.undo(change.Restore.Undoes, r.LSN())
		}
	}
}

func (c *chronicle) deleted(l *Loss, change *state.Change) {
	if !c.declared {
		return
	}
	l.removal, l.Stream = change.Removal, c.stream
	for _, key := range slices.Sorted(maps.Keys(c.bindings)) { // so those of one source follow each other
		b := c.bindings[key]
		if x, ok := c.autoDelete[b.Source]; ok && (l.Bindings == nil || l.Bindings[len(l.Bindings)-1].Source != b.Source) {
			l.Exchanges = append(l.Exchanges, x)
		}
		l.Bindings = append(l.Bindings, b)
	}
}

// undo marks a loss as undone. What a series of rejections has before and behind the records stays a loss.
func (c *chronicle) undo(records segment.Range, by segment.LSN) {
	l := c.at(records.To)
	if l == nil {
		return
	}
	for _, rest := range []segment.Range{{From: l.Records.From, To: records.From - 1}, {From: records.To + 1, To: l.Records.To}} {
		if other := *l; rest.From <= rest.To {
			other.Records = rest
			c.losses = append(c.losses, &other)
		}
	}
	l.Records, l.undoneBy = records, by
}

// at is the loss that a record belongs to. A purge may stand in the midst of a series of rejections.
func (c *chronicle) at(record segment.LSN) (found *Loss) {
	for _, l := range c.losses {
		if l.Records.From <= record && record <= l.Records.To && (found == nil || l.Kind != Rejection) {
			found = l
		}
	}
	return found
}

// find returns the loss that is asked for, nil if there is none. A purge has two records, in either order: the nearest counts.
func (c *chronicle) find(q Query) (found *Loss) {
	if q.Record != 0 && q.Kind != Purge {
		if found = c.at(q.Record); found != nil {
			found.Records.From = q.Record
		}
		return found
	}
	near := cmp.Or(q.Record, ^segment.LSN(0))
	distance := func(l *Loss) segment.LSN { return max(near, l.Records.To) - min(near, l.Records.To) }
	for _, l := range c.losses {
		if cmp.Or(q.Kind, l.Kind) == l.Kind && (found == nil || distance(l) < distance(found)) {
			found = l
		}
	}
	return found
}
