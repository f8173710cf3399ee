package message

import (
	"math"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/segment"
)

// replyTo010 returns where a consumer of AMQP 0-10 sends its answer. The exchange is always present, also if it is the default one: Qpid's
// JMS client takes a missing exchange for one named "null".
func replyTo010(h *amqp.Header, keys amqp.Keys, flags segment.Flags) (to amqp010.Optional[amqp010.ReplyTo]) {
	address := h.ReplyTo()
	if len(address) == 0 && xnative.FromMQTT(h, flags) {
		table, _ := h.Headers()
		topic, _, _ := table.Lookup(headerReplyToTopic)
		address = sections.AppendReplyAddress(nil, nil, topic.Data, keys, flags)
	}
	if exchange, key, ok := splitAddress(address); ok && (flags&segment.FlagAMQP1 != 0 || hasPrefix(address, exchangesPrefix)) {
		exchange, validExchange := appendUnescaped([]byte{}, exchange)
		if key, validKey := appendUnescaped([]byte{}, key); validExchange && validKey && len(key) <= math.MaxUint8 {
			return amqp010.Some(amqp010.ReplyTo{Exchange: exchange, RoutingKey: key})
		}
	}
	if len(address) == 0 || len(address) > math.MaxUint8 {
		return to
	}
	return amqp010.Some(amqp010.ReplyTo{Exchange: []byte{}, RoutingKey: address})
}

// replyAddress returns the property reply_to. If a publisher of AMQP 0-10 named an exchange in it, the result is that exchange's address in
// AMQP 1.0, because the property alone would be taken for the name of a queue.
func replyAddress(h *amqp.Header, flags segment.Flags) []byte {
	var rest amqp010.Header
	if data, ok := hasNative010(h, flags); ok && rest.Decode(data) == nil {
		if to := rest.Message.ReplyTo.Value; len(to.Exchange) > 0 {
			return sections.AppendExchangeAddress(nil, to.Exchange, to.RoutingKey)
		}
	}
	return h.ReplyTo()
}
