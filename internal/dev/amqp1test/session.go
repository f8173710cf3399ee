package amqp1test

import (
	"errors"
	"fmt"
	"math"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// Session is a client's session. A test may change its counters to send frames that break the rules.
type Session struct {
	Conn    *Conn
	Channel uint16
	// Begun and Ended are the broker's begin and end, once they have been handled.
	Begun *amqp1.Begin
	Ended *amqp1.End
	// Window is the incoming window that each flow states.
	Window                                         uint32
	NextIncomingID, NextOutgoingID, NextDeliveryID uint32
	// Dispositions holds the broker's dispositions as a sender that AwaitDisposition has not returned yet.
	Dispositions []*amqp1.Disposition

	firstID       uint32
	incomingLimit uint32 // the broker's transfer ids are below it
	outgoingLimit uint32 // and ours
	sentEnd       bool
	flows         int                           // without a handle
	links, remote map[uint32]*Link              // by our handle, and by the broker's
	outcomes      map[uint32]*amqp1.Disposition // of our unsettled deliveries; nil until it comes
}

// Begin begins a session with a large window.
func (c *Conn) Begin() *Session {
	c.t.Helper()
	return c.BeginWith(amqp1.Begin{IncomingWindow: 1 << 30, OutgoingWindow: 1 << 30})
}

// BeginWith begins a session on the lowest free channel. Delivery ids start at its next-outgoing-id.
func (c *Conn) BeginWith(begin amqp1.Begin) *Session {
	c.t.Helper()
	id := begin.NextOutgoingID
	s := &Session{
		Conn: c, Window: begin.IncomingWindow, NextOutgoingID: id, NextDeliveryID: id, firstID: id,
		links: map[uint32]*Link{}, remote: map[uint32]*Link{}, outcomes: map[uint32]*amqp1.Disposition{},
	}
	for c.sessions[s.Channel] != nil {
		s.Channel++
	}
	c.sessions[s.Channel] = s
	s.Send(&begin)
	c.Await("begin", func() bool { return s.Begun != nil })
	return s
}

// Send sends frames on the session's channel, and takes no note of them.
func (s *Session) Send(frames ...amqp1.Performative) { s.Conn.Send(s.Channel, frames...) }

// Await handles frames until done returns true.
func (s *Session) Await(what string, done func() bool) {
	s.Conn.t.Helper()
	s.Conn.await(what, done, s.failed)
}

func (s *Session) failed() error {
	if s.Ended != nil {
		return fmt.Errorf("the session has ended: %w", cause(s.Ended.Error))
	}
	return s.Conn.failed()
}

// End ends the session, or answers the broker's end.
func (s *Session) End() *amqp1.End {
	s.Conn.t.Helper()
	if !s.sentEnd {
		s.sentEnd = true
		s.Send(&amqp1.End{})
		s.AwaitEnd()
		delete(s.Conn.sessions, s.Channel)
	}
	return s.Ended
}

// AwaitEnd waits for the broker's end.
func (s *Session) AwaitEnd() *amqp1.End {
	s.Conn.t.Helper()
	s.Await("end", func() bool { return s.Ended != nil })
	return s.Ended
}

// ExpectEnd waits for an end with the given condition, and answers it.
func (s *Session) ExpectEnd(condition amqp1.Symbol) *amqp1.Error {
	s.Conn.t.Helper()
	err := s.Conn.wantError("end", s.AwaitEnd().Error, condition)
	s.End()
	return err
}

// Flow sends a flow, after filling in the session's fields.
func (s *Session) Flow(f amqp1.Flow) {
	f.NextIncomingID, f.IncomingWindow = amqp1.Some(s.NextIncomingID), s.Window
	f.NextOutgoingID, f.OutgoingWindow = s.NextOutgoingID, math.MaxInt32
	s.incomingLimit = later(s.incomingLimit, s.NextIncomingID+s.Window)
	s.Send(&f)
}

// later returns the later of two sequence numbers.
func later(a, b uint32) uint32 {
	if int32(b-a) > 0 {
		return b
	}
	return a
}

// Sync asks for the session's state, and waits for a flow without a handle. Unless that flow was already on its way, the broker has
// then handled all earlier frames.
func (s *Session) Sync() {
	s.Conn.t.Helper()
	s.Conn.Poll()
	before := s.flows
	s.Flow(amqp1.Flow{Echo: true})
	s.Await("the answer to an echo", func() bool { return s.flows > before })
}

// RemoteWindow returns how many more transfers the broker allows. It is negative if the client has sent too many.
func (s *Session) RemoteWindow() int { return int(int32(s.outgoingLimit - s.NextOutgoingID)) }

// Transfer sends one transfer, whatever the window and the credit. Unless it is settled, [Session.Outcome] can wait for its outcome.
func (s *Session) Transfer(t amqp1.Transfer, payload []byte) {
	if t.DeliveryID.Set && !t.Settled.Value {
		s.outcomes[t.DeliveryID.Value] = nil
	}
	s.NextOutgoingID++
	s.Conn.note("C", s.Channel, &t, payload)
	s.Conn.Raw(RawFrame(s.Channel, append(t.Append(nil), payload...)...))
}

// Answered returns the broker's disposition for one of the client's deliveries, or nil if none has been handled.
func (s *Session) Answered(id uint32) *amqp1.Disposition { return s.outcomes[id] }

// Outcome waits for the outcome of one of the client's deliveries.
func (s *Session) Outcome(id uint32) amqp1.State {
	s.Conn.t.Helper()
	s.Await("an outcome", func() bool { return s.outcomes[id] != nil })
	return s.outcomes[id].State
}

// Settle settles a range of the broker's deliveries.
func (s *Session) Settle(first, last uint32, state amqp1.State) {
	s.Send(&amqp1.Disposition{Role: amqp1.Receiver, First: first, Last: amqp1.Some(last), Settled: true, State: state})
}

// AwaitDisposition returns the broker's next disposition as a sender.
func (s *Session) AwaitDisposition() *amqp1.Disposition {
	s.Conn.t.Helper()
	s.Await("a disposition", func() bool { return len(s.Dispositions) > 0 })
	return shift(&s.Dispositions)
}

func shift[E any](queue *[]E) E {
	first := (*queue)[0]
	*queue = (*queue)[1:]
	return first
}

func (s *Session) handle(f Frame) error {
	if s.Ended != nil {
		return fmt.Errorf("got %s after end", f.Performative.Code())
	}
	switch p := f.Performative.(type) {
	case *amqp1.End:
		s.Ended = p
	case *amqp1.Attach:
		for _, l := range s.links {
			if l.Attached == nil && l.Name == p.Name && l.role != p.Role {
				s.remote[p.Handle], l.Attached = l, p
				if p.Role == amqp1.Sender {
					l.DeliveryCount, l.limit = p.InitialDeliveryCount.Value, p.InitialDeliveryCount.Value
				}
				break
			}
		}
	case *amqp1.Detach:
		if l := s.remote[p.Handle]; l != nil {
			l.Detached = p
			delete(s.remote, p.Handle)
		}
	case *amqp1.Flow:
		s.outgoingLimit = p.NextIncomingID.Or(s.firstID) + p.IncomingWindow
		if !p.Handle.Set {
			s.flows++
		} else if l := s.remote[p.Handle.Value]; l != nil {
			l.handleFlow(p)
		}
	case *amqp1.Transfer:
		if s.NextIncomingID == s.incomingLimit {
			return errors.New("the broker has exceeded the session's window")
		}
		if s.NextIncomingID++; s.remote[p.Handle] == nil {
			return fmt.Errorf("got a transfer for handle %d, which is not attached", p.Handle)
		}
		return s.remote[p.Handle].handleTransfer(p, f.Payload)
	case *amqp1.Disposition:
		return s.handleDisposition(p)
	}
	return nil
}

func (s *Session) handleDisposition(d *amqp1.Disposition) error {
	if d.Role == amqp1.Sender {
		s.Dispositions = append(s.Dispositions, d)
		return nil
	}
	span := d.Last.Or(d.First) - d.First
	if int(span) >= max(1<<16, len(s.outcomes)) {
		return fmt.Errorf("got a disposition for %d deliveries", span)
	}
	for i := range span + 1 {
		if earlier, sent := s.outcomes[d.First+i]; sent && earlier == nil {
			s.outcomes[d.First+i] = d
		}
	}
	return nil
}
