package wal

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// SnapshotLSN is the first record of the newest whole topology snapshot that no crash can destroy any more; 0 if there is none.
// A full rebuild reads the topology from there on. So compaction keeps only the messages of older
// files, and it never removes this snapshot.
//
// If the newest file holds nothing but a topology snapshot, Open does not trust that (see holdsOnlySnapshot). So the newest file
// counts only when a record of another kind is on disk behind its snapshot. Any other file counts when the next file has a
// record on disk.
func (l *Log) SnapshotLSN() segment.LSN {
	if l.cfg.Catalogue == nil {
		return 0
	}
	list := l.list()
	for i, s := range slices.Backward(list) {
		if s.continues || s.messagesOnly || s.lastLSN() < s.base {
			continue
		}
		safe := i < len(list)-1 && l.onDisk(list[i+1].base)
		if l.beginsWithSnapshot(s, safe) {
			return s.base
		}
	}
	return 0
}

// onDisk reports whether a record is safe from a crash, and in a running member from a cut. Records that Open found count: Start syncs
// them before it writes.
func (l *Log) onDisk(lsn segment.LSN) bool {
	if started := l.Durable() > 0; started && l.cfg.Member != nil && lsn > l.cfg.Member.Committed() {
		return false
	}
	return lsn <= max(l.recovery.Last, l.Durable())
}

// beginsWithSnapshot reports whether a file begins with a whole topology snapshot. safe says that the snapshot is known to be
// whole if it is there; else a record of another kind must be found behind it.
func (l *Log) beginsWithSnapshot(s *segmentFile, safe bool) bool {
	if l.kindOf(s.base) != segment.KindTopologySnapshot {
		return false
	}
	l.mu.Lock()
	next := max(s.snapshotEnd, s.base) + 1
	l.mu.Unlock()
	for ; !safe && next <= s.lastLSN() && l.onDisk(next); next++ {
		switch l.kindOf(next) {
		case segment.KindTopologySnapshot, segment.KindHorizon:
		case 0:
			return false
		default:
			safe = true
		}
	}
	return safe
}

// kindOf returns the kind of a record, or 0 if it cannot be read.
func (l *Log) kindOf(lsn segment.LSN) (k segment.Kind) {
	v := l.NewView()
	defer v.Release()
	_ = v.Read(lsn, func(r segment.Record) error {
		k = r.Kind()
		return nil
	})
	return k
}
