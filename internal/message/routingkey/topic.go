package routingkey

import (
	"bytes"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// TopicHeader lets an AMQP publisher give the exact MQTT topic of a message. The routing key alone cannot say which of its dots are slashes.
const TopicHeader = "x-mqtt-topic"

// HeaderTopic returns the topic in a message's [TopicHeader], or nil. The header counts only if key is that topic with dots for slashes,
// so a header that was copied to a message with another key has no effect.
func HeaderTopic(h *amqp.Header, key []byte) []byte {
	table, ok := h.Headers()
	if !ok || !bytes.Contains(table, []byte(TopicHeader)) { // searching is faster than parsing
		return nil
	}
	value, _, _ := table.Lookup(TopicHeader)
	topic, _ := value.Longstr()
	if len(topic) == 0 || !Spells(key, topic) || bytes.ContainsAny(topic, "+#"+levelDot+levelStar) {
		return nil
	}
	return topic
}

// Topic returns the MQTT topic that a message was published to, or nil if it has only a routing key.
func Topic(h *amqp.Header, flags segment.Flags, key []byte) []byte {
	if !xnative.FromMQTT(h, flags) {
		return HeaderTopic(h, key)
	}
	if topic := []byte(ExactTopic(h)); len(topic) > 0 && Spells(key, topic) {
		return topic
	}
	return bytes.ReplaceAll(key, []byte("."), []byte("/"))
}

// Spells reports whether a routing key is a topic with dots for slashes. A message keeps its exact topic only while that holds: a new
// routing key is a new topic.
func Spells(key, topic []byte) bool {
	return slices.EqualFunc(key, topic, func(k, t byte) bool { return k == t && t != '/' || k == '.' && t == '/' })
}

// IsFilter reports whether a binding key or a search pattern is an MQTT topic filter written with slashes.
func IsFilter(key string) bool {
	levels := strings.Split(key, "/")
	for i, level := range levels {
		if strings.ContainsAny(level, "+#") && level != "+" && (level != "#" || i < len(levels)-1) {
			return false
		}
	}
	return len(levels) > 1
}
