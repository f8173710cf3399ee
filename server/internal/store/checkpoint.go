package store

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Checkpointer stores the index regularly, so that a restart has little to replay. After each checkpoint it retires old log files.
//
// A checkpoint is fuzzy. The mark and the topology are taken at one instant; the queues are then copied one by one while clients are
// served. Some queues may therefore be ahead of the mark, which is harmless because applying a record is idempotent. The index must never
// be ahead of the log on disk, so the log is synced past everything copied before the commit.
type Checkpointer struct {
	store *Store

	asleep atomic.Bool    // set while there is nothing to store
	kick   chan struct{}  // capacity 1; ends the sleep
	asked  chan chan bool // requests of WriteNow, each with room for the outcome

	// Owned by Run, and by the caller of WriteLast after Run has returned.
	topology storedTopology
	// streams holds the stored state of each stream that has an object in the index; nil if it has not been written since the start.
	streams map[segment.QueueID]*queue.StreamState
	pause   time.Duration // delay before the next attempt; 0 unless the last one failed
	rebuild indexRebuild

	forgetting forgetting

	last atomic.Uint64 // the mark of the last checkpoint
}

// A failed checkpoint is retried with exponential backoff.
const (
	checkpointRetry    = time.Second
	checkpointRetryMax = 8 * time.Second
)

// journalTimeout bounds a checkpoint's wait for the journal. On a full disk the journal waits for the space that the checkpoint frees.
const journalTimeout = time.Second

func newCheckpointer(s *Store) *Checkpointer {
	return &Checkpointer{
		store: s, kick: make(chan struct{}, 1), asked: make(chan chan bool), streams: make(map[segment.QueueID]*queue.StreamState),
		rebuild: indexRebuild{cfg: &s.cfg, state: s.State, index: s.IndexFolder},
	}
}

func (c *Checkpointer) Run(stop <-chan struct{}) {
	interval := min(250*time.Millisecond, c.store.cfg.CheckpointEvery)
	timer := time.NewTimer(interval)
	defer timer.Stop()
	written, at := time.Now(), c.store.Log.Written()
	for {
		select {
		case <-stop:
			return
		case <-c.kick:
			timer.Reset(interval)
			continue
		case outcome := <-c.asked:
			outcome <- c.store.cfg.Failed() == nil && c.try()
			c.store.Compactor.wake()
			continue
		case <-timer.C:
		}
		if c.store.cfg.Failed() == nil && c.due(time.Since(written), c.store.Log.Written()-at) {
			if c.try() {
				c.store.Compactor.wake()
			}
			chans.Signal(c.store.Scrubber.grown)
			written, at = time.Now(), c.store.Log.Written()
		}
		c.asleep.Store(true)
		if c.hasWork() {
			c.asleep.Store(false)
			timer.Reset(interval)
		}
	}
}

// writeNowTimeout bounds the wait for a checkpoint that a restore or a full disk holds up.
const writeNowTimeout = 30 * time.Second

// WriteNow has Run write a checkpoint, even if the log has not grown.
func (c *Checkpointer) WriteNow() error {
	ctx, cancel := chans.Until(context.Background(), c.store.cfg.Stop)
	defer cancel()
	timeout := time.AfterFunc(writeNowTimeout, cancel)
	defer timeout.Stop()
	outcome := make(chan bool, 1)
	select {
	case c.asked <- outcome:
	case <-ctx.Done():
	}
	select {
	case written := <-outcome:
		if written {
			return nil
		}
	case <-ctx.Done():
	}
	return notStarted{errors.New("no checkpoint can be written now")}
}

// Notice wakes an idle checkpointer, which has no timer, if there is work again. Call it after each sync and each check for alarms.
func (c *Checkpointer) Notice() {
	if c.asleep.Load() && c.hasWork() && c.asleep.CompareAndSwap(true, false) {
		chans.Signal(c.kick)
	}
}

// want asks for a checkpoint without waiting for it.
func (c *Checkpointer) want() {
	c.store.CheckpointWanted.Store(true)
	c.Notice()
}

// begin has Run write a checkpoint at once, without waiting for it. It returns false if Run is busy.
func (c *Checkpointer) begin() bool {
	select {
	case c.asked <- make(chan bool, 1):
		return true
	default:
		return false
	}
}

