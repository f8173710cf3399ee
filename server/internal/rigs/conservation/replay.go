package conservation

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

var causes = map[segment.SettleReason]Fate{
	segment.SettleReject:  Rejection,
	segment.SettleExpire:  Expiry,
	segment.SettleDrop:    Overflow,
	segment.SettleReplace: Replacement,
	segment.SettlePurge:   Purge,
	segment.SettleCancel:  Cancellation,
	segment.SettleSeek:    Seek,
	segment.SettleErase:   Erasure,
}

// replay follows the confirmed messages through one log, and enters what it finds in their accounts.
type replay struct {
	*audit
	ofPeer   bool
	topology *history.Topology // as of the log's end, with the deleted queues
	policies policies
	stored   map[segment.LSN][]entry // a bundle has several
	queued   map[segment.QueueID]map[slot]entry
	held     map[branch][]*account
	removed  []removal
	restored map[place]segment.LSN // the last record that brought a copy back
	entries  map[slot]int          // how often a copy has entered a queue
	moved    map[segment.LSN]bool
}

// slot is a confirmed message in a record.
type slot struct {
	*account
	lsn segment.LSN
}

// entry is a copy of a confirmed message.
type entry struct {
	slot
	persistent, hasTTL, wasParked bool
}

// removal is the end of a copy that no consumer has taken.
type removal struct {
	entry
	queue *history.Queue
	cause Fate
	at    segment.LSN
}

// place names a copy by its queue's name, because the undo of a deletion makes a new queue.
type place struct {
	queue queueName
	lsn   segment.LSN
}

type branch struct {
	vhost uint32
	id    schema.BranchID
}

func nameOfQueue(q *history.Queue) queueName { return queueName{q.Host, q.Name} }

func (a *audit) replay(name logName, log []record) error {
	p := &replay{
		audit: a, ofPeer: name.broker > 0, topology: history.NewTopology(), restored: map[place]segment.LSN{},
		entries: map[slot]int{}, moved: map[segment.LSN]bool{},
		stored: map[segment.LSN][]entry{}, queued: map[segment.QueueID]map[slot]entry{}, held: map[branch][]*account{},
	}
	// The topology comes first, because a compacted log has messages before the snapshot that names their queues.
	var last segment.LSN
	for _, r := range log {
		if r.LSN() != last+1 {
			a.missed += int(r.LSN() - last - 1)
			p.topology.Missed()
		}
		last = r.LSN()
		p.noteMoves(r)
		if err := p.topology.Apply(r.Record, time.UnixMilli(r.Time())); err != nil {
			return fmt.Errorf("record %d: %w", r.LSN(), err)
		}
	}
	for i, r := range log {
		if err := p.apply(r, log[:i]); err != nil {
			return fmt.Errorf("record %d: %w", r.LSN(), err)
		}
	}
	p.finish()
	return nil
}

func (p *replay) apply(r record, earlier []record) error {
	switch r.Kind() {
	case segment.KindTopology:
		return p.policies.apply(r.Record)
	case segment.KindSettle:
		return p.settle(r)
	case segment.KindRestore:
		restore, err := r.Restore()
		for m := range restore.Messages.All {
			for _, e := range p.stored[m.LSN] {
				if p.enter(restore.Queue, e, r.LSN()) {
					p.restored[place{nameOfQueue(p.topology.Queue(restore.Queue)), m.LSN}] = r.LSN()
					e.arrivals = max(e.arrivals, 1) // a rescued message arrives only now
					e.restores++
				}
			}
		}
		return err
	case segment.KindPublish:
		if p.topology.IsBranchRecord(r.Record, r.queues) {
			return p.transact(r)
		}
		if note, ok := p.topology.DuplicateOf(r.Record, r.queues); ok {
			p.deduplicate(&note, earlier)
			return nil
		}
		return eachMessage(r, func(m *segment.Publish) error { return p.publish(r, m) })
	}
	return nil
}

