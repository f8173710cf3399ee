package amqp1test

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// Link is a client's link.
type Link struct {
	Session *Session
	Name    string
	Handle  uint32
	// Attached and Detached are the broker's attach and detach, once they have been handled.
	Attached      *amqp1.Attach
	Detached      *amqp1.Detach
	DeliveryCount uint32
	// Deliveries and Flows hold what has been handled and not yet returned by Receive and AwaitFlow.
	Deliveries []*Delivery
	Flows      []*amqp1.Flow

	role       amqp1.Role
	settled    bool   // the client sends settled
	limit      uint32 // the delivery count at which the credit ends
	highest    uint32 // the highest limit that the client has granted
	partial    *Delivery
	sentDetach bool
}

// To returns the attach of a publisher. An empty address makes the link anonymous.
func To(address string, capabilities ...amqp1.Symbol) amqp1.Attach {
	return amqp1.Attach{
		Role: amqp1.Sender, SenderSettleMode: amqp1.Mixed, InitialDeliveryCount: amqp1.Some[uint32](0),
		Source: &amqp1.Source{}, Target: &amqp1.Target{Terminus: amqp1.Terminus{Address: address, Capabilities: capabilities}},
	}
}

// From returns the attach of a consumer that settles its deliveries.
func From(address string, capabilities ...amqp1.Symbol) amqp1.Attach {
	return amqp1.Attach{
		Role: amqp1.Receiver, Source: &amqp1.Source{Terminus: amqp1.Terminus{Address: address, Capabilities: capabilities}},
		Target: &amqp1.Target{},
	}
}

// Sender attaches the link that [To] describes.
func (s *Session) Sender(address string, capabilities ...amqp1.Symbol) *Link {
	s.Conn.t.Helper()
	return s.Attach(To(address, capabilities...))
}

// Receiver attaches the link that [From] describes. It has no credit yet.
func (s *Session) Receiver(address string, capabilities ...amqp1.Symbol) *Link {
	s.Conn.t.Helper()
	return s.Attach(From(address, capabilities...))
}

// Attach attaches a link on the lowest free handle, which the broker must accept. A link without a name gets one.
func (s *Session) Attach(a amqp1.Attach) *Link {
	s.Conn.t.Helper()
	l := s.Offer(a)
	if l.refused() {
		l.AwaitDetach()
		s.Conn.failf("the link is refused: %w", cause(l.Detach(true).Error))
	}
	return l
}

// ExpectRefusal attaches a link, which the broker must refuse with the given condition.
func (s *Session) ExpectRefusal(a amqp1.Attach, condition amqp1.Symbol) *amqp1.Error {
	s.Conn.t.Helper()
	l := s.Offer(a)
	if !l.refused() {
		s.Conn.failf("the link is accepted, want %s", condition)
	}
	return l.ExpectDetach(condition)
}

// Offer sends an attach and waits for the broker's, which may be a refusal.
func (s *Session) Offer(a amqp1.Attach) *Link {
	s.Conn.t.Helper()
	for a.Handle = 0; s.links[a.Handle] != nil; {
		a.Handle++
	}
	a.Name = cmp.Or(a.Name, fmt.Sprintf("link-%d-%d", s.Channel, a.Handle))
	count := a.InitialDeliveryCount.Value
	l := &Link{
		Session: s, Name: a.Name, Handle: a.Handle, DeliveryCount: count, limit: count,
		role: a.Role, settled: a.SenderSettleMode == amqp1.Settled,
	}
	s.links[l.Handle] = l
	s.Send(&a)
	s.Await("attach", func() bool { return l.Attached != nil })
	l.highest = l.limit
	return l
}

func (l *Link) refused() bool {
	return l.role == amqp1.Sender && l.Attached.Target == nil || l.role == amqp1.Receiver && l.Attached.Source == nil
}

// Await handles frames until done returns true.
func (l *Link) Await(what string, done func() bool) {
	l.Session.Conn.t.Helper()
	l.Session.Conn.await(what, done, l.failed)
}

