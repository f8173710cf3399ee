package store

import (
	"fmt"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store/timeline"
)

// followed is what a follower's store leaves to the leader that takes its place. The state has changes that the index lacks, so it is
// valid only together with the same index.Store, and with what the checkpointer and the timeline know to be stored.
type followed struct {
	state    *state.State
	last     segment.LSN // the last record applied
	topology storedTopology
	streams  map[segment.QueueID]*queue.StreamState
	timeline *timeline.Recorder
}

// NewState returns the state for a leader's store: the one that a follower has left with [Store.CloseToLead], or else an empty one.
// cluster may be nil.
func NewState(cluster group.Cluster, cfg state.Config) *state.State {
	carrier, ok := cluster.(Carrier)
	if !ok || carrier.Carryover().followed == nil {
		return state.New(cfg)
	}
	st := carrier.Carryover().followed.state
	st.Reconfigure(cfg)
	return st
}

// CloseToLead is [Store.Close] for a follower that has applied its whole log and is about to lead. It also leaves the state in the [Carryover], if
// it can. The log must not be cut before the leader opens it.
func (s *Store) CloseToLead() error {
	if !s.CanLead() {
		return s.Close()
	}
	return s.closeLeaving(&followed{s.State, s.Log.Last(), s.Checkpoints.topology, s.Checkpoints.streams, s.Timeline})
}

// promote takes the place of a replay.
func (f *followed) promote(s *Store) error {
	if last := s.Log.Last(); last != f.last {
		return fmt.Errorf("%s ends with record %d, and had %d before it was reopened: %w", s.cfg.logDir(), last, f.last, segment.ErrCorrupt)
	}
	s.Timeline = f.timeline
	s.Timeline.Reconfigure(s.timelineConfig())
	defer s.EndFollowing().Close()
	if err := s.Recovered(); err != nil {
		return err
	}
	s.Timeline.EndReplay()
	s.Checkpoints.topology, s.Checkpoints.streams, s.Recovery.Promoted = f.topology, f.streams, true
	return nil
}

// postponedSnapshot implements [wal.SnapshotAhead.Postponed]. A promotion reserves no id, so its snapshot would tell the
// other nodes nothing new.
func (s *Store) postponedSnapshot() (bytes int64) {
	if !s.Recovery.Promoted {
		return 0
	}
	return int64(max(s.EstimateSnapshot(), s.Checkpoints.topology.whole))
}
