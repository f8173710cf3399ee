package amqp1

import (
	"sync/atomic"

	"github.com/valyala/bytebufferpool"

	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
)

// publisher is the part of a link on which the client sends.
type publisher struct {
	target      *node.Target // nil for a coordinator and the management node; immutable
	coordinator bool         // immutable
	bridged     bool         // the client is a shovel; immutable
	second      bool         // the client settles before the server does (A1-XFER-11)
	unconfirmed atomic.Int32

	credit  uint32 // messages that the client may still send. During an alarm it is told 0
	renewAt uint32 // the credit at which it is renewed
	size    int    // of its larger recent messages

	// The delivery that is being received.
	delivery delivery
	partial  *bytebufferpool.ByteBuffer // its payload so far; nil between deliveries
	reserved int                        // bytes of the virtual host's client memory for that
	checked  bool                       // nothing of it has arrived since the last check for stalls
}

// delivery is what the transfers of a message say about it. The slices borrow from the frame, unless the message has several.
type delivery struct {
	id      uint32
	tag     []byte
	txnID   []byte
	settled bool
	second  bool
}

// controlCredit is the credit of links to a coordinator or the management node. Their requests are handled one at a time.
const controlCredit = 100

func (l *link) openPublisher(a, answer *wire.Attach) (err error) {
	s, c := l.session, l.session.conn
	if a.Target == nil {
		return wire.Errorf(wire.InvalidField, "a sender's attach must have a target")
	}
	p := &publisher{size: assumedSize, coordinator: a.Target.Coordinator, second: a.ReceiverSettleMode == wire.Second}
	switch {
	case p.coordinator:
		answer.Target, err = openCoordinator(a.Target)
	case node.IsManagement(a.Target.Address):
		answer.Target, err = a.Target, checkPaired(a, answer)
	default:
		if p.target, err = c.nodes.OpenTarget(a, l.gone); err == nil {
			answer.Target, answer.OfferedCapabilities = p.target.Terminus, offer(a, capabilityDelay)
		}
	}
	if err != nil {
		return err
	}
	l.publisher, l.address, l.settleMode, l.maxMessageSize = p, answer.Target.Address, a.SenderSettleMode, c.cfg.MaxMessageSize
	if p.bridged = p.target != nil && offerHops(a, answer); p.bridged {
		l.maxMessageSize += uint64(message.BridgedSections.Bytes)
	}
	l.count.Store(a.InitialDeliveryCount.Value)
	s.countPublisher(p, 1)
	answer.Source, answer.MaxMessageSize = a.Source, l.maxMessageSize
	if !c.fits(answer) {
		return errAttachTooLarge
	}
	c.send(s.channel, answer)
	c.noticeAlarms()
	l.grantCredit()
	return nil
}

func (l *link) stopPublisher() {
	if p := l.publisher; p.partial != nil {
		l.session.transactions.dropMessage(p.delivery.txnID)
	}
	l.dropPartial()
	l.session.countPublisher(l.publisher, -1)
}

// fullCredit returns the credit that the publisher gets.
func (l *link) fullCredit() uint32 {
	if l.publisher.target == nil {
		return controlCredit
	}
	return l.creditForRoom(l.session.conn.cfg.LinkCredit)
}

// stores reports whether the link's messages take space. Requests and decisions do not, and may free some.
func (p *publisher) stores() bool { return p.target != nil && !p.target.Decides() }

// blocked reports whether an alarm or max-stored-bytes withholds the publisher's credit.
func (l *link) blocked() bool {
	c := l.session.conn
	return (c.storageFull || c.Facts().Blocked.Load()) && l.publisher.stores()
}

// grantCredit renews the publisher's credit, or withdraws it while the link is blocked.
func (l *link) grantCredit() {
	var credit uint32
	if !l.blocked() {
		credit = l.fullCredit()
		p := l.publisher
		p.credit = max(p.credit, credit) // messages may be on their way under a larger grant
		p.renewAt = p.credit - (credit+1)/2
	}
	count := l.count.Load()
	l.limit.Store(count + credit)
	l.session.sendFlow(wire.Flow{Handle: wire.Some(l.handle), DeliveryCount: wire.Some(count), LinkCredit: wire.Some(credit)})
}

