package logscan

import (
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
)

// privateFlags mark the messages that have headers which consumers do not get.
const privateFlags = segment.FlagBlindCopies | segment.FlagNative

// restriction limits a reader to the records of some queues. Next still stops at all records, because they change the topology and the
// contents of queues, but filters match none of the hidden ones.
type restriction struct {
	queues map[segment.QueueID]bool // nil is no restriction

	// Of the current record:
	hidden  bool
	newest  segment.QueueID // of all its queues
	cleaned segment.Record  // replaces a message that has headers which consumers do not get
	batch   segment.Batch   // holds cleaned
}

// Restricted reports whether the user may read only some queues.
func (r *Reader) Restricted() bool { return r.only.queues != nil }

// MayRead reports whether the user may see a queue's name and messages.
func (r *Reader) MayRead(id segment.QueueID) bool {
	return !r.Restricted() || r.only.queues[id.Plain()]
}

// Hidden reports whether the user must not see the current record.
func (r *Reader) Hidden() bool { return r.only.hidden }

// ToQueueAfter reports whether the reader is restricted, and the current record is a message for a queue that was declared after a record.
func (r *Reader) ToQueueAfter(lsn segment.LSN) bool { return segment.LSN(r.only.newest) > lsn }

// restrict applies the restriction to the current record.
func (r *Reader) restrict(record segment.Record) {
	only := &r.only
	only.hidden, only.newest, only.cleaned = true, 0, nil
	switch record.Kind() {
	case segment.KindPublish:
		for _, id := range r.Queues {
			only.newest = max(only.newest, id.Plain())
		}
		tooOld := func(id segment.QueueID) bool { return r.tooOld(record, id) }
		r.Queues = slices.DeleteFunc(r.Queues, func(id segment.QueueID) bool { return !r.MayRead(id) || tooOld(id) })
		r.Restored = slices.DeleteFunc(r.Restored, func(q *Restored) bool { return tooOld(q.ID) })
		only.hidden = len(r.Queues)+len(r.Restored) == 0 || only.clean(record, r.Queues) != nil
	case segment.KindSettle:
		s, err := record.Settle()
		only.hidden = err != nil || !r.MayRead(s.Queue)
	case segment.KindRestore:
		restore, err := record.Restore()
		only.hidden = err != nil || !r.MayRead(restore.Queue)
	case segment.KindHorizon:
		h, err := record.Horizon()
		only.hidden = err != nil || !r.MayRead(h.Queue)
	}
}

// tooOld reports whether a message is older than the user's permission to read a queue.
func (r *Reader) tooOld(record segment.Record, id segment.QueueID) bool {
	return record.Time() < r.job.Scope.Queues[uint64(id.Plain())]
}

// fresh returns the same restriction for another reader.
func (x *restriction) fresh() restriction {
	other := *x
	other.batch = segment.Batch{}
	return other
}

// clean removes the parts of a message that no consumer can get, so that neither the output nor a filter reveals them.
func (x *restriction) clean(r segment.Record, queues []segment.QueueID) error {
	private := r.Flags() & privateFlags
	p, err := r.Publish()
	if err != nil || private == 0 {
		return err
	}
	link, _ := p.Link() // a malformed one is left out
	x.batch.Reset()
	x.batch.BeginPublish(&segment.PublishHead{
		Time: r.Time(), Flags: r.Flags() &^ segment.FlagBlindCopies, VHost: r.VHost(), Queues: queues, Keys: p.Keys,
		Header: message.ForReader(p.Header, private), BodySize: len(p.Body), Link: link, Due: p.Due(),
	})
	x.batch.AppendBody(p.Body)
	x.batch.EndPublish()
	if x.batch.Err() != nil {
		return x.batch.Err()
	}
	x.cleaned, err = segment.RecordAt(x.batch.Seal(r.LSN(), 0, r.Time(), 0), segment.BatchHeaderSize)
	return err
}

// checkReadableNames is CheckNamesFromEnd for a restricted reader. A forbidden name gets the same error as one that does not exist.
func (r *Reader) checkReadableNames(s *logquery.Selection) error {
	k := NewNames()
	for q := range r.Topology.Queues() {
		if r.MayRead(q.ID) {
			k.queues.add(q.Name, q.Host)
			k.hosts[q.Host] = true
		}
	}
	if err := k.Check(&logquery.Selection{VHosts: s.VHosts, Queues: s.Queues}); err != nil {
		return fmt.Errorf("among the queues that you may read, there is %w", err)
	}
	return nil
}

func restrictionOf(scope logquery.Scope) restriction {
	if scope.All {
		return restriction{}
	}
	queues := make(map[segment.QueueID]bool)
	for id := range scope.Queues {
		queues[segment.QueueID(id)] = true
	}
	return restriction{queues: queues}
}
