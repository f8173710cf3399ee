package store

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Recovery reports what Open found.
type Recovery struct {
	Log      wal.Recovery
	Rebuilt  bool // the index was missing or unusable, and was rebuilt from the log
	Promoted bool // the state is a follower's, so nothing was loaded or replayed
	Replayed int  // records
}

// recover loads the last checkpoint and replays the log after it, unless a follower has left its state. It then starts the log.
func (s *Store) recover() error {
	if err := s.checkIndexFitsLog(); err != nil {
		return err
	}
	var err error = indexTooOld{}
	f := s.followed
	if s.followed = nil; f != nil {
		err = f.promote(s)
	} else if !s.compactedPastIndex() {
		err = s.replay(&spiller{store: s})
	}
	if s.Index.Mark() > 0 && (errors.Is(err, index.ErrCorrupt) || errors.Is(err, indexTooOld{})) {
		s.Forget()
		if err = s.IndexFolder.reset(err); err == nil {
			err = s.replay(&spiller{store: s})
		}
	}
	if err != nil {
		return err
	}
	s.Recovery.Rebuilt = s.IndexFolder.wasSetAside() || s.Index.Mark() == 0 && s.Log.Last() > 0
	if err := s.checkMissingFiles(); err != nil {
		return err
	}
	return s.Log.Start()
}

// checkIndexFitsLog checks that the index belongs to this log. A checkpoint is stored only after the log is synced past it. An index
// that is ahead of the log therefore proves that records are missing, and continuing would silently make the loss permanent.
func (s *Store) checkIndexFitsLog() error {
	mark, first, last := s.Index.Mark(), s.Log.First(), s.Log.Last()
	if mark <= last && (mark == 0 || first <= mark+1) {
		return nil
	}
	holds, unreadable := fmt.Sprintf("holds records %d to %d", first, last), ""
	if last < first {
		holds = "holds no records"
	}
	if files := s.Recovery.Log.Unreadable; len(files) > 0 {
		unreadable = ", " + strings.Join(files, " and ") + " cannot be read"
	}
	return fmt.Errorf("%s %s, but its index covers records up to %d: log files are missing "+
		"or damaged%s (see 'millrace log verify'); restore them, or remove %s to continue with the remaining records",
		s.cfg.logDir(), holds, mark, unreadable, s.cfg.indexDir())
}

// compactedPastIndex reports whether the index is older than a compaction. Only files below the mark are compacted, so a compacted
// file that ends above it proves that. A replay would miss the acknowledgements and topology changes that compaction removed.
func (s *Store) compactedPastIndex() bool {
	mark := s.Index.Mark()
	return mark > 0 && slices.ContainsFunc(s.Log.Segments(), func(f wal.SegmentInfo) bool { return f.Compacted() && f.Last > mark })
}

// indexTooOld matches [index.ErrOutdated], so that the index is set aside as outdated rather than damaged.
type indexTooOld struct{}

func (indexTooOld) Is(target error) bool { return target == index.ErrOutdated }

func (indexTooOld) Error() string {
	return "it is older than the compacted log files; perhaps it was restored from a copy"
}

// replay builds the state from the index, which may be empty, and the records after its mark.
func (s *Store) replay(spill *spiller) (err error) {
	r := s.NewReplayer()
	defer r.Close()
	if err := r.LoadIndex(s.Checkpoints.found); err != nil {
		return err
	}
	s.Arrivals.Load(s.Index)
	stored := r.Entries
	if !r.HasTopology() {
		if _, err := loadSnapshot(r, s.Log, s.cfg.Repair); err != nil {
			return err
		}
	}
	// A follower reserves ids only if no snapshot tells what its leader has reserved, so it looks at the whole log first.
	reservesLater := s.Follows() && s.Used != state.Used{}
	if !s.Follows() {
		r.ReserveHostIDs(s.Log.Last())
	}
	s.Timeline.BeginReplay()
	if err := s.replayTail(r, spill); err != nil {
		return err
	}
	if reservesLater {
		r.ReserveHostIDs(s.Log.Last())
	}
	if err := r.Flush(); err != nil {
		return err
	}
	if err := s.Recovered(); err != nil {
		return err
	}
	s.Timeline.EndReplay()
	if stored > 0 && r.Entries == stored { // the topology is unchanged, so the next checkpoint need not store it
		s.Checkpoints.topology.current, s.Checkpoints.topology.generation = true, s.View().Generation
	}
	return nil
}

