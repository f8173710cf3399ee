package store

import (
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ownerOf returns the pin that keeps a record. It is called for the records of the range in order. For a publish it also adds the
// former queues to p.route.
func (p *pinnedRecords) ownerOf(r segment.Record, queues []segment.QueueID) (owner pinOwner, pinned bool) {
	switch lsn := r.LSN(); r.Kind() {
	case segment.KindPublish, segment.KindErased: // the latter tells an undo that nothing is missing
		if owner, pinned = p.ownerOfMessage(r, queues); !pinned {
			break
		}
		if n := len(p.messages); n > 0 && p.messages[n-1].owner == owner && p.messages[n-1].To == lsn-1 {
			p.messages[n-1].To = lsn
		} else {
			p.messages = append(p.messages, pinnedRun{segment.Range{From: lsn, To: lsn}, owner})
		}
	case segment.KindSettle:
		return p.ownerOfSettle(r)
	case segment.KindRestore: // it shows an undo or a seek which messages have come back
		restore, _ := r.Restore() // a malformed one is live
		if p.pins.Covers(restore.Queue, lsn) {
			return historyOf(restore.Queue), true
		}
		return undoOf(restore.Queue), p.hosts[r.VHost()] && p.pins.Undo.Covers(lsn) && p.log.HasAny(restore.Messages.Span())
	case segment.KindConsumer:
		field, _, _ := amqp.RawTable(r.Payload()).Lookup("queue") // a malformed one names none
		id, _ := field.Int()
		return historyOf(segment.QueueID(id)), p.pins.Covers(segment.QueueID(id), lsn)
	case segment.KindPublishers:
		return p.ownerOfPublishers(r)
	}
	return owner, pinned
}

func (p *pinnedRecords) ownerOfMessage(r segment.Record, queues []segment.QueueID) (owner pinOwner, pinned bool) {
	if !p.hosts[r.VHost()] {
		return owner, false
	}
	lsn, holders := r.LSN(), p.route
	for _, id := range queues {
		if len(holders) > 0 && holders[0] == id { // they are in the route's order
			holders = holders[1:]
		} else if _, ok := p.queues[id.Plain()].keeps(lsn); ok || p.pins.Has(lsn) { // a stranded message may have missed several queues
			p.route = append(p.route, id.Former())
		}
		if !pinned {
			owner, pinned = p.queues[id.Plain()].keeps(lsn)
		}
	}
	if pinned {
		return owner, true
	}
	for _, q := range p.unnamed {
		if q.restored.Has(lsn) {
			return historyOf(q.id), true
		} else if q.listed.Has(lsn) {
			return undoOf(q.id), true
		}
	}
	// A copy shows that its original has come back, or is a step on the way: a message that fails and is retried counts only once.
	if owner, pinned = p.ownerOfOriginal(copies.OriginalOf(r)); pinned {
		for _, id := range queues {
			if !slices.Contains(p.route, id) {
				p.route = append(p.route, id.Former())
			}
		}
	}
	return owner, pinned
}

// keeps returns the pin that keeps a message of the range which was routed to q. q may be nil.
func (q *pinnedQueue) keeps(lsn segment.LSN) (pinOwner, bool) {
	switch {
	case q == nil:
		return pinOwner{}, false
	case q.history.Covers(lsn):
		return historyOf(q.id), true
	}
	return undoOf(q.id), q.routed.Has(lsn) || q.listed.Has(lsn)
}

// maxHops bounds the copies in other files that are followed back to a pinned message.
const maxHops = 64

// ownerOfOriginal returns the pin that keeps an earlier message, or one that this message is a copy of. lsn may be 0.
func (p *pinnedRecords) ownerOfOriginal(lsn segment.LSN) (owner pinOwner, pinned bool) {
	if lsn >= p.From {
		return p.ownerAmong(segment.Range{From: lsn, To: lsn})
	}
	for hops := 0; hops < maxHops && !pinned && lsn != 0 && p.log.HasAny(segment.Range{From: lsn, To: lsn}); hops++ {
		owner, pinned, lsn = p.lookUp(lsn)
	}
	return owner, pinned
}

// lookUp reads a message before the range. It returns the message's pin, or else its original. An unreadable message has neither.
func (p *pinnedRecords) lookUp(lsn segment.LSN) (owner pinOwner, pinned bool, original segment.LSN) {
	cursor := p.log.Cursor(lsn)
	defer cursor.Close()
	if !cursor.Next() || cursor.LSN() != lsn {
		return owner, false, 0
	}
	var queues []segment.QueueID
	_ = cursor.Use(func(r segment.Record) (err error) {
		original = copies.OriginalOf(r)
		queues, err = cursor.Queues(nil)
		return err
	})
	for _, id := range queues {
		q := p.queues[id.Plain()]
		if owner, pinned = q.keeps(lsn); pinned || q != nil && q.spanned.Has(lsn) {
			return owner, true, 0
		}
	}
	return owner, false, original
}

// ownerAmong returns the pin of one of the messages that the filter has met within a span.
func (p *pinnedRecords) ownerAmong(span segment.Range) (pinOwner, bool) {
	i := sort.Search(len(p.messages), func(i int) bool { return p.messages[i].To >= span.From })
	if i == len(p.messages) || p.messages[i].From > span.To {
		return pinOwner{}, false
	}
	return p.messages[i].owner, true
}

func (p *pinnedRecords) ownerOfSettle(r segment.Record) (pinOwner, bool) {
	s, _ := r.Settle() // a malformed one is live
	q, lsn := p.queues[s.Queue], r.LSN()
	switch {
	case s.Reason.Removes() && s.Cause() == segment.RemovedUndo && p.pins.Audit.Covers(lsn):
		return pinOwner{purpose: forAudit}, true
	case q != nil && q.history.Covers(lsn):
		return historyOf(q.id), true
	case q == nil:
	case slices.ContainsFunc(q.limits, func(l *pins.Loss) bool { return l.Record < lsn && l.Explains(&s) }):
		return undoOf(q.id), true
	case q.losses.Has(lsn), s.Reason == segment.SettlePurge && len(q.losses) > 0,
		q.undone.Has(lsn) && (s.Successor != 0 || s.Cause() == segment.RemovedMoved),
		q.deleted != 0 && lsn > q.deleted: // an undo skips what a transaction has acknowledged since
		return undoOf(q.id), true
	}
	// The rest matters only if it has made a pinned copy, which precedes it in its batch.
	if s.Reason.Removes() && s.Cause() == segment.RemovedMoved {
		return p.ownerAmong(segment.Range{From: max(lsn, state.MoveRecords) - state.MoveRecords, To: lsn})
	}
	return p.ownerAmong(segment.Range{From: s.Successor, To: s.Successor})
}

// ownerOfPublishers keeps a list that names the publisher of a pinned message. That message may be at the end of the previous file.
func (p *pinnedRecords) ownerOfPublishers(r segment.Record) (owner pinOwner, pinned bool) {
	if !p.hosts[r.VHost()] {
		return owner, false
	}
	all, _ := r.Publishers() // a malformed one names none
	for i := range all {
		for _, span := range all[i].Records {
			if owner, pinned = p.ownerAmong(span); !pinned && span.From < p.From {
				owner, pinned = p.ownerOfOriginal(span.From)
			}
			if pinned {
				return owner, true
			}
		}
	}
	return owner, false
}

// trailOperations are kept even without an author. An undo needs them to tell which objects and messages have come back, and the tools
// need the names of virtual hosts. A deletion of a user or a host hides its trail from a later one of the same name.
var trailOperations = []string{
	schema.PurgeQueue, schema.RestoreQueue, schema.DeclareExchange, schema.DeleteExchange, schema.PutVHost, schema.PutShared, schema.DeleteShared,
	schema.DeleteUser, schema.DeleteVHost,
}

// filterTopology implements [wal.Compaction.History]. It keeps the audit trail, but not the passwords in it.
func (p *pinnedRecords) filterTopology(r segment.Record) segment.Record {
	if !p.pins.Audit.Covers(r.LSN()) && !p.pins.Undo.Covers(r.LSN()) {
		return nil
	}
	text := func(name string) []byte {
		field, _, _ := amqp.RawTable(r.Payload()).Lookup(name) // a malformed record is dropped
		value, _ := field.Longstr()
		return value
	}
	if len(text("by")) == 0 && len(text(schema.Definition)) == 0 && !slices.Contains(trailOperations, string(text("op"))) {
		return nil
	}
	if _, routine, _ := amqp.RawTable(r.Payload()).Lookup(schema.Routine); routine && !p.pins.Has(r.LSN()) {
		return nil
	}
	if string(text("op")) == schema.DeleteVHost && len(text(schema.Definition)) > 0 && !p.pins.Undo.Covers(r.LSN()) {
		record, _ := amqp.RawTable(r.Payload()).Decode() // the definitions have the passwords of bridges
		delete(record, schema.Definition)
		r = r.WithPayload(record.Raw())
	}
	if r = p.withinBound(r); r == nil {
		return nil
	}
	p.tally.add(pinOwner{purpose: forAudit}, r)
	if slices.ContainsFunc(schema.SecretFields, func(name string) bool { return len(text(name)) > 0 }) {
		return r.WithPayload(schema.Masked(r.Payload()))
	}
	return r
}

// withinBound returns what the bound on the history leaves of a record of the audit trail, or nil.
func (p *pinnedRecords) withinBound(r segment.Record) segment.Record {
	if r.LSN() >= p.expired {
		return r
	}
	if p.pins.Undo.Covers(r.LSN()) {
		p.keepsNames = true
		return r
	}
	if payload := schema.Anonymous(r.Payload()); payload != nil {
		return r.WithPayload(payload)
	}
	return nil
}
