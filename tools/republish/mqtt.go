package republish

import (
	"strconv"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// convertMQTT returns the content header with which an AMQP client would publish a stored MQTT message. A schedule becomes a number: only
// MQTT may give it as text.
func convertMQTT(header *amqp.Header) (amqp.Header, error) {
	raw := message.ForBroker(header.Raw, segment.FlagNative)
	table, _ := header.Headers()
	for _, name := range []string{message.HeaderDeliveryDelay, message.HeaderDeliveryTime} {
		value, _, _ := table.Lookup(name)
		text, _ := value.Longstr()
		if ms, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			raw, _ = amqp.AppendWithFields(nil, raw, amqp.AppendField(nil, name, ms), name) // a failure leaves nothing to parse
		}
	}
	return amqp.ParseHeader(raw)
}
