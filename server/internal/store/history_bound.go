package store

import (
	"context"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// Config.MaxHistoryTime bounds how long a message stays on the disk after it has left its queues. It cannot leave before it has arrived, so
// the bound goes by the age of files, and by that of the pins:
//
//  1. The leader ends a segment once it spans a share of the bound.
//  2. It logs which files have expired. The floor passes those, no hold covers them, and no pin lasts longer than the bound.
//  3. Each member compacts an expired file whenever it has a message that nothing needs, and then scours its folder.
//  4. Names go the same way. New snapshots, the index and the expired part of the audit trail leave out those that have ended.

const (
	// boundSpans is the bound divided by the time that a segment may span, and by the least time between two rewrites of a file.
	boundSpans = 8
	// boundRounds is the bound divided by the time between two looks at the files. With the above and agingSteps, a message stays up to a
	// quarter longer than the bound.
	boundRounds = 32
	leastRound  = time.Second
)

// BoundRound returns how often the work for a bound on the history must be done.
func BoundRound(bound time.Duration) time.Duration { return max(bound/boundRounds, leastRound) }

// boundState is what the compactor remembers in order to keep the bound. Guarded by Compactor.passing.
type boundState struct {
	due     time.Time // of the next round
	renewed time.Time // when the snapshot was last renewed
	mustEnd bool      // the active segment began before that
}

// keepBound does a round. Its wants are planned together with those of compactDead.
func (p *pass) keepBound(ctx context.Context, bound time.Duration) {
	b, wait := &p.bound, BoundRound(bound)
	p.endOldSegment(bound / boundSpans)
	p.store.Checkpoints.wantForgetting()
	before, entries := p.wantExpired(bound / boundSpans)
	p.compactDead(ctx)
	p.drain(ctx, toExpire)
	for i, f := range before {
		// Files that were merged share their notes. One that has a newer part was not measured as a whole.
		if n := p.files[i].notes; n != f.notes && n != p.files[len(before)].notes {
			n.expired, n.entries, n.exact = true, n.entries+entries[i].Records, n.sending == 0 && !n.pinsMessages() && !n.keepsNames
		} else if f.expired && p.outcomes[toExpire] == nil {
			wait = min(wait, watchTime)
		}
	}
	p.store.Erasures.wantScouring()
	b.due = time.Now().Add(wait)
}

// endOldSegment ends the active segment if it has begun longer ago than a span, unless it only has what an idle leader writes. Once in a
// span it also ends a segment whose snapshot may have a name that has ended.
func (r *Compactor) endOldSegment(span time.Duration) {
	s, b := r.store, &r.bound
	if s.Follows() || s.cfg.handingOver() {
		return
	}
	if time.Since(b.renewed) > span && s.RenewSnapshot() {
		b.renewed, b.mustEnd = time.Now(), true
	}
	active := fileEdge(s.Log, s.Log.Last())
	for file := range s.Log.SegmentsFrom(active.Record) {
		if !file.Sealed && (b.mustEnd || s.cfg.Now()-active.Time > span.Milliseconds() && hasHistoryFrom(s.Log, file.Base)) {
			b.mustEnd = s.Log.EndSegment(file.Base) != nil && b.mustEnd // a log that cannot begin a segment tells its appenders
			s.Log.SyncSoon()
		}
	}
}

// hasHistoryFrom reports whether a record from one on has a message or a name, or may pin or hold a message.
func hasHistoryFrom(log *wal.Log, from segment.LSN) (found bool) {
	cursor := log.Cursor(from)
	defer cursor.Close()
	for !found && cursor.Next() {
		_ = cursor.Use(func(r segment.Record) error { // the scrubber reports an unreadable file
			found = r.IsRouted() || r.Kind() == segment.KindSettle || r.Kind() == segment.KindRestore || r.Kind() == segment.KindConsumer ||
				r.Kind() == segment.KindPublishers
			if r.Kind() == segment.KindTopology {
				field, _, _ := amqp.RawTable(r.Payload()).Lookup("op") // a malformed record has none
				op, _ := field.Longstr()
				found = string(op) != schema.RaiseFloor
			}
			return nil
		})
	}
	return found
}

// wantExpired wants the expired files compacted from which a message may have left since they were last compacted, at least some time ago.
// It returns a copy of all expired files, and their queued messages.
func (p *pass) wantExpired(rest time.Duration) ([]logFile, []index.Share) {
	s, expired := p.store, p.kept.Bound.Expired
	if len(p.files) < 2 || p.files[0].last >= expired {
		return nil, nil
	}
	if c := s.cfg.Term.Cluster(); c != nil {
		c.GiveUpBelow(expired)
	}
	if s.Index.Mark()+1 < expired {
		s.Checkpoints.want()
	}
	if p.files[0].notes == nil {
		p.estimate()
	}
	files := slices.DeleteFunc(slices.Clone(p.files[:len(p.files)-1]), func(f logFile) bool { return f.last >= expired })
	shares, err := s.queues.measureLive(files)
	if p.outcomes[toExpire] = err; err != nil {
		return nil, nil
	}
	for i := range files {
		switch f, n := &files[i], files[i].notes; {
		case n.exact && n.entries == shares[i].Records && !f.hasDeadTopology(s.Log.SnapshotLSN()), n.expired && time.Since(n.compacted) < rest:
		default:
			f.expired = true
			p.wantCompacted(toExpire, files[i:i+1], never)
		}
	}
	return files, shares
}

// pinsMessages reports whether the file keeps messages only for an undo or a queue's history.
func (n *fileNotes) pinsMessages() bool {
	for _, share := range n.pinned {
		if share.purpose != forAudit && share.bytes > 0 {
			return true
		}
	}
	return false
}
