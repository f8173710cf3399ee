package tiering

import (
	"context"
	"errors"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// stepExpiries is how many fragments may expire in one step.
const stepExpiries = 1024

// expiry applies a stream's retention to the messages that only the bucket has. It removes whole fragments, which it knows by their names.
type expiry struct {
	*stream
	part   *cold.Part
	first  cold.Point // the result so far
	excess int64      // bytes by which the stream is too long, up to the part's first point
	maxAge int64      // in ms, or 0
	now    int64
	wait   queue.TieringWait // for the next fragment
}

// expire removes the oldest cold messages if they exceed a limit. It returns when the next ones may.
func (s *stream) expire(ctx context.Context, rules *queue.Rules) (_ queue.TieringWait, err error) {
	e := expiry{stream: s, maxAge: rules.MaxAge, now: s.tier.cfg.Now(), wait: queue.TieringWait{Excess: 1}}
	s.locked(func() { e.part, e.excess = s.queue.AsStream().State().Cold, s.Excess() })
	if e.part.Last() == nil {
		return e.wait, nil
	}
	e.first = e.part.First
	for n, more := 0, true; more && e.first.Offset < e.part.Local.Offset && e.part.RunAt(e.first.Offset) != nil; n++ {
		if n == stepExpiries {
			e.wait.Until = e.now
			break
		}
		more, err = e.advance(ctx)
	}
	if e.first != e.part.First {
		before, cause := s.queue.AsStream().ColdMessages(), segment.RemovedExpired
		if e.excess >= e.first.Bytes-e.part.First.Bytes {
			cause = segment.RemovedMaxLength
		}
		if err := s.log(&cold.Part{First: e.first}); err != nil {
			return queue.TieringWait{}, err
		}
		s.locked(func() { s.queue.AsStream().CountColdRemoved(before, cause) })
	}
	if err != nil {
		return queue.TieringWait{}, err
	}
	return e.wait, nil
}

// advance passes the next fragment if all of its messages exceed a limit. Otherwise it notes when they may.
func (e *expiry) advance(ctx context.Context) (passed bool, err error) {
	excess := e.excess - (e.first.Bytes - e.part.First.Bytes)
	switch {
	case excess <= 0 && e.maxAge == 0:
		return false, nil
	case excess <= 0 && e.first.Time+e.maxAge > e.now:
		e.wait.Until = e.first.Time + e.maxAge
		return false, nil
	case e.tier.cfg.Pool == nil:
		return false, errNoTarget
	}
	run := e.part.RunAt(e.first.Offset)
	o, err := e.oldest.At(ctx, e.part, e.first.Offset)
	if err != nil && !errors.Is(err, cold.ErrMissing) {
		return false, err
	}
	end := o.End // also of the missing fragments before it, which may only be misplaced
	if end.Offset > run.End.Offset {
		end = run.End
	}
	size := max(min(end.Bytes, e.part.Local.Bytes)-e.first.Bytes, 1)
	if excess >= size || e.maxAge > 0 && end.Time+e.maxAge <= e.now {
		e.moveTo(end)
		return true, nil
	}
	if err != nil {
		return false, err
	}
	if e.wait.Excess = size; e.maxAge > 0 {
		e.wait.Until, err = e.keepBound(ctx, o)
	}
	return false, err
}

// keepBound passes the expired messages of a fragment that also has younger ones, if they would outlast the bound on the history. It returns
// when to look at the fragment again.
func (e *expiry) keepBound(ctx context.Context, o cold.Object) (next int64, err error) {
	grace := e.tier.cfg.MaxHistoryTime.Milliseconds()
	if grace == 0 {
		return o.End.Time + e.maxAge, nil
	}
	if e.first.Time+e.maxAge+grace <= e.now {
		release, err := e.tier.cfg.Pool.uploads.acquire(ctx, o.Size)
		if err != nil {
			return 0, err
		}
		defer release()
		f, err := e.tier.cfg.Pool.Get(ctx, o)
		if err != nil {
			e.oldest.Forget() // it may have been rewritten
			return 0, err
		}
		if young := f.Since(e.now - e.maxAge); young.Offset >= e.first.Offset {
			e.moveTo(young)
		}
	}
	return max(min(o.End.Time, e.first.Time+grace)+e.maxAge, e.now+grace/8), nil
}

// moveTo raises the first point. Local messages are left to the retention of the disks.
func (e *expiry) moveTo(p cold.Point) {
	if e.first = p; p.Offset > e.part.Local.Offset {
		e.first = e.part.Local
	}
}
