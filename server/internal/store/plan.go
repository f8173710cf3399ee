package store

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/segment"
)

// reason says why files are to be rewritten. A lower one goes first.
type reason int

const (
	toErase reason = iota
	toExpire
	toCompact
	toCompress
	toRegroup
)

// dropsRecords reports whether such a rewrite keeps only the needed records. The others keep all, so they may take claimed files.
func (r reason) dropsRecords() bool { return r != toErase && r != toRegroup }

// want is a rewrite that a reason asks for. One without files is another step of an erasure.
type want struct {
	fileGroup
	reason  reason
	batches bool          // it has a segment that others may still have to read batch by batch
	fresh   bool          // a regrouping of the segment that has just filled up
	gain    int64         // the bytes that it would free
	cost    int64         // the room that it needs; a compaction may use the log's reserve instead
	delay   error         // if set, the reason itself is not ready
	poll    time.Duration // how soon to ask again while something holds it up
	retry   retry
	run     func(context.Context) error
}

func (w *want) covers(other *want) bool { return w.from <= other.from && other.to <= w.to }

func (w *want) overlaps(other *want) bool { return w.from <= other.to && other.from <= w.to }

// limits is all that the planner knows besides the wants.
type limits struct {
	now    time.Time
	claims claims.Bounds
	room   int64
	short  bool // freeing space matters most
	held   bool // a backup or a copy keeps all files as they are

	// The first record whose batch is still needed by anyone, by a recovery, and by the continuous backup.
	batchesFrom, replaysFrom, uploadsFrom segment.LSN
}

// delay is a reason to wait, although nothing has failed.
type delay string

func (d delay) Error() string { return string(d) }

func isDelay(err error) bool {
	_, is := errors.AsType[delay](err)
	return is
}

const errHeld = delay("a backup or a copy between nodes that is under way")

var errNoRoomToRewrite = errors.New("the disk is too full for the rewrite")

// obstacle returns what a want waits for, or nil, and when to ask again.
func (l *limits) obstacle(w *want) (time.Duration, error) {
	switch awaited := w.batches && w.to >= l.batchesFrom; {
	case w.delay != nil:
		return w.poll, w.delay
	case w.reason.dropsRecords() && !l.claims.MayCompact(segment.Range{From: w.from, To: w.to}):
		return w.poll, delay("a claim must end first")
	case awaited && w.to >= l.replaysFrom:
		return w.poll, delay("a checkpoint must come first")
	case awaited && w.to >= l.uploadsFrom:
		return w.poll, delay("the continuous backup must catch up first")
	case awaited:
		return w.poll, delay("the leader must release it first")
	case w.cost > l.room && w.reason == toErase:
		return w.poll, errNoRoomToRewrite
	case w.cost > l.room: // that may last, and an idle broker must sleep
		return never, errNoRoomToRewrite
	case l.now.Before(w.retry.notBefore):
		return w.retry.notBefore.Sub(l.now), w.retry.err
	case l.held && w.to != 0 && w.reason != toCompact && w.reason != toExpire: // those wait in the log, to go on without a pause
		return w.poll, errHeld
	}
	return 0, nil
}

// compare orders the wants that are ready. An erasure that keeps failing goes last, so that it holds up nothing.
func (l *limits) compare(a, b *want) int {
	rank := func(w *want) reason {
		if w.reason == toErase && w.retry.failing {
			return toRegroup + 1
		}
		return w.reason
	}
	if l.short && a.gain != b.gain {
		return cmp.Compare(b.gain, a.gain)
	}
	return cmp.Compare(rank(a), rank(b))
}

// plan returns the want to carry out next, or else when to ask again. It is a pure function. Among equals, the first one wins.
//
// Wants for the same files are merged, so that a file is rewritten once. Every rewrite groups its records by queue and compresses them, and
// all but a regrouping leave out erased messages. So if a compaction is ready that includes the files of an erasure or of the bound, it
// takes their place. A claimed file has no such compaction, and keeps its records.
func plan(wants []want, l *limits) (next *want, wake time.Duration) {
	var ready []*want
	wake = never
	for i := range wants {
		if wait, obstacle := l.obstacle(&wants[i]); obstacle != nil {
			wake = min(wake, wait)
		} else {
			ready = append(ready, &wants[i])
		}
	}
	if len(ready) == 0 {
		return nil, wake
	}
	next = slices.MinFunc(ready, l.compare)
	for _, w := range ready {
		if next.reason <= toExpire && w.reason > next.reason && w.reason.dropsRecords() && !w.retry.failing && w.covers(next) {
			next = w
		}
	}
	return next, 0
}
