package state

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// apply applies a change that the log holds. Its error matters only in a replay, because a leader checks changes before appending them.
func (h *Host) apply(c *Change, lsn segment.LSN, at int64) error {
	r := RouterOf(h)
	defer h.chargeRouter(r.Footprint())
	exchanges := r.CountExchanges()
	switch c.Op {
	case schema.DeclareExchange:
		if c.prepared.exchange == nil {
			h.prepare(c)
		}
		_, err := r.Declare(*c.prepared.exchange)
		return err
	case schema.DeleteExchange:
		err := r.UnlinkExchange(c.Exchange.Name, h.unlinkLimit())
		h.dropHolding(exchanges)
		return err
	case schema.DeclareHolding:
		return h.applyDeclareHolding(c, lsn)
	case schema.DeclareQueue:
		return h.applyDeclareQueue(c, lsn, at)
	case schema.DeleteQueue:
		h.pinChange(c, lsn, at)
		h.holdRemoval(c, lsn) // first, so that the messages are never unprotected
		h.applyDeleteQueue(&c.Queue, c.HostName != "")
		h.dropHolding(exchanges)
	case schema.PauseQueue, schema.ResumeQueue:
		h.applyPause(&c.Queue, c.Op == schema.PauseQueue)
	case schema.PurgeQueue:
		h.pinChange(c, lsn, at)
		h.holdRemoval(c, lsn)
	case schema.NoteRemoval:
		h.pinChange(c, lsn, at)
	case schema.ReleaseWaiting, schema.CancelWaiting: // their settle records have the effect
	case schema.RestoreQueue:
		h.pinChange(c, lsn, at)
		h.applyRestoreQueue(c, lsn)
	case schema.NoteStream:
		h.applyStream(c)
	case schema.Bind:
		if q, ok := r.Queue(c.Binding.Destination); ok {
			c.Binding.Destination = q.Name // share the string
		}
		_, err := r.Bind(c.Binding)
		return err
	case schema.Unbind:
		_, err := r.Unbind(c.Binding)
		h.dropHolding(exchanges)
		return err
	case schema.PutPolicy, schema.DeletePolicy:
		return h.applyPolicy(c, lsn, at)
	default:
		return fmt.Errorf("operation %q cannot be applied to a virtual host", c.Op)
	}
	return nil
}

func (h *Host) applyDeclareQueue(c *Change, lsn segment.LSN, at int64) error {
	d := c.Queue
	if d.ID == 0 {
		d.ID = segment.QueueID(lsn)
	}
	if _, ok := h.Topology.Router.Queue(d.Name); ok {
		return nil // repeated by a topology snapshot or a replay
	}
	if c.prepared.rules == nil {
		h.prepare(c)
	}
	d.Quorum = !d.Stream && c.prepared.quorum
	d.User = h.declarers.add(d.User)
	q, err := h.of.newQueue(d, c.horizon, c.gaps, h.Queues.Agenda)
	if err != nil {
		return err
	}
	h.Memory.charge(router.Footprint{}, queueFootprint(&d))
	h.LockQueues()
	defer h.UnlockAndDispatch()
	// The time only starts the queue's expiry timer, which restarts with the broker.
	q.SetRules(*c.prepared.rules, at)
	q.SetEarlierTTLs(c.earlierTTLs)
	q.Pause(c.paused)
	if c.untimed {
		q.Retime()
	}
	if d.Stream && c.Queue.ID == 0 { // a snapshot has the stream's state
		h.skipLostOffsets(q, lsn, at)
	}
	h.addQueueLocked(q)
	return RouterOf(h).AddQueue(d.Name, q)
}

// addQueueLocked registers a new queue. The state lock is held.
func (h *Host) addQueueLocked(q *queue.Queue) {
	h.Queues.ByID[q.ID] = q
	for level := range q.Levels() {
		h.Queues.pager.Add(level)
	}
}

func (h *Host) applyPause(d *queue.Declaration, paused bool) {
	if q, ok := h.Topology.Router.Queue(d.Name); ok && q.ID == d.ID {
		h.LockQueues()
		defer h.UnlockAndDispatch()
		q.Pause(paused)
	}
}

// applyDeleteQueue deletes a queue. withHost says that the deletion of the virtual host follows.
func (h *Host) applyDeleteQueue(d *queue.Declaration, withHost bool) {
	if r := h.of.recovery(); r != nil {
		r.deleted[d.ID] = struct{}{} // even if the index no longer has the queue
	}
	q, ok := h.Topology.Router.Queue(d.Name)
	if !ok || q.ID != d.ID { // in a replay, the name may already belong to a newer queue
		return
	}
	RouterOf(h).UnlinkQueue(d.Name, h.unlinkLimit())
	h.declarers.remove(q.User)
	h.Memory.releaseQueue(q)
	delete(h.Topology.rebound, q)
	h.Successors.replace(q, nil)
	h.LockQueues()
	defer h.UnlockAndDispatch()
	delete(h.Queues.ByID, q.ID)
	h.chargeWhileHeld(q)
	if consumers := q.Delete(); !withHost {
		h.leader.Cancelled(q, consumers)
	} else if len(consumers) > 0 {
		h.Queues.unnotified = append(h.Queues.unnotified, cancellation{q, consumers})
	}
	h.Windows.reviewLocked(q)
	h.of.drop(q.ID)
}

// newQueue creates a queue. In a recovery it loads the queue's entries, of all priority levels, from the index. horizon comes from a topology
// snapshot and may be stale, so it counts only if the index has nothing.
func (s *State) newQueue(d queue.Declaration, horizon segment.LSN, gaps segment.Gaps, agenda *queue.Agenda) (*queue.Queue, error) {
	var levels map[byte]*index.Queue
	if r := s.recovery(); r != nil {
		if base := r.loaded[d.ID]; base != nil {
			return queue.New(d, base, agenda), nil
		}
		var err error
		if levels, err = s.Index.LoadLevels(d.ID); err != nil && !errors.Is(err, index.ErrNoQueue) {
			return nil, err
		}
	}
	base := levels[0]
	if base == nil {
		base = s.Index.NewQueue(d.ID)
	}
	q := queue.New(d, base, agenda)
	for level, entries := range levels {
		if level != 0 {
			q.AddLevel(entries)
		}
	}
	if len(levels) == 0 && d.Durable {
		q.Horizon().Replay(horizon, gaps)
	}
	return q, nil
}
