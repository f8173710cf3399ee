package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A follower's state is changed by one Replayer for as long as the follower runs, with checkpoints and compaction beside it. The follower
// holds the lock behind Config.Pause while it applies a batch. That lock stands for both the append lock and the topology locks: nothing
// is routed or declared on a follower, so all readers of the topology take views.

// Follows reports whether the state is a follower's.
func (s *State) Follows() bool { return s.cfg.Follows }

// Follow returns the Replayer for the records that arrive after a follower's recovery. Unlike one for a recovery, it takes the state lock,
// notes changes for checkpoints, keeps nothing about deleted queues, and fails where a recovery would skip a record.
func (s *State) Follow(last segment.LSN) *Replayer {
	for _, h := range s.Hosts() {
		h.Count()
	}
	s.replay = &Replayer{state: s, following: true, hasTopology: last > 0, stale: make(map[*Host]int64)}
	return s.replay
}

// recovery returns the Replayer that is recovering the state, or nil. Only then can the index have queues that the state lacks.
func (s *State) recovery() *Replayer {
	if r := s.replay; r != nil && !r.following {
		return r
	}
	return nil
}

// ApplyBatch applies the cursor's remaining records, which are whole batches. The caller holds the lock behind Config.Pause, and calls
// [Replayer.ApplyPolicies] once it has released it. After an error the state is between two batches, and must not be stored.
// before is called with the time of each record.
func (r *Replayer) ApplyBatch(cursor Cursor, before func(time int64)) error {
	each := func(record segment.Record) (bool, error) {
		before(record.Time())
		return true, nil
	}
	if _, err := r.run(cursor, "record", Filter{Record: each}); err != nil {
		return err
	}
	if cursor.Skipped() > 0 || r.Unresolved > 0 {
		return fmt.Errorf("a record up to %d cannot be read: %w", cursor.LSN(), segment.ErrCorrupt)
	}
	return r.Flush()
}

// ApplyPolicies gives exchanges and queues the rules of the policies that the last batch has changed, as a leader does after its append.
func (r *Replayer) ApplyPolicies() {
	for h, at := range r.stale {
		h.ApplyRules(at, func() {})
	}
	clear(r.stale)
}

// applyChange applies a change to a host's topology. A recovery notes nothing, because its first checkpoint stores the whole topology.
func (r *Replayer) applyChange(h *Host, c *Change, lsn segment.LSN, at int64) error {
	if !r.following || c.Op == schema.NoteStream { // checkpoints store a stream's state with its queue
		return h.apply(c, lsn, at)
	}
	if c.Op == schema.PutPolicy || c.Op == schema.DeletePolicy {
		r.stale[h] = at
	}
	defer h.Count()
	return h.applyLogged(c, lsn, at)
}

// followUsed takes from a snapshot the ids that the leader's start has reserved, which no other record tells.
func (r *Replayer) followUsed(t amqp.Table) error {
	before := r.state.Used
	err := r.applyUsed(t)
	if r.state.Used != before {
		r.state.changes = changes{incomplete: true}
	}
	return err
}

// applyBeside applies a record that changes the contents of queues, while other goroutines read them.
func (r *Replayer) applyBeside(record segment.Record, queues []segment.QueueID) error {
	h := r.state.host(record.VHost())
	if h == nil {
		return r.applyToQueues(record, queues)
	}
	h.LockQueues()
	defer h.UnlockAndDispatch()
	r.changed = nil
	err := r.applyToQueues(record, queues)
	if q := r.changed; err == nil && q != nil && q.Err() != nil { // the record has had no effect on what the index could not read
		return fmt.Errorf("queue %q: %w", q.Name, q.Err())
	}
	return err
}

// takes reports whether a replay puts a message into a queue. A follower takes only those that outlast a restart: it would never deliver
// the others, and the log may not say when they leave. See [History.SettledFrom].
func (r *Replayer) takes(q *queue.Queue, lsn segment.LSN, transient bool) bool {
	return !r.state.cfg.Follows || q.Keeps(lsn, transient)
}

// applyStart does to the entries before a start record what the leader's recovery did.
func (r *Replayer) applyStart(record segment.Record) (err error) {
	lsn := record.LSN()
	if lsn > r.snapshotLSN {
		field, _, _ := amqp.RawTable(record.Payload()).Lookup(schema.SettledFrom) // a malformed record promises nothing
		from, _ := field.Int()
		r.state.SetSettledFrom(segment.LSN(from))
	}
	for _, h := range r.state.Hosts() {
		h.LockQueues()
		h.Queues.Agenda.NoteStart()
		for q := range h.queuesByAge() {
			if lsn < r.snapshotLSN { // the horizons are those of a later time
				q.DropTransient()
			} else {
				q.Restarted(lsn)
			}
			if err == nil && q.Err() != nil {
				err = fmt.Errorf("queue %q: %w", q.Name, q.Err())
			}
		}
		h.UnlockAndDispatch()
	}
	return err
}

// Recovered ends a recovery. A leader's queues get ready to serve. A follower's leader has not restarted, so its horizons still hold.
// The follower only drops what its index should not have, which is there if the folder began as a leader's backup.
func (s *State) Recovered() error {
	for _, h := range s.Hosts() {
		h.Queues.Agenda.Rewound = s.Used.rewound
		for q := range h.queuesByAge() {
			var err error
			if s.cfg.Follows {
				q.DropTransient()
				err = q.Err()
			} else {
				err = q.Recovered()
			}
			if err != nil {
				return fmt.Errorf("queue %q: %w", q.Name, err)
			}
		}
	}
	return nil
}

// queuesByAge yields a host's queues in the order of their ids. That is roughly their order in memory, so a visit to very many takes far
// less time than in the map's order.
func (h *Host) queuesByAge() iter.Seq[*queue.Queue] {
	type entry struct {
		id    segment.QueueID // sorting by the queue's own field would touch each queue
		queue *queue.Queue
	}
	all := make([]entry, 0, len(h.Queues.ByID))
	for id, q := range h.Queues.ByID {
		all = append(all, entry{id, q})
	}
	slices.SortFunc(all, func(a, b entry) int { return cmp.Compare(a.id, b.id) })
	return func(yield func(*queue.Queue) bool) {
		for _, e := range all {
			if !yield(e.queue) {
				return
			}
		}
	}
}
