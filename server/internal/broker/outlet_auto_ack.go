package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// In a cluster, an auto-ack removes a message from every node, although only the leader's copy may be damaged. So a durable message stays
// in its queue until the connection's writer has read it. It leaves before the write to the socket, so a client never finds a message in
// the queue that it has received. Checking it before the delivery would read it twice, and wait for the disk under the state lock.

// autoAcks has a connection's auto-acks that wait for its writer. The writer works in order, so counts tell which deliveries it has read.
type autoAcks struct {
	sent  atomic.Uint64 // deliveries that were sent or dropped
	first atomic.Uint64 // the number of waiting[next], or 0; it spares the writer the lock while nothing is due

	// Guarded by the state lock.
	passed   uint64 // deliveries that the sink was given
	waiting  []numberedAutoAck
	next     int  // the earlier entries of waiting are finished
	searched int  // postponeLocked has passed the earlier entries
	closed   bool // the writer has ended
}

type numberedAutoAck struct {
	queue.AutoAck
	number uint64 // among all deliveries of the connection, from 1; 0 once it is postponed
}

// deferAutoAck implements queue.Agenda.DeferAutoAck.
func deferAutoAck(s *queue.Session, ack queue.AutoAck) bool {
	o := s.Outlet().(*Outlet)
	a := o.autoAcks
	if a.closed {
		return false
	}
	number := a.passed + uint64(len(o.pending)) + 1
	if a.waiting = append(a.waiting, numberedAutoAck{ack, number}); len(a.waiting) == 1 {
		a.first.Store(number)
	}
	return true
}

// Sending records that the connection has read its next unsent deliveries from the log, and is about to write them. It may take the state
// lock. [Outlet.Sent] must still follow.
func (o *Outlet) Sending(messages int) {
	a := o.autoAcks
	if a == nil {
		return
	}
	if first, read := a.first.Load(), a.sent.Load()+uint64(messages); first != 0 && first <= read {
		o.conn.vhost.LockQueues()
		a.removeUpToLocked(read)
		o.conn.vhost.UnlockAndDispatch()
	}
}

// LeftToNextLeader reports whether a delivery must be dropped, because its auto-ack can no longer be logged. The client would get it twice.
// It may take the state lock.
func (o *Outlet) LeftToNextLeader(d *queue.Delivery) bool { return d.StillQueued && o.leaveIfLate(d) }

func (o *Outlet) leaveIfLate(d *queue.Delivery) bool {
	vh := o.conn.vhost
	if ended := vh.broker.term.Ended(); ended || !vh.broker.handover.closed.Load() {
		return ended
	}
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	return o.postponeLocked(d) // Drain may or may not have written its last journal, so the message must not be removed
}

func (a *autoAcks) removeUpToLocked(number uint64) {
	for ; a.next < len(a.waiting) && a.waiting[a.next].number <= number; a.next++ {
		if w := &a.waiting[a.next]; w.number != 0 {
			w.Remove()
		}
	}
	if a.next < len(a.waiting) {
		a.first.Store(a.waiting[a.next].number)
	} else {
		a.first.Store(0)
	}
	if a.next > len(a.waiting)/2 {
		a.waiting, a.next, a.searched = slices.Delete(a.waiting, 0, a.next), 0, 0
	}
}

// postponeLocked keeps the message of an unsent delivery in its queue, and reports whether it was still there.
func (o *Outlet) postponeLocked(d *queue.Delivery) bool {
	a := o.autoAcks
	for i := max(a.next, a.searched); i < len(a.waiting); i++ {
		if w := &a.waiting[i]; w.IsFor(d) {
			w.Postpone()
			*w, a.searched = numberedAutoAck{}, i+1
			return true
		}
	}
	return false
}

// closeAutoAcks removes the messages that the connection will never send. They are lost, as on a single node.
func (o *Outlet) closeAutoAcks() {
	if a := o.autoAcks; a != nil {
		o.conn.vhost.LockQueues()
		defer o.conn.vhost.UnlockAndDispatch()
		a.closed = true
		a.removeUpToLocked(a.passed)
	}
}