// publisherFlow handles the flow of a client that sends. It may have given up credit by advancing its count.
func (l *link) publisherFlow(f *wire.Flow) {
	count := l.count.Load()
	advanced := f.DeliveryCount.Set && int32(f.DeliveryCount.Value-count) > 0 && l.publisher.partial == nil
	if advanced {
		l.count.Store(f.DeliveryCount.Value)
	}
	if advanced || f.Echo {
		l.grantCredit()
	}
}

func (s *session) transfer(t *wire.Transfer, payload []byte) error {
	if !s.countTransfer() {
		return s.fail(wire.Errorf(wire.WindowViolation, "a transfer exceeds the session's incoming window"))
	}
	l, err := s.link(t.Handle)
	if l == nil {
		return err
	}
	if why := l.checkTransfer(t, len(payload)); why != nil {
		s.transactions.dropMessage(t.State.TxnID)
		return l.fail(why)
	}
	p := l.publisher
	switch {
	case t.Aborted: // A1-XFER-05
	case t.More || p.partial != nil:
		if err = l.keep(payload); err != nil || t.More {
			return l.failUnlessFatal(err)
		}
		err = l.receive(p.partial.B)
		if err == nil && p.reserved > frontend.LargeMessage { // the reservation covers the copy in the batch too
			err = s.conn.tryFlush()
		}
	default:
		err = l.receive(payload)
	}
	l.dropPartial()
	if p.delivery = (delivery{}); err != nil || l.stopped.Load() {
		return err
	}
	l.count.Add(1)
	if p.credit--; p.credit <= p.renewAt && !l.blocked() {
		l.grantCredit()
	}
	return nil
}

// failUnlessFatal detaches the link for an error that a client may be told, and returns any other.
func (l *link) failUnlessFatal(err error) error {
	if why := node.Condition(err); why != nil && l.session.conn.Interrupted() == nil {
		return l.fail(why)
	}
	return err
}

// errDetached is the fault of a transfer that has crossed the server's detach. The client is not told again.
var errDetached = wire.Errorf(wire.DetachForced, "the link is detached")

// checkTransfer checks a transfer with a payload of the given size, and notes what it says about its delivery.
func (l *link) checkTransfer(t *wire.Transfer, size int) *wire.Error {
	p := l.publisher
	switch {
	case l.stopped.Load():
		return errDetached
	case p == nil:
		return wire.Errorf(wire.IllegalState, "a transfer arrived on a link on which the client receives")
	}
	d := &p.delivery
	switch {
	case t.Resume:
		return errNoRecovery
	case p.partial != nil:
		if size += p.partial.Len(); t.DeliveryID.Or(d.id) != d.id {
			return wire.Errorf(wire.InvalidField, "delivery %d began before delivery %d was complete", t.DeliveryID.Value, d.id)
		}
		d.settled = d.settled || t.Settled.Value
	case !t.DeliveryID.Set:
		return wire.Errorf(wire.InvalidField, "the first transfer of a delivery must have a delivery-id")
	case p.credit == 0:
		return wire.Errorf(wire.TransferLimitExceeded, "a message was sent without link credit")
	case l.session.confirms.inUse(t.DeliveryID.Value):
		return wire.Errorf(wire.InvalidField, "delivery-id %d belongs to a delivery that is not settled", t.DeliveryID.Value)
	default:
		second := p.second && t.ReceiverSettleMode.Or(uint8(wire.Second)) == uint8(wire.Second)
		*d = delivery{id: t.DeliveryID.Value, tag: t.DeliveryTag, settled: t.Settled.Value, second: second}
		if t.State.InTransaction() {
			d.txnID = t.State.TxnID
		}
	}
	switch {
	case t.Aborted:
	case uint64(size) > l.maxMessageSize:
		return wire.Errorf(wire.MessageSizeExceeded, "message size %d is larger than configured max size %d", size, l.maxMessageSize)
	case t.More || l.settleMode == wire.Mixed || d.settled == (l.settleMode == wire.Settled):
	case d.settled: // A1-LINK-07
		return wire.Errorf(wire.InvalidField, "a settled transfer arrived on a link with snd-settle-mode unsettled")
	default:
		return wire.Errorf(wire.InvalidField, "an unsettled transfer arrived on a link with snd-settle-mode settled")
	}
	return nil
}
