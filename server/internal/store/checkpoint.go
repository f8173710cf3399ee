package store

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Checkpointer stores the index regularly, so that a restart has little to replay. After each checkpoint it lets the log recycle old
// files.
//
// A checkpoint is fuzzy. Mark and topology are taken at one moment; then the queues are copied one by one while work goes on. So the
// index may be ahead of the mark for some queues. That is harmless, because applying a record twice is. But the index must never be
// ahead of the log on disk: before the commit, the log is synced beyond all that was copied.
type Checkpointer struct {
	data *Store

	asleep atomic.Bool   // there is nothing to store
	kick   chan struct{} // capacity 1: it must not sleep on

	// Owned by the goroutine, and by Close when that has ended.
	topology storedTopology
	// streams are those of which there is an object, with what it says: nil as long as that is not known.
	streams map[segment.QueueID]*queue.StreamState
	pause   time.Duration // before the next try, after the last has failed; else 0
	rebuild indexRebuild

	last atomic.Uint64 // the last record when the last checkpoint was written
}

// After a failed checkpoint the next is tried soon, and then less and less often.
const (
	checkpointRetry    = time.Second
	checkpointRetryMax = 8 * time.Second
)

// journalPatience is how long a checkpoint waits for the journal. It must end: on a full disk the journal waits for the space that this
// checkpoint frees.
const journalPatience = time.Second

func newCheckpointer(d *Store) *Checkpointer {
	return &Checkpointer{data: d, kick: make(chan struct{}, 1), streams: make(map[segment.QueueID]*queue.StreamState)}
}

func (c *Checkpointer) Run(stop <-chan struct{}) {
	look := min(250*time.Millisecond, c.data.cfg.CheckpointEvery)
	timer := time.NewTimer(look)
	defer timer.Stop()
	written, at := time.Now(), c.data.Log.Written()
	for {
		select {
		case <-stop:
			return
		case <-c.kick:
			timer.Reset(look)
			continue
		case <-timer.C:
		}
		if c.data.cfg.Failed() == nil && c.due(time.Since(written), c.data.Log.Written()-at) {
			if c.try() {
				c.data.Compactor.wake()
			}
			written, at = time.Now(), c.data.Log.Written()
		}
		c.asleep.Store(true)
		if c.hasWork() {
			c.asleep.Store(false)
			timer.Reset(look)
		}
	}
}

// Notice wakes the checkpointer if there is something to store again. While there is nothing, it has no timer of its own. It is called
// after each sync and each look for alarms.
func (c *Checkpointer) Notice() {
	if c.asleep.Load() && c.hasWork() && c.asleep.CompareAndSwap(true, false) {
		signal(c.kick)
	}
}

// hasWork reports whether a checkpoint may become due.
func (c *Checkpointer) hasWork() bool {
	d := c.data
	return uint64(d.Log.Last()) != c.last.Load() || d.indexDamaged.Load() || d.Index.Damage() != nil || d.cfg.Journal.Blocked()
}

// due reports whether to write a checkpoint, given the time since the last one and the bytes appended since.
func (c *Checkpointer) due(since time.Duration, volume int64) bool {
	d := c.data
	if c.pause > 0 {
		return since >= c.pause
	}
	d.MarkIndexDamaged(d.Index.Damage())
	if d.indexDamaged.Load() {
		return true
	}
	return (since >= d.cfg.CheckpointEvery || volume >= d.cfg.CheckpointBytes) && (uint64(d.Log.Last()) != c.last.Load() || d.cfg.Journal.Blocked())
}

// try writes a checkpoint. It logs the first of several failures, and their end.
func (c *Checkpointer) try() bool {
	d := c.data
	err := c.rebuildIndex()
	if err == nil {
		err = c.Write()
	}
	if err != nil {
		d.MarkIndexDamaged(err)
		if c.pause == 0 {
			d.cfg.Logger.Error("checkpoint failed; it will be retried. Until then the log grows, and a restart takes longer", "error", err)
		}
		c.pause = min(max(2*c.pause, checkpointRetry), checkpointRetryMax)
		return false
	}
	if c.pause > 0 {
		d.cfg.Logger.Info("checkpoints work again")
	}
	c.pause = 0
	c.finishRebuild()
	return true
}

