package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

const (
	// leastFragment is the smallest size that is worth an upload. A stream with a lower local-bytes may exceed it by this much.
	leastFragment = 256 << 10
	// streamNames is how many names a stream lists at a time.
	streamNames = 32
	// A failed step or download is tried again after a pause that doubles.
	firstPause   = 250 * time.Millisecond
	longestPause = 10 * time.Second
	// reportedPause is how long a failure must last to be a problem. After a start, the backup takes a moment to open its line.
	reportedPause = 2 * time.Second
)

var (
	errNoBackup  = errors.New("the broker has no continuous backup; start it with --backup-to")
	errOnlyReads = errors.New("the broker only reads --cold-from, so new messages stay on its disks")
	errNoTarget  = errors.New("the broker has no target for cold messages; start it with --backup-to or --cold-from")
	errWaits     = errors.New("the log takes no records of the cold tier now")
)

// stream is the worker's state for one stream. The goroutine of its step owns it.
type stream struct {
	tier  *Tier
	host  *state.Host
	queue *queue.Queue
	*queue.Tiering

	run   string // the folder of the run that this term may continue, or ""
	lost  bool   // the target lacks a sound fragment of local messages, so uploads begin again with the first of those
	pause time.Duration
	// doubtFrom is the first cold offset that has yet to be found in the target, while the log says that it has lost fragments.
	doubtFrom uint64

	oldest cold.Finder // has the names of those that expire next

	damaged bool // a reader has found a fragment of local messages damaged; guarded by the state lock
}

// streamOf returns the state for a stream. The state lock is held.
func (t *Tier) streamOf(h *state.Host, q *queue.Queue) *stream {
	tiering := q.AsStream().Tiering()
	s, ok := (*tiering.Worker()).(*stream)
	if !ok || s.tier != t {
		s = &stream{tier: t, host: h, queue: q, Tiering: tiering, oldest: cold.Finder{Store: t.cfg.Pool, Names: streamNames}}
		*tiering.Worker() = s
	}
	return s
}

// noteDamage has a stream uploaded again if a damaged fragment has messages that are still local. A listing cannot show the damage, so they
// would otherwise leave the disks.
func (t *Tier) noteDamage(h *state.Host, q *queue.Queue, o cold.Object) {
	h.LockQueues()
	defer h.UnlockAndDispatch()
	logged := q.AsStream().State()
	if run := logged.Cold.RunAt(logged.First); run != nil && run.Folder == o.Folder && logged.First < o.End.Offset {
		s := t.streamOf(h, q)
		s.damaged = true
		s.Reexamine()
	}
}

func (s *stream) locked(use func()) {
	s.host.LockQueues()
	defer s.host.UnlockAndDispatch()
	use()
}

// step uploads, sheds and expires what is due. A failed expiry does not hold the uploads back.
func (s *stream) step(ctx context.Context) {
	t := s.tier
	var rules queue.Rules
	s.locked(func() {
		rules = s.queue.Rules()
		s.lost, s.damaged = s.lost || s.damaged, false
	})
	job := t.problems.begin(s, Problem{Kind: Storing, VHost: s.host.Name, Queue: s.queue.Name}, s.host, s.queue)
	var wait queue.TieringWait
	began := time.Now()
	storing, expiring := errWaits, errWaits
	if t.cfg.MayAppend() {
		var pending int64
		pending, storing = s.store(ctx, rules.LocalBytes)
		wait, expiring = s.expire(ctx, &rules)
		if wait.Pending = pending; expiring == nil {
			expiring = s.checkDoubted(ctx)
		}
	}
	err := cmp.Or(storing, expiring)
	if isTransient(storing) || isTransient(expiring) {
		s.pause = min(max(2*s.pause, firstPause), longestPause)
		wait.Until = t.cfg.Now() + s.pause.Milliseconds()
		if s.pause+time.Since(began) < reportedPause || errors.Is(err, errWaits) || ctx.Err() != nil || t.term().Ended() {
			err = nil
		}
	} else {
		s.pause = 0
	}
	s.report(job, err)
	s.locked(func() { s.Examined(wait) })
}

// isTransient reports whether an error may pass without a restart.
func isTransient(err error) bool {
	return err != nil && !errors.Is(err, errNoBackup) && !errors.Is(err, errOnlyReads) && !errors.Is(err, errNoTarget)
}

func (s *stream) report(j *job, err error) {
	if t := s.tier; j.end(err) && t.problems.isOnly(Storing) { // an outage concerns all streams
		t.cfg.Logger.Warn("a stream's old messages cannot be moved to the target", "queue", s.queue.Name, "vhost", s.host.Name, "error", err)
	}
}

