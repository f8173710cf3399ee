package logscan

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
)

// Gap says where the history begins if a filter's range begins earlier, and otherwise returns nil. A nil filter stands for the whole
// log. The selected queues may have a longer history than others, or be younger than it. The reader stays where it is.
func (r *Reader) Gap(filter *selection.Filter, selected *logquery.Selection) *api.HistoryGap {
	complete := r.completeEdge()
	if gapBefore(filter, complete) == nil {
		return nil
	}
	t := r.newestTopology()
	news := r.newsSince(complete.Record, t, selected.VHosts)
	if news.hasHosts() || news.hasExchanges(selected.Exchange) {
		return nil
	}
	if r.cold != nil && r.cold.names != nil {
		t = r.cold.names
	}
	leftOut := slices.ContainsFunc(r.coldStreamsOf(t, selected), func(q *history.Queue) bool {
		return hasColdIn(q, filter, complete.Record-1) && !r.readsCold(q)
	})
	gap := r.gapOfQueues(t, filter, selected, complete, news)
	if gap != nil {
		gap.ColdLeftOut = leftOut
	}
	return gap
}

// PastGap is Gap for the past contents of some queues. Those need the complete history, unless the queues are younger than that.
func (r *Reader) PastGap(filter *selection.Filter, hosts, queues []string) *api.HistoryGap {
	complete := r.completeEdge()
	gap := gapBefore(filter, complete)
	if gap == nil || allOf(queues, r.newsSince(complete.Record, r.newestTopology(), hosts).hasQueue) {
		return nil
	}
	return gap
}

// HeldGap returns a gap if the contents of queues lack cold messages, and otherwise nil. held is as of that time.
func (r *Reader) HeldGap(held []*history.Queue) *api.HistoryGap {
	for _, q := range held {
		if messages, _ := q.Cold.Size(); messages > 0 && (r.cold == nil || r.cold.opened && r.cold.store == nil) {
			first := q.Cold.Local.Record + 1
			gap := api.NewHistoryGap(first, cmp.Or(r.timeOf(first), time.UnixMilli(q.Cold.Last().End.Time)))
			gap.ColdLeftOut = true
			return gap
		}
	}
	return nil
}

// timeOf returns the time of the log's first record from one on, or zero.
func (r *Reader) timeOf(lsn segment.LSN) time.Time {
	cursor := r.Log.Cursor(lsn)
	defer cursor.Close()
	cursor.Next()
	return cursor.Time()
}

// readsCold reports whether the reader includes a stream's cold part.
func (r *Reader) readsCold(q *history.Queue) bool {
	return r.ColdEnd() != 0 && slices.ContainsFunc(r.cold.streams, func(s *coldStream) bool { return s.ID == q.ID })
}

// gapOfQueues is Gap for a range that begins before the complete history.
func (r *Reader) gapOfQueues(t *history.Topology, filter *selection.Filter, selected *logquery.Selection, complete pins.Edge, news *news) (gap *api.HistoryGap) {
	if len(selected.Queues) == 0 {
		return gapBefore(filter, complete)
	}
	for _, name := range selected.Queues {
		if news.hasQueue(name) {
			continue
		}
		known := false
		for _, host := range t.VHosts() {
			named := slices.DeleteFunc(t.Find(host, name), func(q *history.Queue) bool { return !r.MayRead(q.ID) })
			if len(named) > 0 && (len(selected.VHosts) == 0 || slices.Contains(selected.VHosts, host)) {
				edge := edgeOf(t.Pins(), named, complete)
				if newest := named[len(named)-1]; r.readsCold(newest) {
					edge = coldEdge(named, edge)
				}
				gap, known = gap.Later(gapBefore(filter, edge)), true
			}
		}
		if !known {
			return gapBefore(filter, complete)
		}
	}
	return gap
}

// edgeOf returns where the history of a name's successive queues begins. It is zero if history-time has kept all of it.
func edgeOf(set pins.Set, named []*history.Queue, complete pins.Edge) pins.Edge {
	ids := make([]segment.QueueID, len(named))
	for i, q := range named {
		ids[i] = q.ID
	}
	edge, declared := set.Lineage(ids, complete), segment.LSN(ids[0])
	if set.Covers(ids[0], declared) && edge.Covers(declared) {
		return pins.Edge{}
	}
	return edge
}

// coldEdge moves an edge back to the first cold message of the newest of a name's queues. It is zero if that queue has all messages of
// the name.
func coldEdge(named []*history.Queue, edge pins.Edge) pins.Edge {
	newest := named[len(named)-1]
	first := newest.Cold.Start()
	switch {
	case len(named) > 1 && first.Offset == 0 && cold.Begun(newest.Cold.Runs[0].Folder) > segment.LSN(newest.ID): // the earlier queues had other messages
		return edge
	case first.Offset == 0:
		return pins.Edge{}
	case first.Time != 0 && first.Record < edge.Record:
		return pins.Edge{Record: first.Record + 1, Time: first.Time}
	}
	return edge
}

// AuditGap is Gap for the audit trail.
func (r *Reader) AuditGap(filter *selection.Filter) *api.HistoryGap {
	complete := r.completeEdge()
	gap := gapBefore(filter, complete)
	if gap == nil {
		return nil
	}
	if trail := r.newestTopology().Pins().Audit; trail.Covers(complete.Record) && trail.Record >= r.Log.First() {
		return gapBefore(filter, trail)
	}
	return gap
}

func (r *Reader) completeEdge() pins.Edge {
	from := r.CompleteFrom()
	since := cmp.Or(r.File(from).MinTime, r.File(from-1).MaxTime) // the newest file may be empty
	return pins.Edge{Record: from, Time: since.UnixMilli()}
}

// newestTopology is GoToEnd without moving the reader. The result has the deleted queues whose messages are kept.
func (r *Reader) newestTopology() *history.Topology {
	other := r.sibling()
	other.GoToEnd()
	other.cursor.Close()
	other.addPinnedQueues()
	return other.Topology
}

// addPinnedQueues adds the deleted queues whose messages are kept to a reader's topology.
func (r *Reader) addPinnedQueues() {
	r.Topology.NameDeletedHosts(r.payloadOf)
	r.Topology.AddPinnedQueues(r.payloadOf)
}

// payloadOf returns a copy of a record's payload, or nil.
func (r *Reader) payloadOf(lsn segment.LSN) []byte {
	cursor := r.Log.Cursor(lsn)
	defer cursor.Close()
	if !cursor.Next() || cursor.LSN() != lsn {
		return nil
	}
	return slices.Clone(cursor.Record().Payload())
}

// gapBefore is Gap for a history that is complete from an edge on. The log cannot find a time whose records are gone, so times are
// compared as times.
func gapBefore(filter *selection.Filter, edge pins.Edge) *api.HistoryGap {
	from, since := edge.Record, time.UnixMilli(edge.Time+1) // earlier records of the same millisecond may be gone
	find := func(start time.Time) segment.LSN {
		if start.Before(since) {
			return 1
		}
		return from
	}
	if from <= 1 || filter != nil && filter.Start(find) >= from {
		return nil
	}
	gap := api.NewHistoryGap(from, since)
	gap.NoStart = filter != nil && !filter.HasStart() && !filter.Past(from, since) // a range that ends before the history asks for more
	return gap
}