func (l *Link) failed() error {
	if l.Detached != nil {
		return fmt.Errorf("the link is detached: %w", cause(l.Detached.Error))
	}
	return l.Session.failed()
}

// Detach detaches the link, or answers the broker's detach. It returns the broker's.
func (l *Link) Detach(closed bool) *amqp1.Detach {
	l.Session.Conn.t.Helper()
	if !l.sentDetach {
		l.sentDetach = true
		l.Session.Send(&amqp1.Detach{Handle: l.Handle, Closed: closed})
		l.AwaitDetach()
		delete(l.Session.links, l.Handle)
	}
	return l.Detached
}

// AwaitDetach waits for the broker's detach.
func (l *Link) AwaitDetach() *amqp1.Detach {
	l.Session.Conn.t.Helper()
	l.Await("detach", func() bool { return l.Detached != nil })
	return l.Detached
}

// ExpectDetach waits for the broker to close the link with the given condition, and answers.
func (l *Link) ExpectDetach(condition amqp1.Symbol) *amqp1.Error {
	c := l.Session.Conn
	c.t.Helper()
	err := c.wantError("detach", l.AwaitDetach().Error, condition)
	if !l.Detach(true).Closed {
		c.failf("the link is detached with %s, but not closed", condition)
	}
	return err
}

// Remaining returns the link's credit.
func (l *Link) Remaining() int { return int(int32(l.limit - l.DeliveryCount)) }

// Flow sends a flow, after filling in the session's fields, the handle and the delivery count. Without a credit, it states the current one.
func (l *Link) Flow(f amqp1.Flow) {
	f.Handle, f.DeliveryCount = amqp1.Some(l.Handle), amqp1.Some(l.DeliveryCount)
	f.LinkCredit = amqp1.Some(f.LinkCredit.Or(uint32(max(0, l.Remaining()))))
	if l.role == amqp1.Receiver {
		l.limit = l.DeliveryCount + f.LinkCredit.Value
		l.highest = later(l.highest, l.limit)
	}
	l.Session.Flow(f)
}

// Credit sets a consumer's credit.
func (l *Link) Credit(n uint32) { l.Flow(amqp1.Flow{LinkCredit: amqp1.Some(n)}) }

// AwaitFlow returns the broker's next flow for the link.
func (l *Link) AwaitFlow() *amqp1.Flow {
	l.Session.Conn.t.Helper()
	l.Await("a flow", func() bool { return len(l.Flows) > 0 })
	return shift(&l.Flows)
}

// Echo discards the link's flows, asks for its state, and returns the next flow.
func (l *Link) Echo() *amqp1.Flow {
	l.Session.Conn.t.Helper()
	l.Session.Conn.Poll()
	l.Flows = nil
	l.Flow(amqp1.Flow{Echo: true})
	return l.AwaitFlow()
}

// Drain grants credit with drain, and returns all deliveries that precede the broker's answer.
func (l *Link) Drain(credit uint32) []*Delivery {
	l.Session.Conn.t.Helper()
	l.Flow(amqp1.Flow{LinkCredit: amqp1.Some(credit), Drain: true})
	for !l.AwaitFlow().Drain {
	}
	all := l.Deliveries
	l.Deliveries = nil
	return all
}

// Receive returns the next delivery.
func (l *Link) Receive() *Delivery {
	l.Session.Conn.t.Helper()
	l.Await("a delivery", func() bool { return len(l.Deliveries) > 0 })
	return shift(&l.Deliveries)
}

// Take grants one credit and returns the next delivery.
func (l *Link) Take() *Delivery {
	l.Session.Conn.t.Helper()
	l.Credit(1)
	return l.Receive()
}

func (l *Link) handleFlow(f *amqp1.Flow) {
	l.Flows = append(l.Flows, f)
	if l.role == amqp1.Sender {
		l.limit = f.DeliveryCount.Value + f.LinkCredit.Value
	} else if f.DeliveryCount.Set {
		l.DeliveryCount = later(l.DeliveryCount, f.DeliveryCount.Value)
	}
}