// store uploads the stream, and keeps some bytes of it on the disks, unless those are negative. It returns how many may then be pending.
func (s *stream) store(ctx context.Context, keep int64) (pending int64, err error) {
	t := s.tier
	if keep < 0 {
		return 0, nil
	} else if t.diskShort.Load() {
		keep = 0
	}
	pending = min(max(keep, leastFragment), cold.FragmentBytes)
	if err = s.upload(ctx, pending); err == nil {
		err = s.shed(ctx, keep)
	}
	if err != nil {
		return 0, err
	}
	return pending, nil
}

// log logs a change of the cold part, and applies it.
func (s *stream) log(change *cold.Part) error { return s.note(&queue.StreamState{Cold: change}) }

// logDoubt logs whether the target may lack cold messages, unless the log says so already. A later term then goes on reporting a loss.
func (s *stream) logDoubt(doubts bool) error {
	logged := s.queue.AsStream().State()
	if logged.DoubtsCold() == doubts {
		return nil
	}
	return s.note(&queue.StreamState{Cold: new(cold.Part), ColdDoubts: logged.ColdDoubts + 1})
}

func (s *stream) note(change *queue.StreamState) error {
	if !s.tier.cfg.MayAppend() {
		return errWaits
	}
	return state.NoteStream(s.tier.term(), s.host, s.queue, change)
}

// shed removes the uploaded messages beyond a size from the disks.
//
// Their fragments were read back before the log got them. The removal follows those notes in the log, so no sync can keep it without them.
func (s *stream) shed(ctx context.Context, keep int64) error {
	var shed queue.Shed
	var ok bool
	var from uint64
	var part *cold.Part
	s.locked(func() {
		if !s.damaged {
			shed, ok = s.Surplus(keep)
		}
		from, part = s.LocalStart().Offset, s.queue.AsStream().State().Cold
	})
	if !ok {
		return nil
	}
	if err := s.checkStored(ctx, part, from, shed.After.First); err != nil {
		return err
	}
	// A target that lacks older messages may be an outdated copy of the real one, so it gets no only copy while the disk has room.
	if err := s.checkDoubted(ctx); err != nil && !s.tier.diskShort.Load() {
		return err
	}
	if !s.tier.cfg.MayAppend() {
		return errWaits
	}
	return s.host.ShedStream(s.tier.term(), s.queue, &shed)
}

// checkStored checks that the broker's own target lists the fragments for the offsets from from to before end. They may have been uploaded
// days ago, or to a disk that has been unmounted since. It also looks for the message before them, and logs a doubt if that is missing.
func (s *stream) checkStored(ctx context.Context, part *cold.Part, from, end uint64) error {
	t := s.tier
	if err := t.cfg.Writer.Verify(ctx); err != nil {
		return err
	}
	finder := cold.Finder{Store: t.cfg.Pool, Names: streamNames}
	if from > part.First.Offset {
		if _, err := finder.Check(ctx, part, from-1, from); errors.Is(err, cold.ErrMissing) && !s.queue.AsStream().State().DoubtsCold() {
			s.doubtFrom = 0
			if err := s.logDoubt(true); err != nil {
				return err
			}
		} else if err != nil && !errors.Is(err, cold.ErrMissing) {
			return err
		}
	}
	_, err := finder.Check(ctx, part, from, end)
	if errors.Is(err, cold.ErrMissing) {
		if err := s.logDoubt(true); err != nil {
			return err
		}
		s.lost, s.doubtFrom = true, 0
		t.cfg.Logger.Error("the target has lost objects of a stream; the messages that the disks still have are uploaded again",
			"queue", s.queue.Name, "vhost", s.host.Name, "error", err)
	}
	return err
}

// checkDoubted keeps a loss among the problems until the cold messages that it may concern are back, or have expired.
func (s *stream) checkDoubted(ctx context.Context) (err error) {
	logged, pool := s.queue.AsStream().State(), s.tier.cfg.Pool
	if !logged.DoubtsCold() {
		return nil
	} else if pool == nil {
		return errNoTarget
	}
	finder := cold.Finder{Store: pool, Names: 1000}
	if s.doubtFrom, err = finder.Check(ctx, logged.Cold, max(s.doubtFrom, logged.Oldest()), logged.First); err != nil {
		return fmt.Errorf("messages that have left the disks cannot be read: %w", err)
	}
	return s.logDoubt(false)
}
