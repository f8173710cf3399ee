package message

import (
	"bytes"
	"unicode/utf8"

	wire "github.com/millrace-mq/millrace/internal/amqp1"
	"github.com/millrace-mq/millrace/internal/sections"
	"github.com/millrace-mq/millrace/server/amqp"
)

// encodedContentType is the content type of a payload that consists of sections of AMQP 1.0. It is RabbitMQ's.
const encodedContentType = "message/vnd.rabbitmq.amqp"

// readValue replaces the payload of a message from AMQP 1.0 by the content of its value section, if that is simple. It returns the kind of
// the value: string for all text, binary, or described if the payload stays encoded. It returns 0 for data sections.
func (m *MQTT) readValue(h *amqp.Header) wire.Kind {
	if !h.Has(amqp.PropertyType) || string(h.Shortstr(amqp.PropertyType)) != sections.EncodedBody {
		return 0
	}
	if table, _ := h.Headers(); sections.In(table).HasFraming {
		return 0
	}
	section, rest, _ := wire.Split(m.Payload)
	code, v := section.Code()
	if code != wire.CodeValue || len(rest) > 0 {
		return wire.KindDescribed
	}
	switch v.Kind() {
	case wire.KindString, wire.KindSymbol, wire.KindBinary, wire.KindNull:
		if m.Payload = v.Data(); v.Kind() == wire.KindBinary || !utf8.Valid(m.Payload) {
			return wire.KindBinary
		}
		return wire.KindString
	case wire.KindList, wire.KindMap, wire.KindArray, wire.KindDescribed, wire.KindDecimal:
		return wire.KindDescribed
	}
	text, _ := sections.BodyOf(h, m.Payload)
	m.Payload = bytes.Trim(text.Data, `"`)
	return wire.KindString
}

// responseTopic returns the topic that the reply-to address of a message from AMQP 1.0 leads to, or nil.
func responseTopic(h *amqp.Header, keys amqp.Keys) []byte {
	exchange, key, ok := splitAddress(h.ReplyTo())
	if !ok || len(exchange) == 0 || string(exchange) != topicExchange && !isEscaped(exchange, keys.Exchange()) {
		return nil
	}
	if key, ok = appendUnescaped(nil, key); !ok || !ValidTopic(replyTopic(key)) {
		return nil
	}
	return replyTopic(key)
}
