package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// ErrNothingToRestate reports that the index is unusable, or is older than what the log says.
var ErrNothingToRestate = errors.New("the index cannot replace the lost records")

// OpenToRestate is Open for a log that has just lost records, and whose index is about to be rebuilt. The index may be the last to know
// of a queue, a policy or a stream's offsets, and the rebuild would drop sound messages with them. So the new segment begins with a
// topology snapshot of what the index knows.
//
// The index is not changed. The caller appends a record, so that the snapshot counts, and closes the store. It must not write a checkpoint,
// which would retire files by an index that may be wrong.
func (s *Store) OpenToRestate() (err error) {
	if s.lock, err = lockFolder(s.cfg.Data); err != nil {
		return err
	}
	if err = s.replayForRestating(); err != nil {
		err = fmt.Errorf("%w: %w", ErrNothingToRestate, err)
	} else {
		err = s.Log.Start()
	}
	if err != nil {
		s.Close()
	}
	return err
}

func (s *Store) replayForRestating() (err error) {
	if s.Index, err = index.Open(s.IndexFolder.config()); err != nil {
		return err
	}
	if err := s.openLog(); err != nil {
		return err
	}
	// A repaired file counts as compacted, but it has kept its topology records.
	mark := s.Index.Mark()
	if mark == 0 || mark < s.Log.SnapshotLSN() || slices.ContainsFunc(s.Log.Segments(), func(f wal.SegmentInfo) bool { return f.MessagesOnly && f.Last > mark }) {
		return errors.New("the log has a newer topology snapshot")
	}
	if err := s.checkIndexFitsLog(); err != nil {
		return err
	}
	if err := s.replay(&spiller{off: true}); err != nil { // a repair that is run again would discard a marked index
		return err
	}
	inLog := func(lsn segment.LSN) bool { return s.Log.HasAny(segment.Range{From: lsn, To: lsn}) }
	for _, h := range s.Hosts() {
		for _, q := range h.Queues.ByID {
			if !q.Stream {
				continue
			}
			if err := q.AsStream().MarkLosses(inLog); err != nil {
				return fmt.Errorf("stream %q: %w", q.Name, err)
			}
		}
	}
	return nil
}
