package topology

import (
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Undo, backfill, rescue and seek all restore older messages to queues, in these steps:
//
//  1. the log's history is kept, which also lets one restore be made at a time;
//  2. package past finds the messages, without a lock;
//  3. the queues are told, and the log gets what has left them before (announce);
//  4. with the topology lock held, one batch makes the restore and the bindings that belong to it (restoreLocked, commit).

func (h *Host) history() past.History {
	cfg := &h.of.cfg
	return past.History{
		Log: cfg.Log(), Host: h.Host, Stop: cfg.Stop, Damaged: h.of.reportDamage, Replicated: cfg.Term.Cluster() != nil,
		Schedules: &h.of.schedules,
	}
}

// reportDamage tells the cluster that a search met damaged records. If other nodes have sound copies, the client should try there.
func (r *Registry) reportDamage(err error) error {
	if cluster := r.cfg.Term.Cluster(); cluster != nil && cluster.Damaged(err) {
		return group.ErrNotLeader
	}
	return nil
}

// announce tells queues of a restore: see [queue.Restores.Begin]. end must be called, after an error too.
func (h *Host) announce(queues ...*queue.Queue) (end func(), err error) {
	tell := func(do func(*queue.Restores)) {
		h.LockQueues()
		defer h.UnlockQuiet()
		for _, q := range queues {
			do(q.Restores())
		}
	}
	tell((*queue.Restores).Begin)
	return func() { tell((*queue.Restores).End) }, h.of.cfg.AwaitJournal()
}

// pauseTimeout limits the wait for a transfer. On a full disk, that transfer may wait for a checkpoint, which waits for the restore.
const pauseTimeout = 30 * time.Second

// PauseTransfers waits for the batches of moves and dead letters that are under way, and holds back further ones. resume is idempotent.
func (h *Host) PauseTransfers() (resume func(), err error) {
	paused, resumed := make(chan struct{}), make(chan struct{})
	resume = sync.OnceFunc(func() { close(resumed) })
	go func() {
		h.Transfers.Lock()
		close(paused)
		<-resumed
		h.Transfers.Unlock()
		h.of.cfg.Letters.Wake()
	}()
	select {
	case <-paused:
		return resume, nil
	case <-h.of.cfg.Stop:
	case <-time.After(pauseTimeout):
	}
	resume()
	return nil, refusal.Errorf(refusal.Precondition, "messages in vhost '%s' are still being moved or dead-lettered; try again", h.Name)
}

// targetOf returns the target of a restore: q, or if that is nil a queue that is yet to be declared. No lock may be held.
func (h *Host) targetOf(q *queue.Queue, d *queue.Declaration) past.Target {
	t := past.Target{Queue: q, Rules: queue.NoRules, Now: h.of.cfg.Now()}
	if q != nil {
		t.Rules = h.QueueRules(q)
	} else if !d.Stream { // whose limits are its retention
		h.Topology.Lock()
		defer h.Topology.Unlock()
		t.Rules = h.RulesOf(d)
	}
	return t
}

// fits reports whether a queue stays within its length limits if it gets some messages and loses others.
func (h *Host) fits(q *queue.Queue, m *state.Messages, leaving []segment.Range) bool {
	rules := h.QueueRules(q)
	if rules.MaxLength < 0 && rules.MaxBytes < 0 {
		return true
	}
	now, messages, bytes := h.of.cfg.Now(), 0, int64(0)
	for one := range m.All {
		if rules.Limits(&one, now) {
			messages, bytes = messages+1, bytes+int64(one.Size)
		}
	}
	h.LockQueues()
	defer h.UnlockQuiet()
	return messages == 0 || q.Deleted() || q.Limits().Fits(messages, bytes, leaving)
}

// admits refuses messages that a queue cannot take.
func (h *Host) admits(q *queue.Queue, m *state.Messages) error {
	h.LockQueues()
	defer h.UnlockQuiet()
	switch {
	case q.Deleted():
		return h.NoQueue(q.Name)
	case m.Count > 0 && !q.Limits().Admits(queue.Load{Messages: m.Count, Bytes: m.Bytes}):
		return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' has no room for %s (%d bytes), and rejects "+
			"messages over its limits; raise the limits first", q.Name, h.Name, units.Count(m.Count, "more message"), m.Bytes)
	}
	return nil
}

// restoreLocked returns the change that makes a restore, which cannot fail once the log has it.
func (c *Caller) restoreLocked(q *queue.Queue, r *state.Restore) (*state.Change, error) {
	h := c.Host
	if r.Messages.Bundles && !q.Stream {
		return nil, refusal.Errorf(refusal.Precondition, "messages of the stream protocol cannot be restored to queue '%s' in vhost '%s'; "+
			"delete it and undo the stream's deletion, or copy them with 'millrace replay'", q.Name, h.Name)
	}
	err := h.admits(q, r.Messages)
	if err == nil {
		err = h.prepareRestore(q, r.Messages)
	}
	return &state.Change{Op: schema.RestoreQueue, Queue: q.Declaration, Restore: r, By: c.author()}, err
}

// prepareRestore reads the parts of the index that a restore changes.
func (h *Host) prepareRestore(q *queue.Queue, m *state.Messages) (err error) {
	for i := 0; err == nil && i < len(m.Lists); i++ {
		h.LockQueues()
		err = q.PrepareRestore(&m.Lists[i])
		h.UnlockQuiet()
	}
	return err
}

// settleRestore waits until a restore is safe. The answer to the client relies on this sync, which covers the messages too.
func (h *Host) settleRestore() error { return h.of.settle(true, h.of.cfg.Log().Last()) }

// deletion is the change that deletes a queue, with what an undo needs to know. An exclusive queue cannot come back.
func (h *Host) deletion(q *queue.Queue, by access.Author) *state.Change {
	c := &state.Change{Op: schema.DeleteQueue, Queue: q.Declaration, By: by}
	if !q.Exclusive {
		applied := h.of.cfg.Log().Barrier()
		h.LockQueues()
		c.Removal = q.Removal(applied)
		h.UnlockQuiet()
	}
	return c
}
