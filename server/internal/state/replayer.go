package state

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Replayer applies the records of a log to a State. Recovery and index rebuilds both use it. Applying a record that the state
// already reflects changes nothing, so a replay may begin before the point that the state has reached.
//
// A Replayer is not safe for concurrent use. Nothing else may use the state while it is open, unless it comes from [State.Follow].
type Replayer struct {
	// Entries counts the topology changes applied, including those from the index and from snapshots.
	Entries int
	// WithoutQueue counts messages for queues that neither exist nor are known to have been deleted.
	WithoutQueue int
	// Unresolved counts messages whose list of queues is damaged.
	Unresolved int
	// Routed counts each message once for each of its queues.
	Routed int

	state   *State
	decoder recordDecoder
	loaded  map[segment.QueueID]*index.Queue // read from the index ahead of their declarations
	deleted map[segment.QueueID]struct{}
	pending []access.Change // published together by Flush

	// See following.go.
	following bool
	stale     map[*Host]int64 // hosts whose policies the batch has changed, and when
	changed   *queue.Queue    // the queue that the record names

	// hasTopology is false until the state has a topology. Until then a snapshot is applied in full. Later snapshots repeat what is
	// known, except for horizons that a recovery took from its index, which have no record of their own.
	hasTopology bool
	knowsUsed   bool // a checkpoint or snapshot has stated [State.Used]
	// horizons come from the snapshot being read. They count only once another record follows: horizons that moved after the
	// snapshot was made come right after it, and a crash may have cut them off.
	horizons []statedHorizon
	// snapshotLSN is the snapshot that LoadSnapshot applied; older topology records are skipped. If it is intact, queues with smaller
	// ids that it does not name were deleted. Otherwise they may have been in a damaged record.
	snapshotLSN    segment.LSN
	snapshotIntact bool
}

// Cursor reads the records of a log in order. [wal.Cursor] implements it.
type Cursor interface {
	Next() bool
	LSN() segment.LSN
	Use(func(segment.Record) error) error
	Queues(dst []segment.QueueID) ([]segment.QueueID, error)
	Skipped() int
	Err() error
}

// Filter selects what [Replayer.Run] applies. The zero value selects everything.
type Filter struct {
	// Record reports whether to apply a record. An error ends the replay.
	Record func(segment.Record) (bool, error)
	// Queue reports whether to push the message in record lsn to a queue.
	Queue func(id segment.QueueID, lsn segment.LSN) bool
}

// NewReplayer starts a replay. Until Close, declared queues load their entries from the index, and nothing is delivered.
func (s *State) NewReplayer() *Replayer {
	s.replay = &Replayer{state: s, deleted: make(map[segment.QueueID]struct{}), hasTopology: len(s.Hosts()) > 0}
	return s.replay
}

// Replaying reports whether a Replayer is open, in a recovery or on a follower. Records are all that changes the state then.
func (s *State) Replaying() bool { return s.replay != nil }

// Close ends the replay. It does not call Flush.
func (r *Replayer) Close() { r.state.replay = nil }

// HasTopology reports whether the replay has loaded a topology or has passed the start of the log.
func (r *Replayer) HasTopology() bool { return r.hasTopology }

var errEndOfSnapshot = errors.New("end of the topology snapshot")

// LoadSnapshot applies the topology snapshot that begins at record lsn, where the cursor starts. The replay must not have a topology
// yet. It may then run from an older record, for the messages.
func (r *Replayer) LoadSnapshot(cursor Cursor, lsn segment.LSN) error {
	_, err := r.run(cursor, "topology snapshot, record", Filter{Record: func(record segment.Record) (bool, error) {
		if record.Kind() != segment.KindTopologySnapshot {
			return false, errEndOfSnapshot
		}
		return true, nil
	}})
	if err != nil && !errors.Is(err, errEndOfSnapshot) {
		return err
	}
	r.hasTopology, r.snapshotLSN, r.snapshotIntact = true, lsn, cursor.Skipped() == 0
	return nil
}

// Run applies the cursor's remaining records that the filter selects. It returns the number of records read.
func (r *Replayer) Run(cursor Cursor, filter Filter) (records int, err error) {
	return r.run(cursor, "replay of record", filter)
}

func (r *Replayer) run(cursor Cursor, errPrefix string, filter Filter) (records int, err error) {
	var queues []segment.QueueID
	apply := func(record segment.Record) (err error) {
		if filter.Record != nil {
			if ok, err := filter.Record(record); !ok || err != nil {
				return err
			}
		}
		if !record.IsRouted() {
			return r.Apply(record, nil)
		}
		if queues, err = cursor.Queues(queues[:0]); errors.Is(err, segment.ErrCorrupt) {
			r.state.cfg.Logger.Error("message belongs to unknown queues", "record", record.LSN(), "error", err)
			r.Unresolved++
			r.endSnapshot()
			return nil
		} else if err != nil {
			return err
		}
		if filter.Queue != nil {
			queues = slices.DeleteFunc(queues, func(id segment.QueueID) bool { return !filter.Queue(id, record.LSN()) })
			if len(queues) == 0 {
				return nil
			}
		}
		r.Routed += len(queues)
		return r.Apply(record, queues)
	}
	for cursor.Next() {
		records++
		lsn := cursor.LSN()
		if err := cursor.Use(apply); err != nil {
			return records, fmt.Errorf("%s %d: %w", errPrefix, lsn, err)
		}
	}
	return records, cursor.Err()
}

// Flush publishes the changes to users, permissions and parameters applied so far. They are collected because publishing many costs
// as much as publishing one.
func (r *Replayer) Flush() error {
	pending := r.pending
	if r.pending = nil; len(pending) == 0 {
		return nil
	}
	return r.state.Control.Apply(pending...)
}
