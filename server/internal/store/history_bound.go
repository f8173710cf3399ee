package store

import (
	"context"
	"errors"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Config.MaxHistoryTime bounds how long a message stays on the disk after it has left its queues. It cannot leave before it has arrived, so
// the bound goes by the age of files, and by that of the pins:
//
//  1. The leader ends a segment once it spans a share of the bound.
//  2. It logs which files have expired. The floor passes those, no hold covers them, and no pin lasts longer than the bound.
//  3. Each member compacts an expired file whenever it has a message that nothing needs, and then scours its folder.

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
	failing bool
}

// keepBound does a round if one is due. It returns the time until the next, and whether it has replaced files. The caller must hold
// r.passing.
func (r *Compactor) keepBound(ctx context.Context, logged state.Bound) (next time.Duration, replaced bool) {
	s, b, bound := r.store, &r.bound, time.Duration(logged.MaxAge)*time.Millisecond
	switch {
	case bound == 0:
		return never, false
	case time.Now().Before(b.due):
		return time.Until(b.due), false
	}
	p := r.beginPass()
	r.endOldSegment(bound / boundSpans)
	err := p.compactExpired(ctx, bound/boundSpans)
	err = errors.Join(err, (&scouring{store: s}).run(ctx))
	wait := BoundRound(bound)
	if _, waits := errors.AsType[delay](err); waits {
		wait = min(wait, 5*time.Second)
	} else if err != nil && !b.failing && ctx.Err() == nil && !s.cfg.handingOver() {
		s.cfg.Logger.Warn("messages stay on this node's disk for longer than --max-history-time; their removal will be retried", "error", err)
	}
	b.due, b.failing = time.Now().Add(wait), err != nil
	return wait, p.replaced > 0
}

// endOldSegment ends the active segment if it has begun longer ago than a span, unless it only has what an idle leader writes.
func (r *Compactor) endOldSegment(span time.Duration) {
	s := r.store
	active := fileEdge(s.Log, s.Log.Last())
	for file := range s.Log.SegmentsFrom(active.Record) {
		if !file.Sealed && !s.Follows() && !s.cfg.handingOver() && s.cfg.Now()-active.Time > span.Milliseconds() && hasHistoryFrom(s.Log, file.Base) {
			_ = s.Log.EndSegment(file.Base) // a log that cannot begin a segment tells its appenders
			s.Log.SyncSoon()
		}
	}
}

// hasHistoryFrom reports whether a record from one on has a message, or may pin or hold one.
func hasHistoryFrom(log *wal.Log, from segment.LSN) (found bool) {
	cursor := log.Cursor(from)
	defer cursor.Close()
	for !found && cursor.Next() {
		_ = cursor.Use(func(r segment.Record) error { // the scrubber reports an unreadable file
			found = r.IsRouted() || r.Kind() == segment.KindSettle || r.Kind() == segment.KindRestore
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

// compactExpired compacts the expired files from which a message may have left since they were last compacted, at least some time ago.
func (p *pass) compactExpired(ctx context.Context, rest time.Duration) (failure error) {
	s, expired := p.store, p.kept.Bound.Expired
	if len(p.files) == 0 || p.files[0].last >= expired {
		return nil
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
	files := within(p.files, 0, expired-1)
	shares, err := s.queues.measureLive(files)
	if err != nil {
		return err
	}
	for i := range files {
		f, entries := &files[i], shares[i].Records
		switch n := f.notes; {
		case f.last >= expired || ctx.Err() != nil:
		case n.exact && n.entries == entries, n.expired && time.Since(n.compacted) < rest:
		case !p.bounds.MayCompact(f.records()):
			failure = delay("an expired log file is still needed")
		default:
			err := p.replace(ctx, fileGroup{f.first, f.last, f.size}, func() {})
			if after := f.notes; err == nil && after != n {
				after.expired, after.entries, after.exact = true, entries, after.sending == 0 && !after.pinsMessages()
			} else if err == nil || isOutdatedGroup(err) {
				failure = delay("an expired log file has changed")
			} else {
				failure = err
			}
		}
	}
	return failure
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
