package message

import (
	"github.com/millrace-mq/millrace/server/amqp"
)

// encodedContentType is the content type of a payload that consists of sections of AMQP 1.0. It is RabbitMQ's.
const encodedContentType = "message/vnd.rabbitmq.amqp"

// responseTopic returns the topic that a reply-to address of AMQP 1.0 leads to, or nil.
func responseTopic(address []byte, keys amqp.Keys) []byte {
	exchange, key, ok := splitAddress(address)
	if !ok || len(exchange) == 0 || string(exchange) != topicExchange && !isEscaped(exchange, keys.Exchange()) {
		return nil
	}
	if key, ok = appendUnescaped(nil, key); !ok || !ValidTopic(replyTopic(key)) {
		return nil
	}
	return replyTopic(key)
}
