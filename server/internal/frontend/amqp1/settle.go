package amqp1

import (
	"math"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// settlesAtOnce is how many settlements are staged at most. One disposition can cover millions of deliveries.
const settlesAtOnce = 8 << 10

// outcomeOf returns what a consumer's outcome does to its message (chapter 8.2). ok is false if the state is no outcome.
func outcomeOf(state *wire.State) (o queue.Outcome, ok bool) {
	switch code := state.Code; {
	case code == wire.CodeAccepted:
		return queue.Acked, true
	case code == wire.CodeRejected:
		return queue.Rejected, true
	case code == wire.CodeModified && state.UndeliverableHere:
		return queue.Declined, true
	case code == wire.CodeModified && state.DeliveryFailed:
		return queue.Failed, true
	case code == wire.CodeModified || code == wire.CodeReleased:
		return queue.Returned, true
	}
	return 0, false
}

func (s *session) disposition(d *wire.Disposition) error {
	if d.Role == wire.Sender { // it settles publishes, of which nothing is kept (A1-BAD-09)
		return nil
	}
	o, stated := outcomeOf(&d.State)
	switch code := d.State.Code; {
	case !stated && code != 0 && code != wire.CodeReceived:
		return s.fail(wire.Errorf(wire.InvalidField, "a disposition has a state that is not an outcome of a delivery"))
	case !stated && !d.Settled: // A1-OUT-33
		return nil
	}
	var buffer [2]span
	spans := s.sending.ids.appendSpans(buffer[:0], d.First, d.Last.Or(d.First))
	if d.State.InTransaction() {
		return s.settleIn(d, spans)
	}
	annotations := s.AnnotationsOf(d.State.Annotations, o)
	for _, p := range spans {
		if p.first == p.last && stated && !s.transactions.holds(p.first) { // as most clients do
			s.Annotate(p.first, annotations)
			s.settle(p.first, o)
			continue
		}
		s.eachPending(p.first, p.last, func(held queue.Pending) {
			if !stated {
				o = linkOf(held.Consumer).consumer.unstated
			}
			if !s.transactions.holds(held.Tag) {
				s.Annotate(held.Tag, annotations)
				s.settle(held.Tag, o)
			}
		})
	}
	if d.Settled {
		return nil
	}
	if err := s.conn.tryFlush(); err != nil { // the client forgets the deliveries when it sees the answer (A1-OUT-32)
		return err
	}
	s.conn.send(s.channel, &wire.Disposition{Role: wire.Sender, First: d.First, Last: d.Last, Settled: true, State: wire.State{Code: d.State.Code}})
	return nil
}

// settle stages the outcome of a delivery, which is ignored if the delivery is settled already (A1-OUT-31).
func (s *session) settle(tag queue.Tag, o queue.Outcome) {
	s.SettleIfPending(tag, o)
	if s.conn.settles++; s.conn.settles >= settlesAtOnce {
		s.conn.flushSettles()
	}
}

func (c *conn) flushSettles() {
	c.settles = 0
	_ = c.Client.FlushSettles() // SettleIfPending causes no errors
}

// eachPending calls do for the unsettled deliveries with tags from first to last, the oldest first.
func (s *session) eachPending(first, last queue.Tag, do func(queue.Pending)) {
	const most = 512
	c := s.conn
	if c.settles >= most { // repeating a range must not repeat the work
		c.flushSettles()
	}
	for {
		c.pending = s.Pending(c.pending[:0], first, last, most)
		for _, held := range c.pending {
			do(held)
			first = held.Tag + 1
		}
		clear(c.pending)
		if len(c.pending) < most {
			return
		}
	}
}

// outcomeAtEnd returns the outcome of a delivery that is unsettled when its link ends (A1-OUT-18, A1-OUT-19).
func (s *session) outcomeAtEnd(held queue.Pending, how ending) queue.Outcome {
	lost := linkOf(held.Consumer).consumer.lost
	switch _, sent := s.sending.ids.idOf(held.Tag); {
	case !sent || lost == queue.Returned:
		return queue.Untouched
	case how == endedByClient:
		return queue.Closed
	case lost == queue.Acked || lost == queue.Rejected || lost == queue.Declined:
		return lost
	}
	return queue.Abandoned
}

// settleAll settles the deliveries for which choose returns true, except those that a transaction has settled.
func (s *session) settleAll(choose func(queue.Pending) (queue.Outcome, bool)) {
	s.eachPending(1, math.MaxUint64, func(held queue.Pending) {
		if o, ok := choose(held); ok && !s.transactions.holds(held.Tag) {
			s.settle(held.Tag, o)
		}
	})
	s.conn.flushSettles()
}