// hasWork reports whether a checkpoint may become due.
func (c *Checkpointer) hasWork() bool {
	s := c.store
	return uint64(s.Log.Last()) != c.last.Load() || c.forgetting.wanted.Load() || s.IndexFolder.isDamaged() || s.Index.Damage() != nil || c.mayFreeSpace() || s.Timeline.Backlog()
}

// mayFreeSpace reports whether a checkpoint is needed for a low disk, even if the log has not grown.
func (c *Checkpointer) mayFreeSpace() bool {
	return c.store.cfg.Journal.Blocked() || c.store.Floor.isFreeDue()
}

// due reports whether to write a checkpoint, given the time since the last one and the bytes appended since.
func (c *Checkpointer) due(since time.Duration, volume int64) bool {
	s := c.store
	if c.pause > 0 {
		return since >= c.pause
	}
	s.IndexFolder.MarkDamaged(s.Index.Damage())
	if s.IndexFolder.isDamaged() || c.forgetting.wanted.Load() {
		return true
	}
	wanted := s.CheckpointWanted.Swap(false)
	return (wanted || since >= s.cfg.CheckpointEvery || volume >= s.cfg.CheckpointBytes) &&
		(uint64(s.Log.Last()) != c.last.Load() || c.mayFreeSpace() || s.Timeline.Backlog())
}

// try writes a checkpoint. It logs the first of a series of failures, and the recovery.
func (c *Checkpointer) try() bool {
	s := c.store
	forgets := c.forgetting.wanted.Swap(false)
	err := c.rebuild.run(c.forgetStored, c.Write)
	if err == nil {
		err = c.write(forgets)
	}
	if err != nil && s.cfg.handingOver() {
		return false
	}
	if err != nil {
		s.IndexFolder.MarkDamaged(err)
		if c.pause == 0 {
			s.cfg.Logger.Error("checkpoint failed; it will be retried. Until then the log grows, and a restart takes longer", "error", err)
		}
		c.pause = min(max(2*c.pause, checkpointRetry), checkpointRetryMax)
		return false
	}
	if c.pause > 0 {
		s.cfg.Logger.Info("checkpoints have resumed")
	}
	c.pause = 0
	c.rebuild.finish()
	if forgets {
		c.forget()
	}
	return true
}

// Write stores one checkpoint and retires log files that are no longer needed.
func (c *Checkpointer) Write() error { return c.write(false) }

// write is Write. If forgets is set, the checkpoint has no deleted names.
func (c *Checkpointer) write(forgets bool) error {
	s := c.store
	s.checkpointing.Lock()
	defer s.checkpointing.Unlock()
	if err := s.Index.Resume(); err != nil {
		return err
	}
	unlogged, _ := s.Floor.raise() // before the mark, so that its record does not call for another checkpoint
	ck := s.Index.Checkpoint()
	mark := c.copyTopology(ck, forgets)

	dropped := s.TakeDropped()
	needed := s.queues.each(mark+1, func(h *state.Host, q *queue.Queue) { c.copyQueue(ck, h, q) })
	for _, id := range dropped {
		ck.DropQueue(id)
		c.dropStream(ck, id)
	}

	if repeats := s.CheckpointRepeats(needed); repeats != nil {
		ck.PutObject(repeatsKey, repeats)
	}

	s.Timeline.Checkpoint(ck, dropped, s.cfg.stopping())
	s.Arrivals.Save(ck, mark)

	before := s.Floor.protected(unlogged)
	if err := c.awaitLog(); err != nil {
		ck.Abandon() // a follower's state lives on in the leader that takes its place
		return err
	}
	if err := ck.Commit(mark); err != nil {
		return err
	}
	s.Timeline.Committed()
	s.Arrivals.Committed()
	if err := s.IndexFolder.unmarkSpilled(); err != nil {
		return err
	}
	c.last.Store(uint64(mark))
	// The holds for what the scan missed are applied only now. A floor that the compactor has logged meanwhile may not be synced.
	after := s.Floor.protected(unlogged)
	all := slices.Concat(s.Floor.promisedClaims(&before), s.Floor.allClaims(&after), []claims.Claim{claims.From(claims.Queue, needed)})
	if err := s.Log.Retire(claims.BoundsOf(all).RetireBelow); err != nil && !errors.Is(err, wal.ErrStopped) {
		s.cfg.Logger.Warn("log files could not be recycled", "error", err)
		s.Scrubber.findMissing()
	}
	return nil
}

