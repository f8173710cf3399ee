package amqp1

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// This file serves the links of Millrace's shovels, which move messages that a broker has accepted before: see [sections.Hop].

// offerHops reports whether a link is a shovel's, and says so in the answer.
func offerHops(a, answer *wire.Attach) bool {
	offered := offer(a, sections.HopCapability)
	answer.OfferedCapabilities = append(answer.OfferedCapabilities, offered...)
	return len(offered) > 0
}

// checkSections refuses the message in c.sections if its properties are too large.
func (l *link) checkSections() error {
	if l.publisher.bridged {
		return message.BridgedSections.Check(&l.session.conn.sections)
	}
	return message.PublishedSections.Check(&l.session.conn.sections)
}

// publishBridged stages a shovel's message. As in AMQP 0-9-1, the size limit is for its body alone.
func (l *link) publishBridged() (routed bool, err error) {
	c := l.session.conn
	if size := c.ready.Header.BodySize; size > c.cfg.MaxMessageSize {
		return false, wire.Errorf(wire.MessageSizeExceeded, "message size %d is larger than configured max size %d", size, c.cfg.MaxMessageSize)
	}
	hop := sections.HopOf(&c.sections)
	return l.session.PublishBridged(&c.ready, hop.Flags, hop.Scope, !l.publisher.delivery.settled)
}

// openBridgedConsumer prepares the consumer if it is a shovel's. Streams give no hops, because their messages do not wait or leave.
func (l *link) openBridgedConsumer(a, answer *wire.Attach) {
	k := l.consumer
	k.bridged = !k.source.Stream && !k.source.Browse && offerHops(a, answer)
	if exchange, ok := k.source.Arguments[broker.SubscribedExchange]; ok && k.bridged {
		answer.Properties = append(answer.Properties,
			wire.Entry{Key: wire.Symbol(sections.SubscribedVHost), Value: l.session.conn.Client.Host.Name},
			wire.Entry{Key: wire.Symbol(sections.SubscribedExchange), Value: exchange},
			wire.Entry{Key: wire.Symbol(sections.SubscribedKey), Value: k.source.Arguments[broker.SubscribedKey]})
	}
}

// withHop inserts the hop of a delivery into its encoded sections, which begin with the header.
func (k *consumer) withHop(head []byte, record segment.Record, header, body []byte) []byte {
	origin := broker.OriginsIn(k.queue).Of(record, header, body)
	hop := sections.Hop{Flags: amqp.TicketDue, Scope: origin.Message}
	if origin.Moved {
		hop.Flags |= amqp.TicketUnchecked
	}
	first, _, _ := wire.Split(head)
	var room [64]byte
	return slices.Insert(head, len(first), hop.Append(room[:0])...)
}
