package forward

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

var errOutOfOrder = errors.New("the frames of a message are out of order")

// Assembler puts together the messages that a broker sends on one channel: deliveries, and answers to basic.get.
type Assembler struct {
	expects amqp.FrameType // 0 between messages
	size    uint64         // of the body
}

// Begun reports whether a part of a message has come.
func (a *Assembler) Begun() bool { return a.expects != 0 }

// Add takes the channel's next frame, and reports whether it completes m. It ignores a frame that is no part of a message. m must be
// the same until it is complete.
func (a *Assembler) Add(f amqp.Frame, m *Message) (complete bool, err error) {
	// A broker's word is good for this much memory. A larger body grows as it comes.
	const trusted = 16 << 20
	switch {
	case f.Type == amqp.FrameMethod:
		return false, a.begin(f.Payload, m)
	case !a.Begun() || f.Type == amqp.FrameHeartbeat:
		return false, nil
	case f.Type != a.expects:
		return false, errOutOfOrder
	case f.Type == amqp.FrameHeader:
		header, err := amqp.ParseHeader(f.Payload)
		if err != nil {
			return false, err
		}
		a.expects, a.size = amqp.FrameBody, header.BodySize
		m.Header = append(m.Header, f.Payload...)
		m.Body = slices.Grow(m.Body, int(min(a.size, trusted)))
	case uint64(len(m.Body)+len(f.Payload)) > a.size:
		return false, errors.New("a body is longer than the size in its header")
	default:
		m.Body = append(m.Body, f.Payload...)
	}
	if uint64(len(m.Body)) == a.size {
		*a = Assembler{}
	}
	return !a.Begun(), nil
}

// begin takes a method. One that closes the channel may come in the middle of a message.
func (a *Assembler) begin(method []byte, m *Message) error {
	if a.Begun() && amqp.PeekMethod(method) != amqp.ChannelCloseID && amqp.PeekMethod(method) != amqp.ConnectionCloseID {
		return errOutOfOrder // a later acknowledgement would cover the message that is cut off
	}
	*a = Assembler{}
	m.Reset()
	switch amqp.PeekMethod(method) {
	case amqp.BasicDeliverID:
		var got amqp.BasicDeliver
		if err := got.Decode(method); err != nil {
			return err
		}
		m.Keys, m.Tag, m.Redelivered = append(m.Keys, got.Keys...), got.DeliveryTag, got.Redelivered
		m.Consumer, m.Origin = append(m.Consumer, got.ConsumerTag...), got.Origin
	case amqp.BasicGetOkID:
		var got amqp.BasicGetOk
		if err := got.Decode(method); err != nil {
			return err
		}
		m.Keys, m.Tag, m.Redelivered = append(m.Keys, got.Keys...), got.DeliveryTag, got.Redelivered
	default:
		return nil
	}
	a.expects = amqp.FrameHeader
	return nil
}
