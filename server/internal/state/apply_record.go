package state

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Apply applies one record of any kind; those that are only history change nothing. queues are the destinations of a publish.
func (r *Replayer) Apply(record segment.Record, queues []segment.QueueID) error {
	if record.Kind() == segment.KindTopologySnapshot {
		return EachChange(record.Payload(), func(entry []byte) error {
			if r.hasTopology {
				return r.noteHorizon(entry)
			}
			return r.applyEntry(entry, record.LSN(), record.Time())
		})
	}
	r.endSnapshot()
	switch record.Kind() {
	case segment.KindTopology:
		if record.LSN() < r.snapshotLSN {
			return nil
		}
		if err := r.applyEntry(record.Payload(), record.LSN(), record.Time()); !schema.Superseded(err) {
			return err
		}
		return nil
	case segment.KindStart:
		return r.applyStart(record)
	case segment.KindErasure:
		return r.applyErasure(record)
	}
	if r.following {
		return r.applyBeside(record, queues)
	}
	return r.applyToQueues(record, queues)
}

// applyToQueues applies a record that changes the contents of queues. On a follower the state lock is held.
func (r *Replayer) applyToQueues(record segment.Record, queues []segment.QueueID) error {
	switch record.Kind() {
	case segment.KindPublish:
		return r.applyPublish(record, queues)
	case segment.KindErased:
		return r.applyErased(record, queues)
	case segment.KindSettle:
		return r.applySettle(record)
	case segment.KindRestore:
		return r.applyRestore(record)
	case segment.KindHorizon:
		horizon, err := record.Horizon()
		if q := r.queue(record.VHost(), horizon.Queue); err == nil && q != nil {
			q.Horizon().Replay(horizon.LSN, record.HorizonGaps())
		}
		return err
	}
	return nil
}

// queue returns nil if the virtual host or the queue does not exist.
func (r *Replayer) queue(vhost uint32, id segment.QueueID) *queue.Queue {
	if h := r.state.host(vhost); h != nil {
		r.changed = h.Queues.ByID[id]
		return r.changed
	}
	return nil
}

// applyEntry applies one topology operation, at the time of its record.
func (r *Replayer) applyEntry(payload []byte, lsn segment.LSN, at int64) error {
	r.Entries++
	t, op, err := r.decoder.decode(payload)
	if err != nil {
		return err
	}
	if op == schema.NoteUsed {
		return r.applyUsed(t)
	}
	if op == schema.KeepTransient {
		return r.state.applyKeeping(t, lsn)
	}
	if op == schema.NotePlan {
		return nil
	}
	if op == schema.KeepErased {
		return r.state.applyErasedLists(t)
	}
	if op == schema.FinishErasure {
		return r.state.applyFinish(t)
	}
	if op == schema.RaiseFloor {
		return r.state.applyFloor(t, lsn)
	}
	if schema.Operations[op].Scope == schema.Broker {
		c, err := access.Decode(t)
		if err == nil {
			r.state.ApplyHost(c) // cannot wait for Flush: the next record may need the virtual host
			r.pending = append(r.pending, c)
		}
		return err
	}
	c, err := DecodeChange(t)
	if err != nil {
		return err
	}
	return r.applyToHost(&c, lsn, at)
}

// applyToHost applies a change to the virtual host that it names.
func (r *Replayer) applyToHost(c *Change, lsn segment.LSN, at int64) error {
	if h := r.state.host(c.VHost); h != nil {
		return r.applyChange(h, c, lsn, at)
	}
	if c.Op == schema.NoteStream {
		return nil // written while the virtual host was being deleted
	}
	return fmt.Errorf("%s in virtual host %d, which does not exist", c.Op, c.VHost)
}

// statedHorizon is a queue's delivery horizon according to a topology snapshot.
type statedHorizon struct {
	host  *Host
	queue *queue.Queue
	at    segment.LSN
	gaps  segment.Gaps
}

// noteHorizon collects the horizon from a snapshot entry that declares a queue.
func (r *Replayer) noteHorizon(entry []byte) error {
	t, op, err := DecodeRecord(entry)
	if err == nil && op == schema.NoteUsed && r.state.cfg.Follows {
		return r.followUsed(t)
	}
	if err != nil || op != schema.DeclareQueue {
		return err
	}
	c, err := DecodeChange(t)
	if q := r.queue(c.VHost, c.Queue.ID); err == nil && q != nil && c.horizon != 0 {
		r.horizons = append(r.horizons, statedHorizon{r.state.host(c.VHost), q, c.horizon, c.gaps})
	}
	return err
}

// endSnapshot is called for each record that is not part of a topology snapshot.
func (r *Replayer) endSnapshot() {
	for _, h := range r.horizons {
		h.host.LockQueues()
		h.queue.Horizon().Replay(h.at, h.gaps)
		h.host.UnlockQuiet()
	}
	clear(r.horizons)
	r.horizons, r.hasTopology = r.horizons[:0], true
}