// Write stores one checkpoint and retires log files that are no longer needed.
func (c *Checkpointer) Write() error {
	d := c.data
	d.checkpointing.Lock()
	defer d.checkpointing.Unlock()
	if err := d.Index.Resume(); err != nil {
		return err
	}
	ck := d.Index.Checkpoint()
	mark := c.copyTopology(ck)

	dropped := d.TakeDropped()
	floor := d.scanQueues(mark+1, func(h *state.Host, q *queue.Queue) { c.copyQueue(ck, h, q) })
	for _, id := range dropped {
		ck.DropQueue(id)
		if _, ok := c.streams[id]; ok {
			delete(c.streams, id)
			ck.DeleteObject(streamKey(id))
		}
	}

	// The log needs every settlement that the index has. Else an index rebuilt from the log would bring messages back.
	d.cfg.Journal.Await(journalPatience)
	// The index must not be ahead of the log on disk, which is all that a crash leaves.
	if err := d.Log.SyncTo(context.Background(), d.Log.Last()); err != nil {
		return err
	}
	// A stopped log may be synced up to its last record, and still lack settlements: the copied queues have those too that the
	// journal could not write.
	if err := d.cfg.Journal.Err(); errors.Is(err, wal.ErrStopped) {
		return err
	}
	if err := ck.Commit(mark); err != nil {
		return err
	}
	c.last.Store(uint64(mark))
	history, _ := d.history(d.logFiles())
	if err := d.Log.Retire(min(floor, history)); err != nil && !errors.Is(err, wal.ErrStopped) {
		d.cfg.Logger.Warn("log files could not be recycled", "error", err)
	}
	return nil
}

// WriteLast writes the checkpoint of a stop.
func (c *Checkpointer) WriteLast() error {
	err := c.Write()
	if err == nil || errors.Is(err, wal.ErrStopped) {
		return err
	}
	c.data.MarkIndexDamaged(err)
	return c.data.logIndexFailure("no checkpoint at shutdown; the next start replays more of the log", err)
}

// logIndexFailure logs a failure of the index at shutdown and returns nil: the log has everything, so the shutdown is clean. An offline
// broker gets the error, for it was opened to write the index.
func (d *Store) logIndexFailure(what string, err error) error {
	if err == nil || d.cfg.Offline {
		return err
	}
	d.cfg.Logger.Warn(what, "error", err)
	return nil
}

// copyQueue adds a queue's changes to a checkpoint.
func (c *Checkpointer) copyQueue(ck *index.Checkpoint, h *state.Host, q *queue.Queue) {
	c.data.MarkIndexDamaged(q.Err()) // other read errors are retried: see Reread
	for level := range q.Levels() {
		ck.Queue(level)
	}
	if q.Stream && c.streams[q.ID] != q.StreamState() {
		c.streams[q.ID] = q.StreamState()
		ck.PutObject(streamKey(q.ID), h.StreamPayload(q))
	}
}

// scanQueues calls visit for each queue, with its state lock held. It returns the oldest record that a queue holds or that a connection
// has yet to send, or limit if that is older.
func (d *Store) scanQueues(limit segment.LSN, visit func(*state.Host, *queue.Queue)) segment.LSN {
	floor := limit
	for _, h := range d.Hosts() {
		for q := range h.QueuesInTurn {
			for level := range q.Levels() {
				if head, ok := level.Head(); ok {
					floor = min(floor, head)
				}
			}
			visit(h, q)
		}
		floor = min(floor, h.Leader().SendingFloor())
	}
	return floor
}

// neededFrom returns the oldest record still needed. It reads the log's end first, because the scan may miss later publishes.
func (d *Store) neededFrom() segment.LSN {
	return d.scanQueues(d.Log.Last()+1, func(*state.Host, *queue.Queue) {})
}

// The kinds of the index's objects, in the order in which a start applies them.
const (
	snapshotObject byte = 'T' // the topology, in parts that are numbered from 0: see storedTopology
	streamObject   byte = 's' // what the log says of a stream besides its messages, by its queue's id
)

func streamKey(id segment.QueueID) index.ObjectKey {
	return index.ObjectKey{Kind: streamObject, ID: uint64(id)}
}

// found notes an object that a start has found.
func (c *Checkpointer) found(key index.ObjectKey, value []byte) {
	if key.Kind == streamObject {
		c.streams[segment.QueueID(key.ID)] = nil
	} else {
		c.topology.found(key.ID, value)
	}
}

// copyTopology takes the mark. If the topology has changed since the last checkpoint, it stores it as of the mark.
func (c *Checkpointer) copyTopology(ck *index.Checkpoint) segment.LSN {
	// Every record up to the mark is applied, or will be when its state lock, which is held by now, is released. The queues of a
	// virtual host that is being deleted are dropped before this lock is released.
	c.data.cfg.Deleting.Lock()
	v, mark, since, complete := c.data.TakeView()
	c.data.cfg.Deleting.Unlock()
	if c.data.stopping() && c.topology.changes+len(since) > 0 {
		complete = false // older versions can open a folder with a whole topology
	}
	c.topology.update(ck, &v, since, complete)
	return mark
}
