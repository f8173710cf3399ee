package load

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/amqp1client"
)

// ampleCredit stands for no prefetch limit.
const ampleCredit = 1 << 24

// receiver1 is the session of a consumer.
type receiver1 struct {
	*consumer
	link    *link1
	credit  uint32
	limited bool // credit is a prefetch limit, so each acknowledgement renews it

	accepted     bool // the broker has attached the link
	ending       bool // the session's end has been staged
	more         bool // a delivery is incomplete
	nextTransfer uint32
	delivered    uint32 // the link's delivery count, without an incomplete delivery
	granted      uint32 // the same at the last flow
	transfer     amqp1.Transfer
}

func (l *link1) openConsumer(c *consumer, w *Workload) error {
	r := &receiver1{consumer: c, link: l, credit: ampleCredit, limited: !w.AutoAck && w.Prefetch > 0}
	if r.limited {
		r.credit = uint32(w.Prefetch)
	}
	a := &amqp1.Attach{Role: amqp1.Receiver, Source: &amqp1.Source{}, Target: &amqp1.Target{}}
	if a.Source.Address = amqp1client.QueueAddress(c.queue); w.AutoAck {
		a.SenderSettleMode = amqp1.Settled
	}
	return l.open(r, a)
}

func (r *receiver1) attached() bool { return r.accepted }

func (r *receiver1) frame(b *amqp1.Body) error {
	if b.Code == amqp1.CodeTransfer {
		return r.receive(b)
	}
	p, err := b.Performative()
	if err != nil {
		return err
	}
	switch p := p.(type) {
	case *amqp1.Begin:
		r.nextTransfer = p.NextOutgoingID
		return nil
	case *amqp1.Attach:
		r.accepted, r.delivered = p.Source != nil, p.InitialDeliveryCount.Value // without a source, a detach follows with the reason
		return nil
	case *amqp1.Flow:
		return nil
	case *amqp1.End:
		if p.Error == nil && r.ending {
			r.link.consuming--
			r.link.closeIfIdle()
			return nil
		}
	}
	return fmt.Errorf("consumer of %s: %w", r.queue, amqp1client.Unexpected(p))
}

func (r *receiver1) receive(b *amqp1.Body) error {
	if r.ending && !r.autoAck {
		return nil // the message returns to its queue
	}
	t := &r.transfer
	if err := b.Transfer(t); err != nil {
		return err
	}
	if !r.more {
		r.tag, r.head = uint64(t.DeliveryID.Value), r.headRoom[:0]
		if r.mark != nil {
			r.head = findStamp(&r.headRoom, r.mark, b.Payload)
		} else if r.ledger.stamped {
			body := peekData(b.Payload)
			r.head = append(r.head, body[:min(len(body), stampSize)]...)
		}
	}
	r.nextTransfer++
	if r.more = t.More; r.more {
		return nil
	}
	r.delivered++
	r.message()
	if !r.limited && !r.ending && r.delivered-r.granted >= ampleCredit/2 {
		r.grant()
	}
	return nil
}

// peekData returns the content of a message's first data section, as far as the first transfer has it.
func peekData(payload []byte) []byte {
	const descriptor, binary8, binary32 = "\x00\x53\x75", 0xa0, 0xb0 // as the generator encodes it, which brokers must preserve
	for len(payload) > len(descriptor) {
		if rest := payload[len(descriptor):]; string(payload[:len(descriptor)]) == descriptor {
			switch {
			case rest[0] == binary8 && len(rest) >= 2:
				return rest[2:]
			case rest[0] == binary32 && len(rest) >= 5:
				return rest[5:]
			}
		}
		var err error
		if _, payload, err = amqp1.Split(payload); err != nil {
			break
		}
	}
	return nil
}

// grant stages a flow that renews the credit and the session's window.
func (r *receiver1) grant() {
	r.granted = r.delivered
	flow := amqp1.Flow{
		NextIncomingID: amqp1.Some(r.nextTransfer), IncomingWindow: amqp1client.Window, OutgoingWindow: amqp1client.Window,
		Handle: amqp1.Some[uint32](0), DeliveryCount: amqp1.Some(r.delivered), LinkCredit: amqp1.Some(r.credit),
	}
	start := len(r.link.out)
	r.link.out = amqp1.EndFrame(flow.Append(amqp1.BeginFrame(r.link.out, r.channel-1)), start, 0)
}

// accept stages one disposition for all unsettled deliveries. Their ids are consecutive, because the session has no other link.
func (r *receiver1) accept() {
	last := uint32(r.complete)
	d := amqp1.Disposition{
		Role: amqp1.Receiver, First: last - uint32(r.unacked-1), Last: amqp1.Some(last), Settled: true, State: amqp1.State{Code: amqp1.CodeAccepted},
	}
	start := len(r.link.out)
	r.link.out = amqp1.EndFrame(d.Append(amqp1.BeginFrame(r.link.out, r.channel-1)), start, 0)
	if r.limited && !r.ending {
		r.grant()
	}
}

// end accepts the last deliveries and ends the session.
func (r *receiver1) end() {
	if r.ending = true; r.unacked > 0 {
		r.acknowledge()
	}
	r.link.out = amqp1.AppendFrame(r.link.out, r.channel-1, &amqp1.End{})
}
