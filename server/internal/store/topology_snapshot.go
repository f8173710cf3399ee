package store

import (
	"fmt"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A start without an index reads the newest topology snapshot of the log: see [wal.Log.SnapshotLSN]. It has everything that existed when
// it was written. So compaction keeps only the messages of older files, and drops the history of queues, exchanges, bindings, users
// and policies.

// LoadTopologySnapshot applies the log's newest topology snapshot to a state, and returns its first record. It returns 0 if there is no
// snapshot: then the log has the whole topology from its beginning on.
func (d *Data) LoadTopologySnapshot(into *state.State) (snapshot segment.LSN, err error) {
	snapshot = d.Log.SnapshotLSN()
	for _, f := range d.Log.Segments() {
		if f.MessagesOnly && f.Last >= snapshot && !d.cfg.Repair {
			return 0, fmt.Errorf("the log's newest topology snapshot and the index are both damaged or missing, so the queues that existed at %s are "+
				"unknown; restore one of the two from a copy, or start once with --repair to continue with what is known", f.Path)
		}
	}
	if snapshot == 0 {
		return 0, nil
	}
	cursor := d.Log.Cursor(snapshot)
	defer cursor.Close()
	for cursor.Next() && cursor.Record().Kind() == segment.KindTopologySnapshot {
		if err := cursor.Use(func(r segment.Record) error {
			return state.EachChange(r.Payload(), func(entry []byte) error { return into.ApplyEntry(entry, r.LSN(), r.Time()) })
		}); err != nil {
			return 0, fmt.Errorf("topology snapshot, record %d: %w", cursor.LSN(), err)
		}
	}
	if err := cursor.Err(); err != nil {
		return 0, err
	}
	if cursor.Skipped() == 0 { // else a missing queue may stand in the damaged record
		into.SnapshotLSN = snapshot
	}
	return snapshot, nil
}

// ErrIndexTooOld is why an index cannot be brought up to date.
var ErrIndexTooOld error = indexTooOld{}

type indexTooOld struct{}

func (indexTooOld) Error() string {
	return "it is older than the compacted log files; perhaps it was restored from a copy"
}

// Is makes the caller set the index aside as outdated, not as damaged.
func (indexTooOld) Is(target error) bool { return target == index.ErrOutdated }

// IndexTooOld reports whether the index is older than a compaction of the log. Only files below the mark are compacted, so a compacted
// file that ends above the mark proves it. A replay would miss acknowledgements and changes of the topology that compaction has
// removed.
func (d *Data) IndexTooOld() bool {
	mark := d.Index.Mark()
	for _, f := range d.Log.Segments() {
		if f.Old && mark > 0 && f.Last > mark {
			return true
		}
	}
	return false
}
