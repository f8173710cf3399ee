package republish

import (
	"strconv"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/server/amqp"
)

// convertMQTT returns the content header with which an AMQP client would publish a stored MQTT message. It removes x-native, which brokers
// would deliver as an ordinary header, and keeps the exact topic. A schedule becomes a number: only MQTT may give it as text.
func convertMQTT(header *amqp.Header) (amqp.Header, error) {
	table, _ := header.Headers()
	var added amqp.RawTable
	removed := []string{xnative.Name}
	if topic := routingkey.ExactTopic(header); topic != "" {
		added, removed = amqp.AppendField(added, routingkey.TopicHeader, topic), append(removed, routingkey.TopicHeader)
	}
	for _, name := range []string{message.HeaderDeliveryDelay, message.HeaderDeliveryTime} {
		value, _, _ := table.Lookup(name)
		text, _ := value.Longstr()
		if ms, err := strconv.ParseInt(string(text), 10, 64); err == nil {
			added, removed = amqp.AppendField(added, name, ms), append(removed, name)
		}
	}
	table, err := table.AppendWithout(nil, removed...)
	if err != nil {
		return amqp.Header{}, err
	}
	if table = append(table, added...); len(table) == 0 {
		return amqp.ParseHeader(header.AppendWithout(nil, amqp.PropertyHeaders))
	}
	return amqp.ParseHeader(header.AppendWithHeaders(nil, table))
}
