package timeline

import (
	"encoding/binary"
	"math/bits"

	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Event is a kind of event that spans count. The order is part of the encoding.
type Event int

// The events. Those from Published to Dropped are counted only for virtual hosts.
const (
	Entered        Event = iota // messages that entered a queue
	Delivered                   // to consumers that acknowledge
	Acked                       // messages
	DeliveredNoAck              // to other consumers
	Got                         // by basic.get, to be acknowledged
	GotNoAck                    // by basic.get, without acknowledgement
	GotNothing                  // basic.get on an empty queue
	Redelivered                 // deliveries that were not the first
	Published                   // by clients
	Confirmed                   // to publishers
	Returned                    // unroutable and mandatory
	Dropped                     // unroutable
	Purged                      // messages
	Joined                      // consumers
	Left                        // consumers
	Policies                    // a policy changed a queue's rules
	Starts                      // of the broker
	Replayed                    // intervals with traffic that were sampled from records, not from clients
	eventKinds
)

// Events holds a number for each kind of event.
type Events [eventKinds]int64

// Consumed returns the number of messages that consumers have finished with.
func (e *Events) Consumed() int64 { return e[Acked] + e[DeliveredNoAck] + e[GotNoAck] }

// Add adds the numbers of o.
func (e *Events) Add(o *Events) {
	for i, n := range o {
		e[i] += n
	}
}

// Sub subtracts the numbers of o.
func (e *Events) Sub(o *Events) {
	for i, n := range o {
		e[i] -= n
	}
}

func (e *Events) hasMark() bool { return e[Purged]|e[Joined]|e[Left]|e[Policies]|e[Starts] != 0 }

// Depth is what one or several queues hold. Waiting messages are scheduled, retrying or parked.
type Depth struct{ Ready, Unacked, Consumers, Waiting int64 }

// Messages returns the number of all messages.
func (d Depth) Messages() int64 { return d.Ready + d.Unacked + d.Waiting }

func depthOf(d queue.Depth) Depth {
	return Depth{int64(d.Ready), int64(d.Unsettled), int64(d.Consumers), int64(d.Waiting)}
}

func (d Depth) plus(o Depth) Depth {
	return Depth{d.Ready + o.Ready, d.Unacked + o.Unacked, d.Consumers + o.Consumers, d.Waiting + o.Waiting}
}

func (d Depth) minus(o Depth) Depth {
	return Depth{d.Ready - o.Ready, d.Unacked - o.Unacked, d.Consumers - o.Consumers, d.Waiting - o.Waiting}
}

// Span is a time in which something happened. Within it, all numbers are taken to have changed steadily.
type Span struct {
	From, To      int64 // ms since 1970
	Before, After Depth
	Events        Events
}

// spanOf converts a closed change that ended at time to. It began at from, unless it knows better.
func spanOf(c *queue.Change, from, to int64) Span {
	if c.Since != 0 {
		from = c.Since
	}
	n := &c.Counts
	return Span{From: min(from, to), To: to, Before: depthOf(c.Before), After: depthOf(c.After), Events: Events{
		Entered: int64(n.Published), Delivered: int64(n.Delivered), Acked: int64(n.Acked), DeliveredNoAck: int64(n.DeliveredSettled),
		Got: int64(n.Got), GotNoAck: int64(n.GotSettled), GotNothing: int64(n.GotNothing), Redelivered: int64(n.Redelivered),
		Purged: int64(c.Purged), Joined: int64(c.Joined), Left: int64(c.Left), Policies: int64(c.Policies), Starts: int64(c.Starts),
	}}
}

func (s *Span) empty() bool { return s.Before == s.After && s.Events == Events{} }

func (s *Span) noteReplayed() {
	if s.Events[Entered]+s.Events[Acked] > 0 {
		s.Events[Replayed] = (s.To-s.From)/Interval + 1
	}
}

// extend merges the next span into s.
func (s *Span) extend(next *Span) {
	s.To, s.After = max(s.To, next.To), next.After
	s.Events.Add(&next.Events)
}

const spanNumbers = 8 + eventKinds

// numbers lists the depths and events in the order of the encoding. New numbers, events too, must come last.
func (s *Span) numbers() (all [spanNumbers]*int64) {
	n := copy(all[:], []*int64{&s.Before.Ready, &s.After.Ready, &s.Before.Unacked, &s.After.Unacked, &s.Before.Consumers, &s.After.Consumers})
	for i := range s.Events {
		all[n+i] = &s.Events[i]
	}
	all[n+len(s.Events)], all[n+len(s.Events)+1] = &s.Before.Waiting, &s.After.Waiting
	return all
}

func (s *Span) appendTo(dst []byte) []byte {
	numbers, mask := s.numbers(), uint64(0)
	for i, n := range numbers {
		if *n > 0 {
			mask |= 1 << i
		}
	}
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(s.From)), uint64(s.To-s.From))
	dst = binary.AppendUvarint(dst, mask)
	for _, n := range numbers {
		if *n > 0 {
			dst = binary.AppendUvarint(dst, uint64(*n))
		}
	}
	return dst
}

// maxNumber bounds decoded numbers, so that their sums cannot overflow.
const maxNumber = 1 << 48

// decodeSpans appends the spans of a value to dst, up to the first that is malformed. Of the spans that ended before time from it keeps
// only the last. It skips kinds of event that it does not know.
func decodeSpans(dst []Span, value []byte, from int64) []Span {
	d := uvarint.Reader{Rest: value}
	next := func() int64 { return int64(d.Number(maxNumber)) }
	for len(d.Rest) > 0 {
		s := Span{From: next()}
		s.To = s.From + next()
		numbers := s.numbers()
		for mask := uint64(next()); mask != 0; mask &= mask - 1 {
			if i, n := bits.TrailingZeros64(mask), next(); i < len(numbers) {
				*numbers[i] = n
			}
		}
		if d.Failed() {
			break
		}
		if s.To < from {
			dst = dst[:0]
		}
		dst = append(dst, s)
	}
	return dst
}
