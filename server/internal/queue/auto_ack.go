package queue

import "github.com/millrace-mq/millrace/segment"

// AutoAck is a message that was delivered without an ack, and stays in flight until its connection has read it from the log: see
// [Agenda.DeferAutoAck]. Either Remove or Postpone must follow.
type AutoAck struct {
	queue   *Queue
	session *Session
	by      *ConsumerRef
	tag     Tag
	entry   entry
}

// IsFor reports whether d is the message's delivery.
func (a *AutoAck) IsFor(d *Delivery) bool { return a.tag == d.Tag && a.session == d.Session }

// Remove removes the message from its queue.
func (a *AutoAck) Remove() { a.queue.remove(a.entry, segment.RemovedAutoAcked, a.by) }

// Postpone keeps a message that could not be read, and makes it ready again later.
func (a *AutoAck) Postpone() { a.queue.postponed.add(a.queue, a.entry) }

// autoAck settles a delivery that the client will not ack. The caller passes d to the outlet next.
func (q *Queue) autoAck(d *Delivery, e entry) {
	by := d.Session.refOf(q, d.Consumer)
	d.StillQueued = q.agenda.DeferAutoAck != nil && q.Durable && !e.transient &&
		q.agenda.DeferAutoAck(d.Session, AutoAck{q, d.Session, by, d.Tag, e})
	if !d.StillQueued {
		q.remove(e, segment.RemovedAutoAcked, by)
	} else if q.rules.Groups {
		q.keys.grouped().letFollow(d.Consumer, e)
	}
}
