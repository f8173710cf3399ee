package past

import (
	"cmp"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Before the complete history, this node may have records that others have compacted away. A restore may name only the pinned ones.

// of returns the history as far as it is complete for one queue, which its history-time may make longer.
func (h History) of(q *queue.Queue) History {
	set, complete := h.Host.History().Pins, h.complete()
	if edge := set.Lineage(q.Lineage(), pins.Edge{Record: complete}); edge.Record < complete && edge.Record >= h.Log.First() {
		h.pinned = edge
	}
	return h
}

// onlyFor is like [History.of], but the result's searches leave other queues' messages before the complete history unread, except for copies.
func onlyFor(h History, q *queue.Queue) History {
	within := segment.Range{To: h.complete() - 1}
	if h = h.of(q); h.pinned.Record == 0 {
		return h
	}
	set, lineage := h.Host.History().Pins, q.Lineage()
	own := slices.DeleteFunc(slices.Clone(set.Queues), func(pin pins.Queue) bool { return !slices.Contains(lineage, pin.ID) })
	wanted := pins.Spans(h.Host.ArrivalsIn(within, own))
	for l := range set.Active {
		if l.Kind == pins.Restored && slices.Contains(lineage, l.Queue) { // the records of these messages need not name the queue
			wanted = append(wanted, l.Span)
		}
	}
	wanted = wanted.Merged()
	h.skims = func(c *wal.Cursor) { c.SkimAround(within, wanted) }
	return h
}

// skimming returns a history whose searches for a loss leave the backlogs and streams of other queues unread, from a record up to the
// complete history. All that an undo may rely on there is pinned, and can be found without them. A queue with a history-time or a new limit has more.
func (h History) skimming(after segment.LSN, ids ...segment.QueueID) History {
	set, within := h.Host.History().Pins, segment.Range{From: after + 1, To: h.complete() - 1}
	for _, id := range ids {
		if q, ok := set.Queue(id); ok {
			within.To = min(within.To, q.From.Record-1)
		}
	}
	var losses []segment.LSN
	for l := range set.Active {
		if losses = append(losses, l.Record); l.Kind == pins.Limited && slices.Contains(ids, l.Queue) {
			within.To = min(within.To, l.Record-1)
		}
	}
	h.skims = func(c *wal.Cursor) { c.Skim(within, losses) }
	return h
}

// firstSnapshot returns the record from which on the log shows the whole topology.
func firstSnapshot(log *wal.Log) segment.LSN {
	start := startsIn(log)[0]
	for f := range log.SegmentsFrom(start) {
		if !f.Continues {
			return f.Base
		}
	}
	return start
}

// undoStarts is startsIn, preceded by the records from which on only the pinned losses are known. q may be nil.
func (h History) undoStarts(q *queue.Queue) []segment.LSN {
	starts, set := startsIn(h.Log), h.Host.History().Pins
	prepend := func(lsn segment.LSN) {
		if lsn != 0 && lsn < starts[0] {
			starts = slices.Insert(starts, 0, lsn)
		}
	}
	prepend(set.Undo.Record)
	if q != nil {
		prepend(h.of(q).pinned.Record)
	}
	return starts
}

// pinnedIn returns a function that reports whether the history of a queue pins a message that it has received.
func pinnedIn(set pins.Set, lineage []segment.QueueID) func(*published) bool {
	var restored roaring64.Bitmap
	for l := range set.Active {
		if q, _ := set.Queue(l.Queue); l.Kind == pins.Restored && slices.Contains(lineage, l.Queue) {
			restored.AddRange(uint64(max(l.Span.From, q.From.Record)), uint64(l.Span.To)+1)
		}
	}
	return func(p *published) bool {
		keeps := func(id segment.QueueID) bool { return set.Covers(id, p.LSN) && slices.Contains(p.queues, id) }
		return slices.ContainsFunc(lineage, keeps) || restored.Contains(uint64(p.LSN))
	}
}

// pinnedFrom returns the record from which on the messages of a loss are pinned, by the loss itself or by the history of its queue.
func pinnedFrom(set *pins.Set, l *Loss) pins.Edge {
	q, _ := set.Queue(l.Queue.ID)
	if own := set.Removed(l.Queue.ID, cmp.Or(l.listedIn, l.Records)); own.Record != 0 && !q.From.Covers(own.Record) {
		return own
	}
	if limit := limitOf(set, l); limit != nil && !q.From.Covers(limit.Kept().From) {
		return pins.Edge{Record: limit.Kept().From}
	}
	return q.From
}

// limitOf returns the pin that a policy has made for the messages of a series, or nil. A restore since may have added others to its span.
func limitOf(set *pins.Set, l *Loss) *pins.Loss {
	if limit := set.LimitBefore(l.Queue.ID, l.Records.From); limit != nil && (l.Kind == Overflow || l.Kind == Expiry) && l.restored < limit.Record {
		return limit
	}
	return nil
}

// pinnedBy returns a function that reports whether a message of a loss is pinned.
func pinnedBy(set pins.Set, l *Loss) func(*published) bool {
	own, inHistory := set.Removed(l.Queue.ID, cmp.Or(l.listedIn, l.Records)), pinnedIn(set, []segment.QueueID{l.Queue.ID})
	limit := limitOf(&set, l)
	return func(p *published) bool {
		return own.Covers(p.LSN) && p.LSN <= l.Records.To || limit != nil && limit.Kept().From <= p.LSN && p.LSN <= limit.Span.To || set.Has(p.LSN) || inHistory(p)
	}
}

// oldestDeletedDelay returns the oldest pinned deletion of a delayed exchange, or limit if that is older.
func oldestDeletedDelay(h *state.Host, limit segment.LSN) segment.LSN {
	set := h.History().Pins
	for l := range set.Active {
		if l.VHost == h.ID && l.IsOfExchange() {
			return min(l.Span.From, limit)
		}
	}
	return limit
}

// isPinnedDelay reports whether a message is pinned by the deletion of the exchange that delayed it.
func (l *ledger) isPinnedDelay(set *pins.Set, p *published) bool {
	return slices.ContainsFunc(p.queues, func(id segment.QueueID) bool {
		d := l.delays[id]
		return d != nil && p.LSN < d.record && set.Removed(id, segment.Range{From: d.record, To: d.record}).Covers(p.LSN)
	}) && len(l.abandonedIn(p)) > 0
}
