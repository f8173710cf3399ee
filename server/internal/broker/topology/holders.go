package topology

import "github.com/millrace-mq/millrace/server/internal/queue"

// hold gives a queue to a holder, unless that is nil. The topology lock is held, so no consumer is about to start.
func (h *Host) hold(q *queue.Queue, holder *queue.Holder) error {
	if holder == nil {
		return nil
	}
	h.LockQueues()
	defer h.UnlockAndDispatch()
	if !q.Usage().Hold(holder) {
		return h.locked(q.Name)
	}
	return nil
}

// EndHold is called when a queue's holder ends. It deletes an auto-delete queue, except a durable one while the broker stops.
// A durable queue also stays if the holder was interrupted by the stop or crash of another node.
func (h *Host) EndHold(q *queue.Queue, interrupted bool) {
	if q.AutoDelete && !(q.Durable && interrupted) && !(q.Durable && h.of.stopping()) {
		h.DeleteIf(q, func() bool { return true })
	}
	h.LockQueues()
	defer h.UnlockAndDispatch()
	q.Usage().EndHold(h.of.cfg.Now())
}