func (l *Link) handleTransfer(t *amqp1.Transfer, payload []byte) error {
	if l.partial == nil {
		if int32(l.highest-l.DeliveryCount) <= 0 {
			return errors.New("the broker has exceeded the link's credit")
		}
		if !t.DeliveryID.Set || t.DeliveryTag == nil || !t.MessageFormat.Set {
			return errors.New("the first transfer of a delivery lacks its id, tag or format")
		}
		l.DeliveryCount++
		l.partial = &Delivery{Link: l, ID: t.DeliveryID.Value}
	}
	d := l.partial
	d.Transfers, d.Payload = append(d.Transfers, t), append(d.Payload, payload...)
	if t.DeliveryID.Or(d.ID) != d.ID {
		return fmt.Errorf("delivery %d begins before delivery %d has ended", t.DeliveryID.Value, d.ID)
	}
	if t.More && !t.Aborted {
		return nil
	}
	if l.partial = nil; t.Aborted {
		return nil
	}
	l.Deliveries = append(l.Deliveries, d)
	return d.parse()
}

// First waits for credit, and returns the first transfer of a new delivery for [Session.Transfer].
func (l *Link) First() amqp1.Transfer {
	l.Session.Conn.t.Helper()
	l.Await("credit", func() bool { return l.Remaining() > 0 })
	id := l.Session.NextDeliveryID
	l.Session.NextDeliveryID++
	l.DeliveryCount++
	return amqp1.Transfer{
		Handle: l.Handle, DeliveryID: amqp1.Some(id), DeliveryTag: binary.BigEndian.AppendUint32(nil, id),
		MessageFormat: amqp1.Some[uint32](0), Settled: amqp1.Some(l.settled),
	}
}

// Send sends a message within the credit, the window and the frame size, and returns its delivery id. It is unsettled unless the link
// sends settled.
func (l *Link) Send(message []byte) uint32 {
	l.Session.Conn.t.Helper()
	return l.SendIn(nil, message)
}

// SendIn is Send in a transaction.
func (l *Link) SendIn(txn, message []byte) uint32 {
	s := l.Session
	s.Conn.t.Helper()
	const overhead = 128 // of a frame and its transfer
	room := int(s.Conn.Opened.MaxFrameSize.Or(1<<20)) - overhead
	t := l.First()
	for t.State.TxnID, t.More = txn, true; t.More; {
		l.Await("an open window", func() bool { return s.RemoteWindow() > 0 })
		n := min(room, len(message))
		t.More = n < len(message)
		s.Transfer(t, message[:n])
		message = message[n:]
	}
	return t.DeliveryID.Value
}

// Outcome waits for the outcome of one of the link's deliveries.
func (l *Link) Outcome(id uint32) amqp1.State {
	l.Session.Conn.t.Helper()
	l.Await("an outcome", func() bool { return l.Session.outcomes[id] != nil })
	return l.Session.outcomes[id].State
}

// Publish sends messages, and waits until the broker has accepted them all.
func (l *Link) Publish(messages ...[]byte) {
	l.Session.Conn.t.Helper()
	var ids []uint32
	for _, m := range messages {
		ids = append(ids, l.Send(m))
	}
	for _, id := range ids {
		if state := l.Outcome(id); state.Code != amqp1.CodeAccepted {
			l.Session.Conn.failf("delivery %d is %s, not accepted: %w", id, state.Code, cause(state.Error))
		}
		delete(l.Session.outcomes, id)
	}
}

// ExpectRejection sends a message, which the broker must reject with the given condition.
func (l *Link) ExpectRejection(message []byte, condition amqp1.Symbol) *amqp1.Error {
	l.Session.Conn.t.Helper()
	state := l.Outcome(l.Send(message))
	return l.Session.Conn.wantError(state.Code.String(), state.Error, condition)
}