// awaitLog waits until the log has all that the copied queues reflect. After an error the checkpoint must be given up.
func (c *Checkpointer) awaitLog() error {
	s, journal := c.store, c.store.cfg.Journal
	if s.cfg.Term.Cluster() != nil {
		return c.awaitCommittedJournal()
	}
	for done := false; !done; {
		// The log must have every settlement that the index has, or an index rebuilt from the log would bring messages back. A journal
		// that is only slow, because it waits for a horizon to be safe, is waited for again.
		done = journal.Await(journalTimeout) || journal.Blocked() || journal.Err() != nil || s.cfg.stopping()
		// The index must not be ahead of this disk, which is all that a crash leaves, nor of Safe, above which records may be replaced.
		// This fails once the term has ended, and so whenever the journal could not be written for that reason.
		if err := s.cfg.Term.AwaitSafeAndSynced(context.Background(), s.Log.Last()); err != nil {
			return err
		}
	}
	// A stopped log may be fully synced and still lack settlements that the copied queues reflect.
	if err := journal.Err(); errors.Is(err, wal.ErrStopped) {
		return err
	}
	return nil
}

// awaitCommittedJournal is awaitLog for a cluster's leader, which never goes on without the journal. Its index would lack messages that
// the other nodes still have, and it would retire their records. It gives up only if no later checkpoint can follow.
// A journal that waits for disk space makes the leader hand over.
func (c *Checkpointer) awaitCommittedJournal() error {
	s, journal := c.store, c.store.cfg.Journal
	for !journal.Await(journalTimeout) || journal.Err() != nil {
		if s.cfg.handingOver() {
			return group.ErrNotLeader
		}
		if err := journal.Err(); errors.Is(err, wal.ErrStopped) || errors.Is(err, wal.ErrClosed) {
			return err
		}
	}
	return s.cfg.Term.AwaitSafeAndSynced(context.Background(), s.Log.Last())
}

// WriteLast writes the checkpoint at shutdown.
func (c *Checkpointer) WriteLast() error {
	err := c.Write()
	if err == nil || errors.Is(err, wal.ErrStopped) {
		return err
	}
	c.store.IndexFolder.MarkDamaged(err)
	return c.store.IndexFolder.logFailure("no checkpoint at shutdown; the next start replays more of the log", err)
}

// copyQueue adds a queue's changes to a checkpoint.
func (c *Checkpointer) copyQueue(ck *index.Checkpoint, h *state.Host, q *queue.Queue) {
	c.store.IndexFolder.MarkDamaged(q.Err()) // other read errors are retried: see Reread
	for level := range q.Levels() {
		ck.Queue(level)
	}
	if q.Stream {
		c.copyStream(ck, h, q)
	}
}

// The kinds of the index's objects, in the order in which a start applies them.
const (
	snapshotObject byte = 'T' // the topology, in parts numbered from 0: see storedTopology
	streamObject   byte = 's' // a stream's first offset and consumer positions, by queue id
)

func streamKey(id segment.QueueID) index.ObjectKey {
	return index.ObjectKey{Kind: streamObject, ID: uint64(id)}
}

// repeatsKey holds [state.State.CheckpointRepeats]. No queue has the id 0, and older versions would take another kind for a part of the topology.
var repeatsKey = streamKey(0)

// found notes an object that recovery read from the index.
func (c *Checkpointer) found(key index.ObjectKey, value []byte) {
	if key.Kind == streamObject {
		c.streams[segment.QueueID(key.ID)] = nil
	} else {
		c.topology.found(key.ID, value)
	}
}

// forgetStored makes the next checkpoint store the topology and all streams again, because a new index lacks them.
func (c *Checkpointer) forgetStored() {
	c.topology.current = false
	clear(c.streams)
}

// copyTopology takes the mark. If the topology has changed since the last checkpoint, it stores it as of the mark.
func (c *Checkpointer) copyTopology(ck *index.Checkpoint, forgets bool) segment.LSN {
	// Every record up to the mark has been applied, or its writer holds the state lock and applies it before unlocking. Deleting ensures
	// that the queues of a deleted virtual host have been dropped.
	c.store.cfg.Deleting.Lock()
	v, mark, since, complete := c.store.TakeView()
	c.store.cfg.Deleting.Unlock()
	if (c.store.cfg.stopping() || forgets) && c.topology.changes+len(since) > 0 {
		complete = false // store the whole topology: the next start has less to apply, and deleted names are gone
	}
	c.topology.update(ck, &v, since, complete)
	return mark
}
