package past

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ledger is what a part of the log says about identity: which records are copies of others, which queues continue deleted ones, and
// what restores have brought. It is read before the messages, because a later record can show that a queue has had an earlier one.
type ledger struct {
	history History
	// Restores up to this record are ignored, except for their due times.
	restoresAfter segment.LSN

	links        copies.Links
	restored     map[segment.QueueID]*roaring64.Bitmap
	rescued      roaring64.Bitmap
	sought       map[segment.LSN]*roaring64.Bitmap // what each seek has added to restored, by the seek's record
	deleted      map[segment.QueueID]segment.LSN
	deletedNames map[segment.QueueID]string
	continues    map[segment.QueueID][]segment.QueueID // the queues whose deletion was undone into a queue
	ackedLate    map[segment.QueueID]*roaring64.Bitmap // what transactions have acknowledged after the deletion of its queue
	delays       map[segment.QueueID]*deletedDelay     // nil except in a rescue
	subscribed   *subscriptions                        // nil except in a rescue that names neither exchange nor key
	forwarded    map[string]*roaring64.Bitmap          // by exchange; empty except in a rescue
	undos        []*loggedUndo                         // nil unless restoresAfter is set
	dues         restoredDues                          // nil except in an undo or a seek

	from      segment.LSN             // the first record read
	exchanges map[string]incarnations // those declared in the records read
	undone    []string                // exchanges that the current batch brings back
	// bound has the record that last made a binding between exchanges, or 0. Only the bindings entered here are noted.
	bound map[string]segment.LSN
}

type link struct{ copy, original segment.LSN }

func (h History) newLedger() *ledger {
	return &ledger{
		history: h, restored: map[segment.QueueID]*roaring64.Bitmap{}, deleted: map[segment.QueueID]segment.LSN{},
		continues: map[segment.QueueID][]segment.QueueID{}, exchanges: map[string]incarnations{}, deletedNames: map[segment.QueueID]string{},
		sought: map[segment.LSN]*roaring64.Bitmap{}, ackedLate: map[segment.QueueID]*roaring64.Bitmap{}, forwarded: map[string]*roaring64.Bitmap{},
	}
}

// read adds a range of records, which follows those read before.
func (l *ledger) read(from, to segment.LSN) error {
	l.from = cmp.Or(l.from, from)
	texts := []string{schema.RestoreQueue, schema.DeleteQueue, schema.PurgeQueue, schema.DeclareExchange, router.ToExchange.String()}
	if l.subscribed != nil {
		texts = append(texts, schema.MQTTQueuePrefix, schema.MQTTSharedPrefix)
	}
	var batch state.Restore // the last one, with its record in At
	return l.history.walk(from, to, func(r segment.Record, _ []segment.QueueID) error {
		switch r.Kind() {
		case segment.KindPublish:
			p, err := r.Publish()
			if err != nil {
				return err
			}
			link, err := p.Link()
			return cmp.Or(err, l.link(r.LSN(), copies.Original(link)), l.noteForwarded(r))
		case segment.KindSettle:
			s, err := r.Settle()
			if err == nil && s.Reason == segment.SettleSeek && batch.Cause == state.Undo {
				l.takeBack(&s, batch.Undoes.From)
			}
			if err == nil && s.Reason == segment.SettleAck && l.deleted[s.Queue] != 0 {
				return l.ackLate(&s)
			}
			if err == nil && s.Successor != 0 { // older versions wrote no other link
				for span := range s.Ranges() {
					if err := l.link(s.Successor, span.From); err != nil {
						return err
					}
				}
			}
		case segment.KindTopology:
			size := 0
			err := l.history.changes(r, func(c *state.Change) {
				if size = l.note(c, r.LSN()); c.Op == schema.RestoreQueue {
					batch = *c.Restore
					batch.At = r.LSN()
				}
			}, texts...)
			return cmp.Or(err, l.history.Meter.add(size))
		case segment.KindRestore:
			return l.restore(r, &batch)
		}
		return nil
	})
}

// ackLate notes an acknowledgement in a queue that has been deleted.
func (l *ledger) ackLate(s *segment.Settle) error {
	if l.ackedLate[s.Queue] == nil {
		l.ackedLate[s.Queue] = roaring64.New()
	}
	size := 0
	for span := range s.Ranges() {
		l.ackedLate[s.Queue].AddRange(uint64(span.From), uint64(span.To)+1)
		size += linkBytes
	}
	return l.history.Meter.add(size)
}

// link notes a copy, unless it is known.
func (l *ledger) link(copied, original segment.LSN) error {
	if !l.links.Add(copied, original) {
		return nil
	}
	return l.history.Meter.add(linkBytes)
}

