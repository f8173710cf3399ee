package queue

import "github.com/millrace-mq/millrace/segment"

// A consumer may annotate a message that it returns or rejects (A1-OUT-16), and may say when it is to be delivered again (A1-OUT-17).
// Annotations are kept in memory until the message leaves its queue, so a restart loses them. The time becomes a wait, which is logged.

// Annotations is what consumers have added to a message. The queue does not read it. It never changes.
type Annotations struct{ Encoded []byte }

const (
	// MaxAnnotations is the most bytes of annotations on one message.
	MaxAnnotations = 64 << 10
	// MaxAllAnnotations is the most memory that the annotations of a virtual host may take.
	MaxAllAnnotations = 16 << 20
	// annotationsOverhead estimates the memory of a message's annotations beyond their bytes.
	annotationsOverhead = 96
)

func (a *Annotations) memory() int {
	if a == nil {
		return 0
	}
	return len(a.Encoded) + annotationsOverhead
}

// annotated is the part of a queue that has consumers' annotations and requested delays. Its maps are nil while both are empty.
type annotated struct {
	of  map[segment.LSN]*Annotations
	due map[segment.LSN]int64 // of deliveries that are about to return
}

// Annotate replaces the annotations of a delivery that is about to be settled with the result of edit, unless edit is nil. Unless due is 0,
// a return of the delivery makes the message wait until then. If the result exceeds a limit, the former annotations stay and Annotate
// reports false. A delivery that is not outstanding, or is from a stream, is ignored.
func (s *Session) Annotate(tag Tag, edit func(encoded []byte) []byte, due int64) (kept bool) {
	var q *Queue
	var lsn segment.LSN
	s.unacked.one(tag, false, func(u *unsettled) {
		if !u.returned && !u.queue.deleted {
			q, lsn = u.queue, u.entry.lsn
		}
	})
	if q == nil || edit == nil && due == 0 {
		return true
	}
	if !q.annotated.inUse() {
		q.annotated = annotated{of: make(map[segment.LSN]*Annotations), due: make(map[segment.LSN]int64)}
	}
	if due != 0 {
		q.annotated.due[lsn] = due
	}
	if edit == nil {
		return true
	}
	former := q.annotated.of[lsn]
	next := &Annotations{edit(former.Bytes())}
	grown := next.memory() - former.memory()
	if len(next.Encoded) > MaxAnnotations || q.agenda.annotations+grown > MaxAllAnnotations {
		q.annotated.trim()
		return false
	}
	q.annotated.of[lsn] = next
	q.agenda.annotations += grown
	return true
}

// Bytes returns the encoded annotations. a may be nil.
func (a *Annotations) Bytes() []byte {
	if a == nil {
		return nil
	}
	return a.Encoded
}

// AnnotationBytes returns the memory that the annotations of the virtual host's messages take.
func (a *Agenda) AnnotationBytes() int { return a.annotations }

func (a *annotated) inUse() bool { return a.of != nil }

func (a *annotated) get(lsn segment.LSN) *Annotations {
	if !a.inUse() { // saves each delivery a call into the runtime
		return nil
	}
	return a.of[lsn]
}

// dueAgain returns the time before which a consumer does not want a returning message to be delivered, or 0.
func (a *annotated) dueAgain(lsn segment.LSN) int64 {
	if !a.inUse() {
		return 0
	}
	return a.due[lsn]
}

// forgetDue is called for a delivery that has returned.
func (a *annotated) forgetDue(lsn segment.LSN) {
	if a.inUse() {
		delete(a.due, lsn)
		a.trim()
	}
}

// forget is called for an entry that leaves the queue.
func (a *annotated) forget(agenda *Agenda, lsn segment.LSN) {
	agenda.annotations -= a.of[lsn].memory()
	delete(a.of, lsn)
	a.forgetDue(lsn)
}

// forgetRange forgets the messages within [from, to] that have left the queue.
func (a *annotated) forgetRange(q *Queue, from, to segment.LSN) {
	eachRemoved(q, a.of, from, to, func(lsn segment.LSN) { a.forget(q.agenda, lsn) })
}

// trim releases the maps once they are empty, because a map does not shrink.
func (a *annotated) trim() {
	if len(a.of)+len(a.due) == 0 {
		*a = annotated{}
	}
}
