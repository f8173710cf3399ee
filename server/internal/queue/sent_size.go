package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
)

// Some protocols count byte credit in what they send, headers included. The index knows only the size of a body, so the broker measures the
// next messages in the log, without the state lock: see [Agenda.TakeSizeRequest]. The messages stay ready meanwhile, and other consumers
// may take them first. Nothing is measured while the byte credit is unlimited, as it is for most clients.

// sentSizes is the state of a consumer that counts bytes as sent.
type sentSizes struct {
	measure func(segment.Record) uint32
	known   map[segment.LSN]uint32
	awaited segment.LSN // the message for which a SizeRequest is due; 0 if none is
}

// A request measures up to measureBatch messages, and a consumer remembers about maxSizes results.
const (
	measureBatch = 64
	maxSizes     = 4 * measureBatch
)

// UseSentCredit is like UseCredit, but the consumer starts without byte credit too, and a message costs as many bytes as measure says.
// measure is called by another goroutine, and must always give the same result for one record.
func (c *Consumer) UseSentCredit(measure func(segment.Record) uint32) {
	c.credit, c.sizes = &Credit{}, &sentSizes{measure: measure}
}

// cost returns the byte credit that a message takes. ok is false if the message must be measured first.
func (c *Consumer) cost(lsn segment.LSN, body uint32) (bytes int64, ok bool) {
	if c.sizes == nil || int64(body) > c.credit.Bytes && c.queue.stream.bundled() == 0 { // the whole message would not fit either; a bundle has only an average
		return int64(body), true
	}
	size, ok := c.sizes.known[lsn]
	return int64(size), ok
}

// requestSize has a message measured, unless the consumer already waits for another.
func (c *Consumer) requestSize(lsn segment.LSN) {
	if !c.awaitsSize() {
		c.sizes.awaited, c.queue.measuring = lsn, true
		c.queue.agenda.measuring = append(c.queue.agenda.measuring, c)
	}
}

func (c *Consumer) awaitsSize() bool { return c.sizes != nil && c.sizes.awaited != 0 }

// oldestUnmeasured returns the oldest message for whose size a consumer waits, or EveryRecord.
func (q *Queue) oldestUnmeasured() segment.LSN {
	oldest := EveryRecord
	for c := range q.consumers.each {
		if c.awaitsSize() {
			oldest = min(oldest, c.sizes.awaited)
		}
	}
	q.measuring = oldest != EveryRecord
	return oldest
}

// SizeRequest lists messages that must be measured for a consumer.
type SizeRequest struct {
	Measure func(segment.Record) uint32
	// Messages have the sizes of their bodies. The broker replaces the size of each message that it can read.
	Messages []Message
	// Offsets are those of the messages in a stream, and otherwise nil.
	Offsets []uint64
	// Fragment has their records if they are cold.
	Fragment *cold.Fragment

	consumer *Consumer
}

// TakeSizeRequest fills in the next request, and reports whether there is one. [SizeRequest.Answer] must follow.
func (a *Agenda) TakeSizeRequest(r *SizeRequest) bool {
	for len(a.measuring) > 0 {
		if c := takeFirst(&a.measuring); c.queue != nil {
			*r = SizeRequest{Measure: c.sizes.measure, Messages: r.Messages[:0], consumer: c}
			if c.queue.stream != nil {
				c.queue.stream.fillSizeRequest(r)
			} else {
				r.Messages = c.queue.appendUpcoming(r.Messages, c)
			}
			return true
		}
	}
	return false
}

// appendUpcoming appends the message that a consumer waits for, if it is still there, and those that are likely to follow.
func (q *Queue) appendUpcoming(dst []Message, c *Consumer) []Message {
	from := c.sizes.awaited
	if r := c.Reading; r != nil && len(r.chosen) > 0 && r.chosen[0].LSN == from {
		return append(dst, r.chosen[:min(len(r.chosen), measureBatch)]...)
	}
	for l, e, state := q.lanes.lookup(from); state != 0 && len(dst) < measureBatch; e, state = l.Seek(e.LSN+1, index.StateReady) {
		dst = append(dst, Message{LSN: e.LSN, Size: e.Size})
	}
	return dst
}

// Answer gives the consumer the sizes.
func (r *SizeRequest) Answer() {
	c, s := r.consumer, r.consumer.sizes
	if r.consumer, r.Fragment = nil, nil; c.queue == nil {
		return
	}
	if s.known == nil || len(s.known) >= maxSizes {
		s.known = make(map[segment.LSN]uint32)
	}
	for i, m := range r.Messages {
		if r.Offsets != nil {
			m.LSN = sizeKey(r.Offsets[i])
		}
		s.known[m.LSN] = m.Size
	}
	s.awaited, c.credit.tooLarge = 0, false
	c.wake()
	c.queue.agenda.schedule(c.queue) // a drain may wait for this
}