// replayTail applies the records after the index's mark.
func (s *Store) replayTail(r *state.Replayer, spill *spiller) (err error) {
	// The log never deletes the file with the snapshot that its first file continues from, so someone else removed it. Records before
	// the next snapshot cannot be applied.
	files, applied, skipped := s.Log.Segments(), 0, 0
	needsSnapshot := !r.HasTopology() && len(files) > 0 && files[0].Continues
	filter := state.Filter{Record: func(record segment.Record) (bool, error) {
		if record.Kind() == segment.KindTopology && isOnlyHistory(files, record.LSN()) {
			return false, nil
		}
		if needsSnapshot = needsSnapshot && record.Kind() != segment.KindTopologySnapshot; !needsSnapshot {
			applied++
			spill.step(applied + r.Routed)
			s.Timeline.Replay(record.Time())
			return true, nil
		}
		if skipped++; s.cfg.Repair {
			return false, nil
		}
		return false, fmt.Errorf("cannot determine which queues existed in %s: both the log file with that information and the index are missing; "+
			"restore one of them, or start once with --repair to skip to the next topology snapshot", files[0].Path)
	}}
	cursor := s.Log.Cursor(s.Index.Mark() + 1)
	defer cursor.Close()
	if s.Recovery.Replayed, err = r.Run(cursor, filter); err != nil {
		return err
	}
	if n := cursor.Skipped(); n > 0 && s.needsEveryRecord() {
		return errDamaged(s.cfg.logDir(), n)
	}
	if skipped > 0 {
		s.cfg.Logger.Warn("records skipped: no topology snapshot defines their queues", "records", skipped)
	}
	return s.checkOrphanedMessages(r, cursor.Skipped())
}

// isOnlyHistory reports whether a topology record is one of the few that compaction has kept for the audit trail.
func isOnlyHistory(files []wal.SegmentInfo, lsn segment.LSN) bool {
	i := sort.Search(len(files), func(i int) bool { return files[i].Last >= lsn })
	return i < len(files) && files[i].MessagesOnly
}

// checkOrphanedMessages fails if messages would be lost because the records that name or declare their queues are damaged. Once no
// queue refers to a message, the log may remove it.
func (s *Store) checkOrphanedMessages(r *state.Replayer, damaged int) error {
	orphans := r.WithoutQueue + r.Unresolved
	if orphans == 0 || damaged == 0 && r.Unresolved == 0 {
		return nil // even in an intact log, a publish may follow the deletion of its queue
	}
	if s.cfg.Repair {
		s.cfg.Logger.Warn("messages discarded: their queues are unknown", "messages", orphans)
		return nil
	}
	return fmt.Errorf("%d messages belong to queues whose declarations in the log are damaged: see 'millrace log verify'; "+
		"restore the files from a backup, or start once with --repair to continue without these messages", orphans)
}

// loadSnapshot applies the log's newest topology snapshot and returns its first record. The snapshot has everything that existed when
// it was written, which is why compaction keeps only the messages of older files. If there is none, loadSnapshot returns 0, and the
// log has every topology record from its start.
func loadSnapshot(r *state.Replayer, log *wal.Log, repair bool) (segment.LSN, error) {
	lsn := log.SnapshotLSN()
	for _, f := range log.Segments() {
		if f.MessagesOnly && f.Last >= lsn && !repair {
			return 0, fmt.Errorf("the log's newest topology snapshot and the index are both damaged or missing, so the queues that existed at %s are "+
				"unknown; restore one of the two from a copy, or start once with --repair to continue with what is known", f.Path)
		}
	}
	if lsn == 0 {
		return 0, nil
	}
	cursor := log.Cursor(lsn)
	defer cursor.Close()
	return lsn, r.LoadSnapshot(cursor, lsn)
}
