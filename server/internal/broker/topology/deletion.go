package topology

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/deadletter"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// errNeedsEvacuation puts off the deletion of a queue until its messages have been dead-lettered.
var errNeedsEvacuation = errors.New("queue has messages to dead-letter")

// errInUseAgain ends the deletion of a queue that a client has begun to use while its messages were dead-lettered.
var errInUseAgain = errors.New("queue is in use again")

// DeleteOrphans deletes the auto-delete queues whose last consumer has left (QUEUE-11). Consumers that leave because the broker stops do
// not count: a clean stop keeps what a crash keeps.
func (h *Host) DeleteOrphans() {
	for _, q := range h.TakeOrphans() {
		h.DeleteIf(q, q.Usage().Unused)
	}
}

// TakeOrphans returns the queues that DeleteOrphans would delete, for a caller that passes them to DeleteUnused.
func (h *Host) TakeOrphans() []*queue.Queue {
	if h.of.stopping() {
		return nil
	}
	h.LockQueues()
	defer h.UnlockQuiet()
	return h.Queues.Agenda.TakeOrphaned()
}

// DeleteUnused deletes those of the queues that are unused. It is for the broker's own goroutines, so it does not wait for a queue whose
// messages are dead-lettered first.
func (h *Host) DeleteUnused(queues []*queue.Queue) {
	for _, q := range queues {
		h.deleteIf(q, access.Author{}, q.Usage().Unused)
	}
}

// DeleteIf deletes a queue unless that has happened already, or the condition, asked under the state
// lock, does not hold any more.
func (h *Host) DeleteIf(q *queue.Queue, condition func() bool) {
	h.awaitDeletion(h.deleteIf(q, access.Author{}, condition))
}

// DeleteBy deletes a queue unless that has happened already. by is zero unless an operator has asked for it.
func (h *Host) DeleteBy(q *queue.Queue, by access.Author) {
	h.awaitDeletion(h.deleteIf(q, by, func() bool { return true }))
}

func (h *Host) awaitDeletion(done <-chan struct{}) {
	if done != nil {
		select {
		case <-done:
		case <-h.of.cfg.Stop:
		}
	}
}

// deleteIf is DeleteIf without the wait for an evacuation. If it starts one, it returns a channel that is closed after the deletion.
func (h *Host) deleteIf(q *queue.Queue, by access.Author, condition func() bool) <-chan struct{} {
	h.Topology.Lock()
	defer h.Topology.Unlock()
	h.LockQueues()
	due, evacuates := !q.Deleted() && condition(), q.NeedsEvacuation()
	h.UnlockQuiet()
	if !due {
		return nil
	}
	report := func(err error) {
		if errors.Is(err, wal.ErrFull) {
			h.of.cfg.Alarms.Postpone(func() { h.deleteIf(q, by, condition) })
		} else if err != nil && !errors.Is(err, group.ErrNotLeader) {
			h.of.cfg.Logger.Error("queue not deleted", "queue", q.Name, "vhost", h.Name, "error", err)
		}
	}
	if !evacuates {
		_, err := h.commit(h.deletion(q, by))
		h.sweep()
		report(err)
		return nil
	}
	done := make(chan struct{})
	h.evacuateAndDelete(q, by, condition, func(_ segment.LSN, err error) {
		if !errors.Is(err, errInUseAgain) {
			report(err)
		}
		close(done)
	})
	return done
}

// evacuateAndDelete has the dead-letter worker move a queue's messages, delete the queue and call then. The deletion follows the dead
// letters in the log, so no crash keeps the one without the others. The queue stays if the condition, asked under the state lock, no longer
// holds by then.
func (h *Host) evacuateAndDelete(q *queue.Queue, by access.Author, condition func() bool, then func(deletion segment.LSN, err error)) {
	h.of.cfg.Letters.Evacuate(h.Host, q, func(err error) {
		var lsn segment.LSN
		h.Topology.Lock()
		h.LockQueues()
		due := condition()
		h.UnlockQuiet()
		if now, _ := h.Topology.Router.Queue(q.Name); now != q || h.Topology.Deleted { // deleted concurrently
			lsn, err = h.of.cfg.Log().Last(), nil
		} else if !due {
			err = errInUseAgain
		} else if err == nil {
			lsn, err = h.commit(h.deletion(q, by))
			h.sweep()
		}
		h.Topology.Unlock()
		if errors.Is(err, deadletter.ErrNotEvacuated) {
			err = refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' is not deleted: %v; try again, or purge it first", q.Name, h.Name, err)
		}
		then(lsn, err)
	})
}

// awaitEvacuation is evacuateAndDelete for a client, which waits. No lock may be held.
func (c *Caller) awaitEvacuation(q *queue.Queue, condition func() bool) (segment.LSN, error) {
	var lsn segment.LSN
	done := make(chan error, 1)
	c.Host.evacuateAndDelete(q, c.author(), condition, func(deletion segment.LSN, err error) {
		lsn = deletion
		done <- err
	})
	select {
	case err := <-done:
		if errors.Is(err, errInUseAgain) {
			err = c.Host.queueInUse(q.Name)
		}
		return lsn, err
	case <-c.Host.of.cfg.Stop:
		return 0, refusal.Errorf(refusal.Gone, "the broker is stopping; queue '%s' in vhost '%s' may not have been deleted", q.Name, c.Host.Name)
	}
}

func (h *Host) queueInUse(name string) error {
	return refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' in use", name, h.Name)
}

func (h *Host) needsEvacuation(q *queue.Queue) bool {
	h.LockQueues()
	defer h.UnlockQuiet()
	return q.NeedsEvacuation()
}
