package queue

import (
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// ConsumerRef identifies a consumer in the log: a subscription, or a channel that uses basic.get. Settle records refer
// to a consumer record, which the broker writes when the consumer starts and repeats when the last one is too old. The exported fields are
// immutable; the state lock guards the rest.
type ConsumerRef struct {
	Queue   *Queue
	Session *Session
	// Consumer is the subscription, nil for basic.get.
	Consumer *Consumer

	first, named segment.LSN // its first and latest consumer records, or 0
	generation   uint64      // of the latest record; chosen by the broker

	groups [segment.SettleWait + 1]int32 // index of its journal group for each reason; only a hint
}

// Named returns the LSN and generation of the latest consumer record, and the LSN of the first. All are 0 if there is none.
func (ref *ConsumerRef) Named() (lsn segment.LSN, generation uint64, first segment.LSN) {
	return ref.named, ref.generation, ref.first
}

// SetNamed notes that a consumer record has been logged.
func (ref *ConsumerRef) SetNamed(lsn segment.LSN, generation uint64) {
	ref.named, ref.generation = lsn, generation
	if ref.first == 0 {
		ref.first = lsn
	}
}

// addStart lists a new consumer for the log. The list is not drained while the disk is full, and it keeps connections in memory, so ended
// consumers are removed whenever it has doubled. A consumer of a queue that is not durable is logged only with its first settlement.
func (a *Agenda) addStart(ref *ConsumerRef) {
	if !ref.Queue.Durable {
		return
	}
	const minSweep = 256
	if len(a.starts) >= max(a.sweepAt, minSweep) {
		a.starts = slices.DeleteFunc(a.starts, (*ConsumerRef).gone)
		a.sweepAt = 2 * len(a.starts)
	}
	a.starts = append(a.starts, ref)
}

// gone reports whether the consumer will take nothing more.
func (ref *ConsumerRef) gone() bool {
	if ref.Consumer != nil {
		return ref.Consumer.queue == nil
	}
	return ref.Queue.deleted || ref.Session.closed
}

// TakeStarts appends up to limit newly started consumers to dst. It skips those that have already ended, so a short-lived consumer is
// logged only if a journal record refers to it.
func (a *Agenda) TakeStarts(dst []*ConsumerRef, limit int) []*ConsumerRef {
	n := 0
	for taken := 0; n < len(a.starts) && taken < limit; n++ {
		if ref := a.starts[n]; !ref.gone() {
			dst = append(dst, ref)
			taken++
		}
	}
	a.starts = slices.Delete(a.starts, 0, n)
	return dst
}

// refOf returns the log's reference to the consumer of a delivery.
func (s *Session) refOf(q *Queue, c *Consumer) *ConsumerRef {
	if c != nil {
		return c.ref
	}
	return s.getters[q]
}

// beginGetting registers the channel as a basic.get consumer of a queue, once.
func (s *Session) beginGetting(q *Queue) {
	if s.getters[q] != nil {
		return
	}
	const minSweep = 16
	if len(s.getters) >= max(s.sweepAt, minSweep) { // remove deleted queues whenever the map has doubled
		maps.DeleteFunc(s.getters, func(q *Queue, _ *ConsumerRef) bool { return q.deleted })
		s.sweepAt = 2 * len(s.getters)
	}
	if s.getters == nil {
		s.getters = make(map[*Queue]*ConsumerRef)
	}
	ref := &ConsumerRef{Queue: q, Session: s}
	s.getters[q] = ref
	q.agenda.addStart(ref)
}