// note records a change, and returns about how many bytes that took.
func (l *ledger) note(c *state.Change, at segment.LSN) (bytes int) {
	l.subscribed.note(c, at)
	switch c.Op {
	case schema.DeclareExchange:
		name := c.Exchange.Name
		l.exchanges[name] = append(l.exchanges[name], incarnation{declared: at, original: at, declarer: c.Declarer})
		if c.Undone {
			l.undone = append(l.undone, name)
		}
		return objectBytes + len(name) + len(c.Declarer.Name)
	case schema.Bind:
		if c.Binding.DestinationKind != router.ToExchange {
			return 0
		}
		key := bindingKey(&c.Binding)
		if _, wanted := l.bound[key]; wanted {
			l.bound[key] = at
		}
	case schema.DeleteQueue:
		l.deleted[c.Queue.ID], l.deletedNames[c.Queue.ID] = at, c.Queue.Name
		return 2*deletionBytes + len(c.Queue.Name)
	case schema.PurgeQueue:
		l.noteDeletedDelay(c, at)
	case schema.RestoreQueue:
		if c.Restore.Cause == state.Undo {
			l.noteUndo(c.Queue.ID, c.Restore.Undoes.To)
			if l.restoresAfter != 0 && at > l.restoresAfter {
				l.undos = append(l.undos, &loggedUndo{undoes: c.Restore.Undoes, queue: c.Queue.ID})
			}
		}
	}
	return 0
}

// noteUndo links a queue, and the exchanges that came back with it, to those that existed at the undone record.
func (l *ledger) noteUndo(into segment.QueueID, undone segment.LSN) {
	for id, deletion := range l.deleted { // older versions named only the deletion's record
		if deletion == undone {
			l.continues[into] = append(l.continues[into], id)
		}
	}
	for _, name := range l.undone {
		if all := l.exchanges[name]; undone >= l.from { // otherwise the records read have no message of the deleted exchange
			all[len(all)-1].original = all.at(undone).original
		}
	}
	l.undone = nil
}

// bindingKey tells a binding from all others to the same kind of destination.
func bindingKey(b *router.Binding) string {
	return fmt.Sprintf("%q %q %q %v", b.Source, b.Destination, b.Key, amqp.Table(b.Arguments).Normal())
}

func (l *ledger) restore(r segment.Record, batch *state.Restore) error {
	restore, err := r.Restore()
	if err != nil {
		return err
	}
	for m := range restore.Messages.All {
		l.dues.note(restore.Queue, &m)
	}
	if r.LSN() <= l.restoresAfter {
		return nil
	}
	if l.restored[restore.Queue] == nil {
		l.restored[restore.Queue] = roaring64.New()
	}
	restored, size := l.restored[restore.Queue], 2*objectBytes
	if batch.Cause == state.Seek && l.sought[batch.At] == nil {
		l.sought[batch.At] = roaring64.New()
	}
	for m := range restore.Messages.All {
		size += 2 // in a bitmap
		switch added := restored.CheckedAdd(uint64(m.LSN)); {
		case batch.Cause == state.Undo && l.undos != nil:
			l.undos[len(l.undos)-1].messages.Add(uint64(m.LSN))
		case batch.Cause == state.Rescue:
			l.rescued.Add(uint64(m.LSN))
		case batch.Cause == state.Seek && added:
			size += 2
			l.sought[batch.At].Add(uint64(m.LSN))
		}
	}
	return l.history.Meter.add(size)
}

// takeBack forgets that a seek has restored the messages that its undo removes. The undo of an earlier loss then restores them.
func (l *ledger) takeBack(removed *segment.Settle, seek segment.LSN) {
	sought, restored := l.sought[seek], l.restored[removed.Queue]
	if sought == nil || restored == nil {
		return
	}
	var gone roaring64.Bitmap
	for span := range removed.Ranges() {
		gone.AddRange(uint64(span.From), uint64(span.To)+1)
	}
	gone.And(sought)
	restored.AndNot(&gone)
}

// lineage returns the ids of a queue and of all deleted queues that it continues, in ascending order.
func (l *ledger) lineage(id segment.QueueID, predecessors []segment.QueueID) []segment.QueueID {
	ids := append(slices.Clone(predecessors), id)
	for i := 0; i < len(ids); i++ {
		for _, earlier := range l.continues[ids[i]] {
			if !slices.Contains(ids, earlier) {
				ids = append(ids, earlier)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// waits reports whether a message can be rescued.
func (l *ledger) waits(p *published) bool {
	return p.unroutable && !l.rescued.Contains(uint64(p.LSN))
}

// orphaned reports whether a message went to an exchange that has since been replaced by another of the same name.
func (l *ledger) orphaned(p *published) bool {
	all := l.exchanges[string(p.message.RoutedFrom())]
	return all.at(p.LSN).original != all.last().original
}
