package past

import (
	"cmp"
	"maps"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// chronicle is the losses of the queues of one name, read from a place of the log on.
type chronicle struct {
	losses []*Loss
	// Before record whole, the log may have only the pinned records, which lack snapshots, declarations and bindings.
	whole segment.LSN
	since int64 // the time of the first record, in ms

	// As of the record read last.
	queue      queue.Declaration
	declared   bool // all of it is known, with its bindings
	restored   segment.LSN
	continues  []segment.QueueID
	stream     queue.StreamState
	bindings   map[string]router.Binding
	autoDelete map[string]router.Exchange
	series     map[seriesKey]*Loss // those that may go on
	deletions  map[segment.QueueID]*Loss

	note    *state.RemovalNote // of the batch being read, until its settle
	noteAt  segment.LSN
	hadNote bool // an earlier one has had its settle
}

// noteDistance is the most records from a note to its settle.
const noteDistance = 4

type seriesKey struct {
	queue segment.QueueID
	kind  Kind
}

func newChronicle(name string) *chronicle {
	return &chronicle{
		queue: queue.Declaration{Name: name}, bindings: map[string]router.Binding{}, autoDelete: map[string]router.Exchange{},
		series: map[seriesKey]*Loss{}, deletions: map[segment.QueueID]*Loss{},
	}
}

func (h History) chronicle(query Query, from segment.LSN) (*chronicle, error) {
	name := query.Queue
	c := newChronicle(name)
	c.whole = firstSnapshot(h.Log)
	var lineage []segment.QueueID
	if q := h.Host.QueueNamed(name); q != nil { // the history may begin without a topology snapshot
		c.queue, lineage = q.Declaration, q.Lineage()
		if restored := q.Restores().Last(); restored < from {
			c.restored, c.continues = restored, q.Restores().Predecessors()
		}
	}
	complete, pinned := h.complete(), h.Host.History().Pins
	isCertain := func(s *segment.Settle, lsn segment.LSN) bool { // of the other settles, compaction has left some and not others
		return lsn >= complete || pinned.Covers(s.Queue, lsn) || pinned.Has(lsn) || pinned.LimitBefore(s.Queue, lsn).Explains(s)
	}
	view := h.Log.NewView()
	defer view.Release()
	return c, h.skimming(0, lineage...).walk(from, h.Log.Last(), func(r segment.Record, _ []segment.QueueID) error {
		if r.LSN() == c.whole {
			clear(c.bindings)
		}
		if c.since == 0 && r.Kind() != segment.KindTopologySnapshot { // which may be older than its place
			c.since = r.Time()
		}
		if r.Kind() == segment.KindSettle {
			s, err := r.Settle()
			if r.LSN() < c.whole && c.deletions[s.Queue] == nil && slices.Contains(lineage, s.Queue) {
				c.queue.ID = s.Queue
			}
			if err == nil && c.hasSeries(s.Queue) && isCertain(&s, r.LSN()) {
				c.extend(seriesKey{s.Queue, seriesKind(view, &s, query)}, r)
				view.Release() // the records may be spread over all files of the log
			}
		}
		return h.changes(r, func(change *state.Change) { c.apply(change, r) }, name, "exchange.", "stream.")
	})
}

func (c *chronicle) add(kind Kind, r segment.Record) *Loss {
	l := &Loss{Kind: kind, Records: segment.Range{From: r.LSN(), To: r.LSN()}, Time: r.Time(), Queue: c.queue, restored: c.restored, predecessors: c.continues}
	c.losses = append(c.losses, l)
	return l
}

// hasSeries reports whether a queue's settles belong in the chronicle. A stream has none: see [Limit]. An exclusive queue's messages
// are private, and cannot come back.
func (c *chronicle) hasSeries(id segment.QueueID) bool {
	if deletion := c.deletions[id]; deletion != nil {
		return !deletion.Queue.Stream && !deletion.Queue.Exclusive
	}
	return id == c.queue.ID && !c.queue.Stream && !c.queue.Exclusive
}

// extend adds a settle record to a series, unless its kind is empty. A queue's last settles may follow its deletion in the log.
func (c *chronicle) extend(key seriesKey, r segment.Record) {
	if key.kind == "" {
		return
	}
	l := c.series[key]
	ended := l == nil || r.Time()-l.until > seriesPause && key.kind != DroppedLetters
	note := c.note
	if c.note = nil; r.LSN() > c.noteAt+noteDistance { // its own settle is gone
		note = nil
	}
	chosen := note != nil && note.How != schema.Moved
	if note != nil && l != nil {
		ended = !note.Resumes
	}
	if ended {
		l = c.add(key.kind, r)
		if c.series[key], l.series, l.chosen = l, roaring64.New(), chosen; note != nil {
			l.notedBy, l.lacksStart = c.noteAt, chosen && note.Resumes && !c.hadNote
		}
	}
	c.hadNote = c.hadNote || note != nil
	if d := c.deletions[key.queue]; d != nil {
		l.Queue, l.restored, l.predecessors, l.before = d.Queue, d.restored, d.predecessors, d.Records.From
	}
	if l.chosen { // its ranges span no other records
		l.restored = r.LSN()
	}
	l.series.Add(uint64(r.LSN()))
	l.Records.To, l.until = r.LSN(), r.Time()
}

// apply takes notice of a change. In a topology snapshot it only repeats what has happened before.
func (c *chronicle) apply(change *state.Change, r segment.Record) {
	b := &change.Binding
	switch change.Op {
	case schema.DeclareExchange:
		delete(c.autoDelete, change.Exchange.Name)
		if change.Exchange.AutoDelete {
			c.autoDelete[change.Exchange.Name] = change.Exchange
		}
	case schema.DeleteExchange:
		maps.DeleteFunc(c.bindings, func(_ string, b router.Binding) bool { return b.Source == change.Exchange.Name })
	case schema.Bind, schema.Unbind:
		if b.DestinationKind != router.ToQueue || b.Destination != c.queue.Name {
			return
		}
		key := bindingKey(b)
		delete(c.bindings, key)
		if change.Op == schema.Bind {
			c.bindings[key] = *b
		}
	case schema.NoteRemoval:
		if n := change.Note; n.Name == c.queue.Name && notedKinds[n.How] != "" {
			c.note, c.noteAt = n, r.LSN()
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
	case schema.CancelWaiting:
		key := seriesKey{change.Queue.ID, Cancellation}
		if l := c.series[key]; l != nil && r.Time()-l.until <= seriesPause {
			l.notedBy = r.LSN()
		}
		delete(c.series, key)
	case schema.DeleteQueue:
		if happens {
			c.define(change, r.LSN())
			c.deleted(c.add(Deletion, r), change)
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
			c.restored = r.LSN()
			clear(c.series)
			c.undo(change.Restore, r.LSN())
		}
	}
}

// define takes the queue from the record of its deletion, unless the log has shown all of it.
func (c *chronicle) define(deletion *state.Change, at segment.LSN) {
	if c.declared && at >= c.whole {
		return
	}
	clear(c.bindings)
	c.declared, c.stream = false, queue.StreamState{}
	err := deletion.EachDefined(func(entry *state.Change) {
		switch entry.Op {
		case schema.RestoreQueue:
			c.restored, c.continues = entry.Restore.At, entry.Restore.Predecessors
		case schema.DeclareQueue:
			c.queue, c.declared = entry.Queue, true
		case schema.Bind, schema.DeclareExchange, schema.NoteStream: // these need no record
			c.apply(entry, nil)
		}
	})
	c.declared = c.declared && err == nil
}

func (c *chronicle) deleted(l *Loss, change *state.Change) {
	if !c.declared {
		return
	}
	c.deletions[l.Queue.ID] = l
	l.removal, l.Stream = change.Removal, c.stream
	for _, key := range slices.Sorted(maps.Keys(c.bindings)) { // so those of one source follow each other
		b := c.bindings[key]
		if x, ok := c.autoDelete[b.Source]; ok && (l.Bindings == nil || l.Bindings[len(l.Bindings)-1].Source != b.Source) {
			l.Exchanges = append(l.Exchanges, x)
		}
		l.Bindings = append(l.Bindings, b)
	}
}

// undo marks a loss as undone, unless the undo has left messages out. What a series has before and after the undone records stays a loss.
func (c *chronicle) undo(restore *state.Restore, by segment.LSN) {
	records := restore.Undoes
	l := cmp.Or(c.at(records.From), c.at(records.To))
	if l == nil || restore.Incomplete {
		return
	}
	for _, rest := range []segment.Range{{From: l.Records.From, To: records.From - 1}, {From: records.To + 1, To: l.Records.To}} {
		if other := *l; other.Narrow(rest) {
			c.losses = append(c.losses, &other)
		}
	}
	l.Narrow(records)
	l.undoneBy = by
}

// at returns the loss that a record belongs to, or nil.
func (c *chronicle) at(record segment.LSN) *Loss {
	for _, l := range c.losses {
		if record != 0 && (l.Records.From == record || l.notedBy == record || l.series != nil && l.series.Contains(uint64(record))) {
			return l
		}
	}
	return nil
}

// find returns the loss that is asked for, nil if there is none. A purge has two records, in either order: the nearest counts.
func (c *chronicle) find(q Query) (found *Loss) {
	if q.Record != 0 && q.Kind != Purge {
		if found = c.at(q.Record); found != nil && found.Kind != Cancellation { // one command is undone as a whole
			found.Narrow(segment.Range{From: q.Record, To: found.Records.To})
		}
		return found
	}
	near := cmp.Or(q.Record, ^segment.LSN(0))
	distance := func(l *Loss) segment.LSN { return max(near, l.place()) - min(near, l.place()) }
	for _, l := range c.losses {
		// Replacing is a last-value queue's ordinary work.
		if wanted := q.Kind == l.Kind || q.Kind == "" && l.Kind != Replacement; wanted && (found == nil || distance(l) < distance(found)) {
			found = l
		}
	}
	return found
}

// place is the record by which a loss is more or less recent. A TTL or a limit may remove messages all the time, and must not hide an
// accident in between, so its series counts from its start.
func (l *Loss) place() segment.LSN {
	place := l.Records.To
	if l.Kind == Expiry || l.Kind == Overflow || l.Kind == Replacement {
		place = l.Records.From
	}
	if l.before != 0 {
		return min(place, l.before-1)
	}
	return place
}

// others returns [Loss.Others] for a loss.
func (c *chronicle) others(than *Loss) []*Loss {
	const most = 5
	others := slices.DeleteFunc(slices.Clone(c.losses), func(l *Loss) bool { return l == than || l.undoneBy != 0 })
	slices.SortFunc(others, func(a, b *Loss) int { return cmp.Compare(b.Records.From, a.Records.From) })
	return others[:min(len(others), most)]
}