func (p *replay) publish(r record, message *segment.Publish) error {
	a := p.accounts[p.nameOf(message.Body)]
	if a == nil {
		return nil
	}
	header, err := amqp.ParseHeader(message.Header)
	if err != nil {
		return err
	}
	e := entry{
		slot: slot{a, r.LSN()}, persistent: header.DeliveryMode == amqp.Persistent, hasTTL: len(header.Shortstr(amqp.PropertyExpiration)) > 0,
	}
	p.stored[r.LSN()] = append(p.stored[r.LSN()], e)
	if r.Flags()&segment.FlagUnroutable != 0 {
		a.fates, a.unroutable = append(a.fates, Unroutable), a.unroutable+1
	}
	entered := false
	for _, id := range r.queues {
		entered = p.enter(id, e, r.LSN()) || entered
	}
	if a.copies++; entered {
		a.arrivals++
	}
	return p.countCopy(r, message, &header, a)
}

// enter puts a message into a queue, and reports whether the check covers that queue.
func (p *replay) enter(id segment.QueueID, e entry, at segment.LSN) bool {
	q := p.topology.Queue(id)
	if q == nil || q.Keeps != "" && q.Keeps != "delayed" {
		return false
	}
	e.note(at, "enters", q)
	e.entries++
	p.entries[e.slot]++
	if !q.Durable || !e.persistent && !p.topology.KeepsTransient(id, e.lsn) {
		e.fates = append(e.fates, Transient)
		return true
	}
	if p.queued[id] == nil {
		p.queued[id] = map[slot]entry{}
	}
	p.queued[id][e.slot] = e
	return true
}

func (p *replay) settle(r record) error {
	s, err := r.Settle()
	if err != nil {
		return err
	}
	if s.Reason.Removes() && s.Cause() == segment.RemovedToCold { // the stream still has the messages
		return nil
	}
	q, entries := p.topology.Queue(s.Queue), p.queued[s.Queue]
	for span := range s.Ranges() {
		for _, e := range entries {
			if e.lsn < span.From || e.lsn > span.To {
				continue
			}
			e.note(r.LSN(), s.Reason.String()+" in", q)
			if s.Reason.Removes() {
				delete(entries, e.slot)
				p.leave(e, q, &s, r.LSN())
			} else if s.Reason == segment.SettleWait && history.WaitOf(r.Record, &s).What == history.Parked {
				e.wasParked = true
				entries[e.slot] = e
			}
		}
	}
	return nil
}

func (p *replay) leave(e entry, q *history.Queue, s *segment.Settle, at segment.LSN) {
	switch {
	case s.Reason == segment.SettleNoAck && p.askedLocked(nameOfQueue(q), AutoAck, e.name):
		e.fates = append(e.fates, AutoAck)
	case s.Reason == segment.SettleAck && p.ofPeer && e.discarded > 0: // a bridge had stored it in the broker that was then restored
		e.fates, e.discarded = append(e.fates, Discarded), e.discarded-1
	case s.Reason == segment.SettleAck || s.Reason == segment.SettleNoAck || s.Cause() == segment.RemovedMoved:
		e.acks++
	case s.Reason == segment.SettleTransfer:
		if next := p.stored[s.Successor]; len(next) == 1 && next[0].account == e.account {
			e.arrivals-- // that copy justifies no ack
		} else if !e.mayBeDuplicate { // a delayed message is checked when it is due
			e.faultf("was passed on from %v without a new copy", nameOfQueue(q))
		}
	case s.Cause() == segment.RemovedUndo:
		p.removed = append(p.removed, removal{e, q, Undo, at})
	case s.Cause() == segment.RemovedDamaged || s.Cause() == segment.RemovedOther: // a length limit must not excuse these drops
		e.faultf("was dropped in %v with the cause %v", nameOfQueue(q), s.Cause())
	default:
		p.removed = append(p.removed, removal{e, q, causes[s.Reason], at})
	}
}

