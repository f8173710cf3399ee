package inspect

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// trailOf returns a trail with all records that the explanation of a message depends on. It begins a file early, for the retries that
// already blocked the message's group.
func (e *explanation) trailOf(lsn segment.LSN) *logscan.Trail {
	before := lookup.Query{Records: []segment.LSN{lsn}}
	for cursor, found := range e.log.Lookup(slices.Values(before.Records)) {
		if !found || cursor.Record().Kind() != segment.KindPublish {
			break
		}
		before.Keys = append(before.Keys, lookup.HostCreation(cursor.Record().VHost()))
		grouped := groupOf(cursor.Record()) != ""
		queues, _ := cursor.Queues(nil) // the reader reports the fault
		for _, id := range queues {
			before.Keys = append(before.Keys, lookup.QueueDeletion(id.Plain()))
			if grouped {
				before.Keys = append(before.Keys, lookup.Waits(id.Plain()))
			}
		}
	}
	return e.filters.Trail(e.log.SnapshotBefore(lsn)-1, lsn, func() lookup.Query {
		if e.record == nil {
			return before
		}
		return e.wanted()
	})
}

// wanted describes the records that can change the explanation as it is now.
func (e *explanation) wanted() lookup.Query {
	lsn, holding := e.record.LSN(), e.story.Holding()
	q := lookup.Query{Keys: lookup.AppendFate(slices.Clone(e.duplicates.keys), lsn, e.story.Watched()), Records: lastRecord(e.log)}
	for _, id := range e.story.Undecided() {
		q.Keys = append(q.Keys, lookup.Transaction(id))
	}
	for _, id := range holding {
		q.Keys = append(q.Keys, e.lossKeys(id)...)
		if e.group != "" && !e.retryPlaces.exceeded() {
			q.Keys = append(q.Keys, lookup.GroupRetries(id))
		}
		h := lookup.Horizon{Queue: id, Message: lsn}
		if handedOut, due := e.story.Delivery(id); handedOut {
			h.Short = true
		} else {
			h.Since = due
		}
		q.Horizons = append(q.Horizons, h)
	}
	return q
}

// lossKeys returns the keys of the records by which a queue can lose the message without naming it.
func (e *explanation) lossKeys(id segment.QueueID) []lookup.Key {
	keys := []lookup.Key{lookup.QueueDeletion(id)}
	q := e.log.Topology.Queue(id)
	if e.story.Transient() || q != nil && !q.Durable {
		keys = append(keys, lookup.Start)
	}
	if q == nil {
		return keys
	}
	keys = append(keys, lookup.HostDeletion(q.Host))
	if routes := e.log.Topology.Router(q.VHost); q.Keeps != "" && routes != nil {
		keys = append(keys, lookup.ExchangeLoss)
		if x, _ := routes.Exchange(q.Name); x.AutoDelete {
			keys = append(keys, lookup.Topology)
		}
	}
	return keys
}

// lastRecord is for a query whose answer may be "at the end of the log".
func lastRecord(reader *logscan.Reader) []segment.LSN {
	for file := range reader.Log.SegmentsBackward(reader.Log.Last()) {
		if !file.Old || file.Records > 0 {
			return []segment.LSN{file.Last}
		}
	}
	return nil
}

// fetchConsumer reads the record of the consumer that settles the message, if the trail has not passed it.
func (e *explanation) fetchConsumer(r segment.Record) {
	if r.Kind() != segment.KindSettle {
		return
	}
	s, _ := r.Settle() // the story reports the fault
	if s.Consumer < e.log.Log.First() || e.log.Topology.Consumer(s.Consumer) != nil || !slices.Contains(e.story.Watched(), s.Queue) {
		return
	}
	for span := range s.Ranges() {
		if span.From > e.record.LSN() || span.To < e.record.LSN() {
			continue
		}
		for cursor, found := range e.log.Lookup(slices.Values([]segment.LSN{s.Consumer})) {
			if found {
				e.log.Topology.AddConsumer(cursor.Record(), cursor.Time())
			}
		}
	}
}

// journalLag is more than the time by which a queue's journal may reach the log after a dead letter, which does not wait for it.
const journalLag = time.Second

// findLateReturns reads the requeues that came before the message was dead-lettered, but were logged after that.
func (e *explanation) findLateReturns() {
	if !slices.ContainsFunc(e.story.Events(), func(event history.Event) bool { return event.What == history.Transferred }) {
		return
	}
	cursor := e.log.Log.Cursor(e.last + 1)
	defer cursor.Close()
	for cursor.Next() && cursor.Time().Sub(e.end) < journalLag && cursor.Record().Kind() != segment.KindStart {
		if r := cursor.Record(); r.Kind() == segment.KindSettle {
			_ = e.story.Apply(r, cursor.Time(), nil, e.log.Topology) // log verify reports a malformed one
		}
	}
}
