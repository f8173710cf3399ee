package load

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/amqp1client"
)

// sender1 is the session of a producer.
type sender1 struct {
	*producer
	accepted    bool // the broker has attached the link
	disposition amqp1.Disposition
}

// credit is what an AMQP 1.0 broker lets a producer send. The link's reader sets it.
type credit struct {
	messages atomic.Uint32 // the delivery count at which the link's credit is used up
	frames   atomic.Uint32 // the transfer id at which the session's window is closed
}

// room returns how many more messages may be sent.
func (c *credit) room(m *magazine) uint64 {
	messages, frames := int32(c.messages.Load()-m.taken), int32(c.frames.Load()-m.frames)
	return uint64(max(min(messages, frames/int32(m.mostFrames)), 0))
}

// openProducer attaches a link to the address of the only route, or else an anonymous one.
func (l *link1) openProducer(p *producer, w *Workload, routes []route) error {
	anonymous := len(routes) > 1 || w.content.HasKeys()
	p.credit, p.magazine = &credit{}, newMagazine(w, routes, p.first, encode1(w, l.conn, p.channel-1, anonymous))
	a := &amqp1.Attach{Role: amqp1.Sender, Source: &amqp1.Source{}, Target: &amqp1.Target{}, InitialDeliveryCount: amqp1.Some[uint32](0)}
	if !anonymous {
		a.Target.Address = amqp1client.Address(w.exchangeName(), routes[0].key)
	}
	if w.Window == 0 {
		a.SenderSettleMode = amqp1.Settled
	}
	return l.open(&sender1{producer: p}, a)
}

// encode1 returns the encoder of a session's transfers.
func encode1(w *Workload, conn *amqp1client.Conn, channel uint16, anonymous bool) encoder {
	// These stand for the delivery id and tag, and have their full width.
	const idMark, tagMark = "<id>", "<tg>"
	t := amqp1.Transfer{
		DeliveryID: amqp1.Some(binary.BigEndian.Uint32([]byte(idMark))), DeliveryTag: []byte(tagMark),
		MessageFormat: amqp1.Some[uint32](0), Settled: amqp1.Some(w.Window == 0),
	}
	return func(dst []byte, r route, body []byte) ([]byte, slot) {
		head := amqp1.AppendBinaryHead(amqp1.AppendDescriptor(w.sections(r, anonymous), amqp1.CodeData), len(body))
		frames, n := conn.AppendTransfers(nil, channel, t, slices.Concat(head, body))
		find := func(part []byte) int { return len(dst) + bytes.Index(frames, part) }
		return append(dst, frames...), slot{id: find([]byte(idMark)), tag: find([]byte(tagMark)), body: find(head) + len(head), frames: n}
	}
}

// sections encodes what precedes the body of the messages that take a route.
func (w *Workload) sections(r route, anonymous bool) []byte {
	b := (&amqp1.Header{Durable: w.Persistent}).Append(nil)
	if anonymous {
		b = (&amqp1.Properties{amqp1.To: amqp1.Encode(amqp1client.Address(w.exchangeName(), r.key))}).Append(b)
	}
	return appendApplicationProperties(b, r)
}

// appendApplicationProperties appends a section with the route's headers, if it has any.
func appendApplicationProperties(b []byte, r route) []byte {
	if len(r.headers) == 0 {
		return b
	}
	var properties amqp1.Map
	for _, name := range slices.Sorted(maps.Keys(r.headers)) {
		properties = append(properties, amqp1.Entry{Key: name, Value: r.headers[name]})
	}
	return amqp1.Append(amqp1.AppendDescriptor(b, amqp1.CodeApplicationProperties), properties)
}

func (s *sender1) attached() bool { return s.accepted }

func (s *sender1) frame(b *amqp1.Body) error {
	if b.Code == amqp1.CodeDisposition {
		if err := b.Disposition(&s.disposition); err != nil {
			return err
		}
		return s.settleRange(&s.disposition)
	}
	p, err := b.Performative()
	if err != nil {
		return err
	}
	switch p := p.(type) {
	case *amqp1.Begin:
		s.credit.frames.Store(min(p.IncomingWindow, math.MaxInt32))
		return nil
	case *amqp1.Attach:
		s.accepted = p.Target != nil // otherwise a detach follows with the reason
		return nil
	case *amqp1.Flow:
		s.credit.frames.Store(p.NextIncomingID.Value + min(p.IncomingWindow, math.MaxInt32))
		if p.LinkCredit.Set {
			s.credit.messages.Store(p.DeliveryCount.Value + min(p.LinkCredit.Value, math.MaxInt32))
		}
		s.notify()
		return nil
	case *amqp1.End:
		if p.Error == nil && !s.ended.Swap(true) {
			close(s.moved)
			return nil
		}
	}
	return fmt.Errorf("producer %d: %w", s.number, amqp1client.Unexpected(p))
}

// settleRange enters outcomes as confirms. A released message was unroutable, which AMQP 0-9-1 confirms too.
func (s *sender1) settleRange(d *amqp1.Disposition) error {
	floor := s.confirms.Floor()
	first := floor + uint64(d.First-uint32(floor)) + 1 // publishes count from 1, and delivery ids wrap
	last := first + uint64(d.Last.Or(d.First)-d.First)
	settle := (*producer).settle
	if d.State.Code == amqp1.CodeRejected {
		settle = (*producer).refuse
	}
	if d.State.Code == amqp1.CodeReleased && s.workload.Existing != nil {
		s.unroutable += last - first + 1
	}
	if first == floor+1 {
		return settle(s.producer, last, true)
	}
	for publish := first; publish <= last; publish++ {
		if err := settle(s.producer, publish, false); err != nil {
			return err
		}
	}
	return nil
}
