package state

import (
	"fmt"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Apply makes a change that the log holds, now or at recovery. What it returns matters at recovery
// only: what was checked before commit does not fail.
func (h *Host) Apply(c *Change, lsn segment.LSN, at int64) error {
	r := h.Topology.Router
	switch c.Op {
	case DeclareExchange:
		return h.applyDeclareExchange(c.Exchange)
	case DeleteExchange:
		err := h.unlinkExchange(c.Exchange.Name)
		h.dropHolding()
		return err
	case declareHolding:
		return h.applyDeclareHolding(c, lsn)
	case DeclareQueue:
		return h.applyDeclareQueue(c, lsn, at)
	case DeleteQueue:
		h.applyDeleteQueue(&c.Queue)
		return nil
	case PauseQueue, ResumeQueue:
		h.applyPause(&c.Queue, c.Op == PauseQueue)
		return nil
	case PurgeQueue:
		return nil
	case RestoreQueue:
		h.applyRestoreQueue(c, lsn)
		return nil
	case NoteStream:
		h.applyStream(c)
		return nil
	case Bind:
		if q, ok := r.Queue(c.Binding.Destination); ok {
			c.Binding.Destination = q.Name // the same text, kept once
		}
		_, err := r.Bind(c.Binding)
		return err
	case Unbind:
		_, err := r.Unbind(c.Binding)
		h.dropHolding()
		return err
	case PutPolicy, DeletePolicy:
		return h.applyPolicy(c, at)
	}
	return fmt.Errorf("operation %q cannot be applied to a virtual host", c.Op)
}

func (h *Host) applyDeclareQueue(c *Change, lsn segment.LSN, at int64) error {
	d := c.Queue
	if d.ID == 0 {
		d.ID = segment.QueueID(lsn)
	}
	if _, ok := h.Topology.Router.Queue(d.Name); ok {
		return nil // told again by a topology snapshot or a replay
	}
	d.Quorum = !d.Stream && h.settingsOf(&d).Type == policy.Quorum
	d.User = h.declarers.add(d.User)
	q, err := h.of.newQueue(d, c.horizon, h.Queues.Agenda)
	if err != nil {
		return err
	}
	h.Queues.Lock()
	defer h.Unlock()
	// The time is only for the queue's own life, which a restart begins anew: nothing of it is recovered.
	q.SetRules(h.rulesOf(&d), at)
	q.Pause(c.paused)
	if c.untimed {
		q.Retime()
	}
	h.Queues.ByID[d.ID] = q
	return h.Topology.Router.AddQueue(d.Name, q)
}

func (h *Host) applyPause(d *queue.Declaration, paused bool) {
	if q, ok := h.Topology.Router.Queue(d.Name); ok && q.ID == d.ID {
		h.Queues.Lock()
		defer h.Unlock()
		q.Pause(paused)
	}
}

func (h *Host) applyDeleteQueue(d *queue.Declaration) {
	if h.of.Replaying {
		h.of.Deleted[d.ID] = struct{}{}
	}
	q, ok := h.Topology.Router.Queue(d.Name)
	if !ok || q.ID != d.ID { // at recovery the name may have been used again already
		return
	}
	h.unlinkQueue(d.Name)
	h.declarers.remove(q.User)
	delete(h.Topology.rebound, q)
	h.dropHolding()
	h.Queues.Lock()
	defer h.Unlock()
	delete(h.Queues.ByID, q.ID)
	if consumers := q.Delete(); h.served != nil {
		h.served.Cancelled(q, consumers)
	}
	h.of.drop(q.ID)
}
