package past

import (
	"cmp"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ledger is what a part of the log says about identity: which records are copies of others, which queues continue deleted ones, and
// what restores have brought. It is read before the messages, because a later record can show that a queue has had an earlier one.
type ledger struct {
	history History
	// Restores up to this record are ignored.
	restoresAfter segment.LSN

	links     []link // ascending by copy
	restored  map[segment.QueueID]*roaring64.Bitmap
	rescued   roaring64.Bitmap
	deleted   map[segment.QueueID]segment.LSN
	continues map[segment.QueueID][]segment.QueueID // the queues whose deletion was undone into a queue
	declared  map[string]segment.LSN                // the newest exchange of each name
}

type link struct{ copy, original segment.LSN }

func (h History) newLedger() *ledger {
	return &ledger{
		history: h, restored: map[segment.QueueID]*roaring64.Bitmap{}, deleted: map[segment.QueueID]segment.LSN{},
		continues: map[segment.QueueID][]segment.QueueID{}, declared: map[string]segment.LSN{},
	}
}

// read adds a range of records, which follows those read before.
func (l *ledger) read(from, to segment.LSN) error {
	var cause state.Cause // of the batch
	return l.history.walk(from, to, func(r segment.Record, _ []segment.QueueID) error {
		switch r.Kind() {
		case segment.KindPublish:
			p, err := r.Publish()
			if err != nil {
				return err
			}
			link, err := p.Link()
			l.link(r.LSN(), link.Original)
			return err
		case segment.KindSettle: // older versions wrote no other link
			if s, err := r.Settle(); err == nil && s.Successor != 0 {
				for span := range s.Ranges() {
					l.link(s.Successor, span.From)
				}
			}
		case segment.KindTopology:
			return l.history.changes(r, func(c *state.Change) {
				if l.note(c, r.LSN()); c.Op == schema.RestoreQueue {
					cause = c.Restore.Cause
				}
			}, schema.RestoreQueue, schema.DeleteQueue, schema.DeclareExchange)
		case segment.KindRestore:
			return l.restore(r, cause)
		}
		return nil
	})
}

// link notes a copy, unless it is known. An original precedes its copy, so every chain of links ends.
func (l *ledger) link(copied, original segment.LSN) {
	if original != 0 && original < copied && (len(l.links) == 0 || l.links[len(l.links)-1].copy < copied) {
		l.links = append(l.links, link{copied, original})
	}
}

func (l *ledger) note(c *state.Change, at segment.LSN) {
	switch c.Op {
	case schema.DeclareExchange:
		if !c.Undone {
			l.declared[c.Exchange.Name] = at
		}
	case schema.DeleteQueue:
		l.deleted[c.Queue.ID] = at
	case schema.RestoreQueue:
		if c.Restore.Cause != state.Undo {
			return
		}
		for id, deletion := range l.deleted { // older versions named only the deletion's record
			if deletion == c.Restore.Undoes.To {
				l.continues[c.Queue.ID] = append(l.continues[c.Queue.ID], id)
			}
		}
	}
}

func (l *ledger) restore(r segment.Record, cause state.Cause) error {
	restore, err := r.Restore()
	if err != nil || r.LSN() <= l.restoresAfter {
		return err
	}
	if l.restored[restore.Queue] == nil {
		l.restored[restore.Queue] = roaring64.New()
	}
	restored := l.restored[restore.Queue]
	for m := range restore.Messages.All {
		if restored.Add(uint64(m.LSN)); cause == state.Rescue {
			l.rescued.Add(uint64(m.LSN))
		}
	}
	return nil
}

// original returns the record that a record is a copy of, or 0.
func (l *ledger) original(of segment.LSN) segment.LSN {
	i, found := slices.BinarySearchFunc(l.links, of, func(l link, of segment.LSN) int { return cmp.Compare(l.copy, of) })
	if !found {
		return 0
	}
	return l.links[i].original
}

// reachesBefore reports whether a copy has its original before a record.
func (l *ledger) reachesBefore(lsn segment.LSN) bool {
	return slices.ContainsFunc(l.links, func(l link) bool { return l.original < lsn })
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
	return p.LSN < l.declared[string(p.message.RoutedFrom())]
}