func (r *Replayer) applyPublish(record segment.Record, queues []segment.QueueID) error {
	p, err := record.Publish()
	if err != nil {
		return err
	}
	stored := message.Message{Time: record.Time(), Due: p.Due()}
	var byID map[segment.QueueID]*queue.Queue
	if h := r.state.host(record.VHost()); h != nil {
		if stored.Header, err = amqp.ParseHeader(p.Header); err != nil {
			return err
		}
		byID, stored.Expiration = h.Queues.ByID, message.ExpirationOf(&stored.Header)
	}
	m := QueueMessage(&stored, len(p.Body), record.Flags()&segment.FlagTransient != 0)
	m.LSN, m.Overhead = record.LSN(), Overhead(&p)
	if r.state.Used.rewound != 0 {
		link, err := p.Link()
		if err != nil {
			return err
		}
		if m.Redelivered = r.state.repeatsLost(&link); m.Redelivered {
			r.state.repeats.add(m.LSN)
		}
	}
	r.state.Arrivals.noteReplayed(record, queues)
	offsets := p.StreamOffsets()
	for _, id := range queues {
		if q := byID[id]; q != nil && q.Stream && p.Bundle() != nil {
			return r.applyBundle(q, m, record)
		} else if q != nil && q.Stream {
			offset, stated := offsets.Seek(id)
			if err := q.AsStream().ReplayMessage(m, 0, offset, stated); err != nil {
				return err
			}
		} else if q != nil {
			if q.Rules().Holds == queue.ForLater {
				m.Delay = message.DelayOf(&stored.Header)
			}
			r.push(q, m, record)
		} else if !id.IsFormer() {
			r.noteMissing(id, record)
		}
	}
	return nil
}

// push adds a replayed message to a queue that is not a stream.
func (r *Replayer) push(q *queue.Queue, m queue.Message, record segment.Record) {
	if takes, header := r.takes(q, m.LSN, m.Transient), q.KeyHeader(); takes && header != "" {
		q.PushKeyed(m, KeyOf(record, header))
	} else if takes {
		q.Push(m)
	} else if q.Durable {
		// The entry leaves a gap, as on the leader after a start. Otherwise the entries around it would be neighbours, and the
		// record of their purge or rejection would include it.
		q.Push(m)
		q.Settled(m.LSN, m.LSN)
	}
}

// noteMissing notes a message whose queue does not exist.
func (r *Replayer) noteMissing(id segment.QueueID, record segment.Record) {
	deleted := r.wasDeleted(id)
	if !deleted {
		r.WithoutQueue++
	}
	if record.LSN() > r.snapshotLSN && r.state.host(record.VHost()) != nil {
		r.state.pinStranded(record, id)
	}
	// The queue of a message before the snapshot may have been deleted later.
	if h := r.state.host(record.VHost()); h != nil && (deleted || r.following) && record.LSN() > r.snapshotLSN {
		h.missed.addReplayed(id, record)
	}
}

// wasDeleted reports whether the records so far show that a missing queue was deleted.
func (r *Replayer) wasDeleted(id segment.QueueID) bool {
	_, deleted := r.deleted[id]
	return deleted || r.snapshotIntact && segment.LSN(id) < r.snapshotLSN
}

// applySettle removes entries from their queue, or marks those that stay in it.
func (r *Replayer) applySettle(record segment.Record) error {
	settled, err := record.Settle()
	q := r.queue(record.VHost(), settled.Queue)
	if err == nil && record.LSN() > r.snapshotLSN && r.state.host(record.VHost()) != nil { // the snapshot has the holds of older records
		r.state.pinListed(record)
		r.state.holdSettled(q, &settled, record.LSN())
	}
	if err != nil || q == nil {
		return err
	}
	apply := func() {
		for span := range settled.Ranges() {
			if settled.Reason.Removes() {
				q.Settled(span.From, span.To)
			} else {
				q.Marked(span.From, span.To, queue.Settlement{Reason: settled.Reason, Mark: settled.Mark, Wait: settled.Wait})
			}
		}
	}
	if settled.Reason == segment.SettlePurge {
		q.Stats().ReplayPurge(apply)
	} else {
		apply()
	}
	return nil
}

// applyRestore puts the listed messages back into their queue. It skips those that the log no longer has: they have left the queue
// since, and the record that says so may be gone too. That cannot be so for a follower, which is at the end of the log: it has diverged.
func (r *Replayer) applyRestore(record segment.Record) error {
	restore, err := record.Restore()
	if err == nil && record.LSN() > r.snapshotLSN && r.state.host(record.VHost()) != nil {
		r.state.pinListed(record)
	}
	q := r.queue(record.VHost(), restore.Queue)
	if err != nil || q == nil {
		return err
	}
	if q.Stream {
		return r.restoreStream(q, &restore.Messages)
	}
	var kept segment.RestoreList
	for m := range restore.Messages.All {
		switch {
		case !r.takes(q, m.LSN, m.Transient):
		case r.state.cfg.InLog(segment.Range{From: m.LSN, To: m.LSN}):
			kept.Add(m)
		case r.following:
			return errNotInLog(q, m.LSN)
		}
	}
	q.Restore(&kept)
	return nil
}

func errNotInLog(q *queue.Queue, lsn segment.LSN) error {
	return fmt.Errorf("cannot restore a message to queue %q: record %d is no longer in this log", q.Name, lsn)
}
