package logscan

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// Trail moves a reader through the log, and skips what the filters rule out. It stops at every record that its query wants, at the rest of
// that record's batch, and at some others. Without filters it stops at every record.
//
// The topology is the same as after a scan, because a trail that enters a file reads its snapshot and its changes. There are two
// exceptions: consumers may be unknown, and a deleted queue may still seem to exist unless the query wants its deletion.
type Trail struct {
	filters *Filters
	reader  *Reader
	want    func() lookup.Query // is asked again after each part

	next    segment.LSN // the first record that was neither read nor skipped
	partEnd segment.LSN // the last record of the part that is being read
	// through is a record whose topology is needed. The changes in all files up to its own are read.
	through segment.LSN
}

// Trail begins at the topology snapshot before the record from, as [Reader.Begin] does. It reads all changes of the topology up to the
// file of the record through.
func (fs *Filters) Trail(from, through segment.LSN, want func() lookup.Query) *Trail {
	start := fs.reader.SnapshotBefore(from)
	fs.reader.BeginAt(start)
	return &Trail{filters: fs, reader: fs.reader, want: want, next: max(start, 1), through: through}
}

// Next is [Reader.Next].
func (t *Trail) Next() bool { return t.step(t.reader.Next) }

// NextMessage is [Reader.NextMessage].
func (t *Trail) NextMessage() bool { return t.step(t.reader.NextMessage) }

func (t *Trail) step(move func() bool) bool {
	if t.next > t.partEnd && t.reader.Following() == 0 && !t.skip() || !move() {
		return false
	}
	t.next = t.reader.LSN() + 1
	return true
}

// skip moves to the next part that must be read, and reports whether there is one.
func (t *Trail) skip() bool {
	q := t.want()
	part, ok := t.find(&q)
	if !ok {
		return false
	}
	if file := t.reader.File(part.From); file.Base > max(t.next, t.through) && (file.MessagesOnly || t.reader.SnapshotBefore(file.Base) < file.Base) {
		// The file has no snapshot, so its topology comes from earlier files.
		t.through = file.Base
		t.jump(t.reader.SnapshotBefore(file.Base))
		return t.skip()
	}
	t.jump(part.From)
	t.partEnd = part.To
	return true
}

// find returns the next part that has a wanted record, or a change of the topology that such a record depends on.
func (t *Trail) find(q *lookup.Query) (segment.Range, bool) {
	withTopology := *q
	withTopology.Keys = append(slices.Clip(q.Keys), lookup.Topology)
	next, afterGap := t.next, t.reader.Topology.AwaitsSnapshot()
	for file := range t.reader.Log.SegmentsFrom(next) {
		switch {
		case file.Last < next:
			continue
		case t.reader.Interrupted() != nil:
			return segment.Range{}, false
		case file.Base > next: // a file is missing, which the cursor reports
			return segment.Range{From: next, To: next}, true
		}
		// The deletions in a gap show only in the next snapshot.
		enter := file.Base < t.next || !file.MessagesOnly && (afterGap || file.Base <= t.through)
		if !enter {
			_, enter = t.filters.next(file, q, next)
		}
		if enter {
			if part, ok := t.filters.next(file, &withTopology, next); ok {
				return part, true
			}
		}
		if file.MessagesOnly && file.Base >= t.next && file.Last < t.through && !t.leadsToMessagesOnly(file) {
			return segment.Range{From: next, To: next}, true // entering it applies a later snapshot, on which the next files may depend
		}
		next, afterGap = file.Last+1, afterGap || hasGaps(file)
	}
	return segment.Range{}, false
}

// leadsToMessagesOnly reports whether the next file has records, but no topology.
func (t *Trail) leadsToMessagesOnly(file wal.SegmentInfo) bool {
	next := t.reader.File(file.Last + 1)
	return next.MessagesOnly && next.Records > 0
}

func hasGaps(file wal.SegmentInfo) bool {
	return file.MessagesOnly || recordsIn(file) != int(file.Last+1-file.Base)
}

// jump moves the reader forward, and tells the topology what it has not seen.
func (t *Trail) jump(to segment.LSN) {
	if to <= t.next {
		return
	}
	r, target := t.reader, t.reader.File(to)
	for file := range r.Log.SegmentsFrom(t.next) {
		if file.Base >= to {
			break
		}
		if hasGaps(file) {
			r.Topology.Missed()
		} else if file.Base >= t.next && file.Last < to && to == target.Base && !target.Continues {
			r.Topology.Skipped()
		}
	}
	r.cursor.Close()
	r.lost, r.messageOnlyFiles = 0, 0
	if target.MessagesOnly && target.Base < t.next { // the later snapshot has been applied
		r.messageOnlyFiles = 1
	}
	if r.last != 0 {
		r.last = to - 1
	}
	r.cursor, t.next = r.Log.Cursor(to), to
}