// justify finds a fault unless a user has asked for a removal. A purge or deletion that was undone needs no request, so a client that
// enters none demands a complete undo.
func (p *replay) justify(r removal) {
	name := nameOfQueue(r.queue)
	switch forbidden := p.forbidden[name]; {
	case (r.cause == Purge || r.cause == Deletion) && p.restored[place{name, r.lsn}] > r.at:
	case slices.Contains(forbidden, r.cause):
		r.faultf("was %s in %v, and neither parked nor dead-lettered", r.cause, name)
	case r.wasParked && len(forbidden) > 0 && (r.cause == Expiry || r.cause == Overflow):
		r.faultf("was parked in %v, and then %s", name, r.cause)
	case r.cause == Erasure && p.erased[r.name], r.cause == Expiry && r.hasTTL, p.policies.askFor(r.cause, r.queue, r.at), p.askedLocked(name, r.cause, r.name):
		r.fates = append(r.fates, r.cause)
	case r.cause == Deletion:
		r.deletedWith = append(r.deletedWith, name)
	default:
		r.faultf("was %s in %v, which no user asked for", r.cause, name)
	}
}

// transact follows a prepared transaction. A commit ends no message: it must store new copies.
func (p *replay) transact(r record) error {
	b, err := history.ReadBranchRecord(r.Record)
	if err != nil {
		return err
	}
	id := branch{r.VHost(), b.ID}
	if b.IsHeld() {
		message, _, _ := b.Message()
		if a := p.accounts[p.nameOf(message.Body)]; a != nil {
			p.held[id] = append(p.held[id], a)
		}
	} else if b.IsOutcome() {
		vhost, _ := p.topology.VHostName(id.vhost)
		for _, a := range p.held[id] {
			a.note(r.LSN(), b.Kind.String(), nil)
			if p.erased[a.name] { // a commit may have skipped it
				a.fates = append(a.fates, Erasure)
			} else if b.Kind == schema.BranchRolledBack && p.askedLocked(queueName{VHost: vhost}, Rollback, a.name) {
				a.fates = append(a.fates, Rollback)
			}
		}
		delete(p.held, id)
	}
	return nil
}

// deduplicate excuses the messages that a duplicate's note may stand for. The note has no body, so these are all that have its key,
// provided that another message had the key before.
func (p *replay) deduplicate(note *history.Duplicate, earlier []record) {
	keys := []string{note.MessageID}
	for _, value := range note.Headers {
		keys = append(keys, fmt.Sprint(value))
	}
	for _, a := range p.accounts {
		isKey := func(key string) bool { return key != "" && slices.Contains(keys, key) }
		isOriginal := func(r record) bool {
			if r.Kind() != segment.KindPublish {
				return false
			}
			message, _ := r.Publish() // apply has decoded it
			return len(message.Body) > 0 && p.nameOf(message.Body) != a.name && history.DuplicatesOf(r.Record)(note)
		}
		if !a.mayBeDuplicate && slices.ContainsFunc(a.keys, isKey) {
			a.mayBeDuplicate = slices.ContainsFunc(earlier, isOriginal)
		}
	}
}

// finish accounts for the copies that no record has removed, and judges the removals.
func (p *replay) finish() {
	for id, entries := range p.queued {
		q := p.topology.Queue(id)
		for _, e := range entries {
			switch {
			case !q.Exists():
				p.removed = append(p.removed, removal{e, q, Deletion, q.Deleted.LSN})
			case p.streamed[streamRead{nameOfQueue(q), e.name}]:
				e.fates = append(e.fates, Consumed)
			case q.Stream && p.erased[e.name]: // it keeps its offset, so no record removes it
				e.fates = append(e.fates, Erasure)
			default:
				e.faultf("is still in %v", nameOfQueue(q))
			}
		}
	}
	for _, r := range p.removed {
		p.justify(r)
	}
	for id, accounts := range p.held {
		vhost, _ := p.topology.VHostName(id.vhost)
		for _, a := range accounts {
			if p.askedLocked(queueName{VHost: vhost}, Deletion, a.name) {
				a.fates = append(a.fates, Deletion)
			}
		}
	}
}
