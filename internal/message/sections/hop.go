package sections

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// HopCapability is the capability of a link between a shovel and Millrace, whose messages have a [Hop].
const HopCapability wire.Symbol = amqp.BridgeProperty

// The link properties in which Millrace tells a shovel that its source is a subscription to an exchange.
const (
	SubscribedVHost    = "millrace:vhost"
	SubscribedExchange = "millrace:exchange"
	SubscribedKey      = "millrace:key"
)

// Hop is a delivery annotation that says for AMQP 1.0 what tickets, stamps and origins say for AMQP 0-9-1.
type Hop struct {
	// Flags are those of a ticket. In a delivery, [amqp.TicketUnchecked] stands for [amqp.Origin.Moved].
	Flags amqp.Ticket
	// Scope is as in [amqp.StampScope], or zero. In a delivery it is [amqp.Origin.Message].
	Scope amqp.Token
}

const hopSize = 2 + len(amqp.Token{})

// Append appends a section of delivery annotations.
func (h *Hop) Append(dst []byte) []byte {
	dst, start := wire.BeginCompound(wire.AppendDescriptor(dst, wire.CodeDeliveryAnnotations))
	dst = wire.AppendBinaryHead(wire.AppendSymbol(dst, amqp.BridgeProperty), hopSize)
	return wire.EndMap(append(binary.BigEndian.AppendUint16(dst, uint16(h.Flags)), h.Scope[:]...), start, 1)
}

// HopOf returns the hop of a message, or the zero value.
func HopOf(s *wire.Sections) Hop {
	v := s.DeliveryAnnotations.Content().Lookup(amqp.BridgeProperty)
	if v.Kind() != wire.KindBinary || len(v.Data()) != hopSize {
		return Hop{}
	}
	ticket := amqp.Ticket(binary.BigEndian.Uint16(v.Data()))
	return Hop{ticket - ticket.Kind(), amqp.Token(v.Data()[2:])}
}
