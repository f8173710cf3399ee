package message

import "github.com/millrace-mq/millrace/internal/wire/amqp"

// NamedProperties lists the properties in the order of a content header. The names are RabbitMQ's, for JSON, traces and shovel settings.
var NamedProperties = [...]struct {
	Bit  amqp.Property
	Name string
}{
	{amqp.PropertyContentType, "content_type"},
	{amqp.PropertyContentEncoding, "content_encoding"},
	{amqp.PropertyHeaders, "headers"},
	{amqp.PropertyDeliveryMode, "delivery_mode"},
	{amqp.PropertyPriority, "priority"},
	{amqp.PropertyCorrelationID, "correlation_id"},
	{amqp.PropertyReplyTo, "reply_to"},
	{amqp.PropertyExpiration, "expiration"},
	{amqp.PropertyMessageID, "message_id"},
	{amqp.PropertyTimestamp, "timestamp"},
	{amqp.PropertyType, "type"},
	{amqp.PropertyUserID, "user_id"},
	{amqp.PropertyAppID, "app_id"},
	{amqp.PropertyClusterID, "cluster_id"},
}

// PropertyNamed returns a property of [NamedProperties], or 0 for an unknown name.
func PropertyNamed(name string) amqp.Property {
	for _, p := range &NamedProperties {
		if p.Name == name {
			return p.Bit
		}
	}
	return 0
}
