package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// One record decides an erasure, and the log hides its messages from then on. The rest follows from it, and is repeated until the log says
// that it is finished: a leader removes the messages from their queues, with ordinary settles, and each member rewrites its own files.

// Erasure is a decision to erase messages.
type Erasure struct {
	Listed []segment.Erased // ascending
	By     access.Author
	// Counts has the number of messages in each virtual host, for the audit trail.
	Counts map[*Host]int
}

// WatchErasures has changed called when an erasure is applied, with its messages, and when one is finished, without any. It must not block.
func (s *State) WatchErasures(changed func([]segment.Erased)) { s.history.onErasure = changed }

// CommitErasure logs an erasure, applies it, and returns its record. Only a leader calls it.
func (s *State) CommitErasure(log Log, e *Erasure) (record segment.LSN, err error) {
	batch, now := segment.Batch{Vital: true}, s.cfg.Now() // a full disk must not keep a secret readable
	batch.AppendErasure(now, e.Listed)
	for _, h := range s.Hosts() {
		if n, counted := e.Counts[h]; counted {
			note := Change{Op: schema.NoteRemoval, VHost: h.ID, By: e.By, Note: &RemovalNote{How: schema.Erased, Count: n}}
			batch.Append(segment.KindTopology, 0, h.ID, now, note.AppendTo(nil))
		}
	}
	hostsExist := func() error { // a replay refuses a note after its host's deletion
		for h := range e.Counts {
			if h.Topology.Deleted {
				return fmt.Errorf("virtual host %q has been deleted meanwhile", h.Name)
			}
		}
		return nil
	}
	if err := log.AppendIf(&batch, hostsExist, func(first segment.LSN) { record = first; s.addErasure(first) }); err != nil {
		return 0, fmt.Errorf("erasure: %w", err)
	}
	s.history.onErasure(e.Listed) // without the append lock, because it takes time for each message that the log hides already
	return record, nil
}

func (s *State) addErasure(record segment.LSN) {
	s.changeHistory(func(h *History) {
		if i, found := slices.BinarySearch(h.Erasures, record); !found {
			h.Erasures = slices.Insert(slices.Clone(h.Erasures), i, record)
		}
	})
}

func (r *Replayer) applyErasure(record segment.Record) error {
	listed, err := record.Erasure()
	if err == nil && record.LSN() > r.snapshotLSN { // the snapshot lists the older ones that are unfinished
		r.state.addErasure(record.LSN())
		if changed := r.state.history.onErasure; changed != nil {
			changed(listed)
		}
	}
	return err
}

// FinishErasure logs that no member has the messages of an erasure any more, and applies that. Only a leader calls it.
func (s *State) FinishErasure(log Log, record segment.LSN) error {
	batch := segment.Batch{Vital: true}
	batch.Append(segment.KindTopology, 0, 0, s.cfg.Now(), amqp.AppendInt64Field(amqp.AppendTextField(nil, "op", schema.FinishErasure), "record", int64(record)))
	if err := log.AppendIf(&batch, nil, func(segment.LSN) { s.finishErasure(record) }); err != nil {
		return fmt.Errorf("%s: %w", schema.FinishErasure, err)
	}
	return nil
}

// AppendNoOp logs a record that changes nothing, for a member that waits for the log to grow. The record is the end of erasure 0, which
// never exists. Only a leader calls it.
func (s *State) AppendNoOp(log Log) error { return s.FinishErasure(log, 0) }

func (s *State) applyFinish(t amqp.Table) error {
	f := schema.Fields{Table: t}
	if record := f.Int("record"); f.Err == nil {
		s.finishErasure(segment.LSN(record))
	}
	return f.Err
}

func (s *State) finishErasure(record segment.LSN) {
	s.changeHistory(func(h *History) {
		h.Erasures = slices.DeleteFunc(slices.Clone(h.Erasures), func(other segment.LSN) bool { return other == record })
	})
	if changed := s.history.onErasure; changed != nil {
		changed(nil)
	}
}

// applyErased replays what is left of a publish. A stream gets its entry, so that offsets and sizes stay as on the other members. So do
// other queues: the file may have been rewritten while the message was in flight, and a leader settles only the entries that it has.
func (r *Replayer) applyErased(record segment.Record, queues []segment.QueueID) error {
	size, rest, err := record.ErasedSizes()
	if err != nil {
		return err
	}
	p, _ := record.Routed() // ErasedSizes has checked it
	m := queue.Message{LSN: record.LSN(), Size: uint32(size), Overhead: overhead(0, rest), Time: record.Time(), Expiration: -1}
	m.Transient = record.Flags()&segment.FlagTransient != 0
	r.state.Arrivals.noteReplayed(record, queues)
	offsets := p.StreamOffsets()
	for _, id := range queues {
		if q := r.queue(record.VHost(), id); q != nil && q.Stream {
			offset, stated := offsets.Seek(id)
			if err := q.AsStream().ReplayMessage(m, 0, offset, stated); err != nil {
				return err
			}
		} else if q != nil {
			r.push(q, m, record)
		}
	}
	return nil
}

// erasedAtOnce is how many entries leave their queue before the state lock is released.
const erasedAtOnce = 1024

// RemoveErased removes erased messages from the host's queues, and returns how many are still in flight. Only a leader calls it.
func (h *Host) RemoveErased(listed []segment.Erased) (inFlight int, err error) {
	var records []segment.LSN
	for _, e := range listed {
		if e.Keep == 0 && len(e.Offsets) == 0 { // the others stay, without the message
			records = append(records, e.LSN)
		}
	}
	h.ClientKeys.dropRecords(records)
	for q := range h.QueuesInTurn {
		if q.Stream {
			continue
		}
		for some := range slices.Chunk(queuedAmong(q, records), erasedAtOnce) {
			for _, lsn := range some {
				if !q.Erase(lsn) {
					inFlight++
				}
			}
			h.UnlockAndDispatch()
			h.LockQueues()
		}
		err = cmp.Or(err, q.Err())
	}
	return inFlight, err
}

// QueuedAmong returns those of some messages that still wait in the host's queues, by the name of the queue.
func (h *Host) QueuedAmong(listed []segment.Erased) map[string][]segment.LSN {
	records, found := make([]segment.LSN, len(listed)), make(map[string][]segment.LSN)
	for i := range listed {
		records[i] = listed[i].LSN
	}
	for q := range h.QueuesInTurn {
		if q.Stream {
			continue
		}
		name := q.Name // of the exchange, for a queue that holds delayed or recent messages
		switch q.Rules().Holds {
		case queue.ForClientState:
			name = "(retained)"
		case queue.ForKeys, queue.ForBranches:
			continue
		}
		if queued := queuedAmong(q, records); len(queued) > 0 {
			found[name] = append(found[name], queued...)
		}
	}
	return found
}

// queuedAmong returns those of some ascending records that a queue has. It reads only the chunks of the index that may have one.
func queuedAmong(q *queue.Queue, records []segment.LSN) (found []segment.LSN) {
	var chunk []segment.LSN
	for level := range q.Levels() {
		for rest := records; len(rest) > 0; {
			if chunk, _ = level.LiveIn(chunk[:0], rest[0], rest[len(rest)-1]); len(chunk) == 0 { // the queue keeps the error
				break
			}
			for _, lsn := range chunk {
				i, listed := slices.BinarySearch(rest, lsn)
				if rest = rest[i:]; listed {
					found, rest = append(found, lsn), rest[1:]
				}
			}
		}
	}
	return found
}
