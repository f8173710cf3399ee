package routingkey

import (
	"bytes"
	"strings"

	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Further returns the keys besides key by which a stored message is routed. They may borrow from the header. A header that cannot be
// decoded names none: the broker refuses it in a publish.
func Further(h *amqp.Header, flags segment.Flags, key []byte) (keys [][]byte) {
	table, ok := h.Headers()
	if !ok {
		return nil
	}
	if xnative.FromMQTT(h, flags) {
		if topic := ExactTopic(h); topic != "" && Spells(key, []byte(topic)) {
			return [][]byte{[]byte(OfFilter(topic))}
		}
		return nil
	}
	if topic := HeaderTopic(h, key); topic != nil {
		keys = append(keys, []byte(OfFilter(string(topic))))
	}
	// In other protocols CC and BCC mean nothing, and for a moved message those queues got their copies when it was first published.
	if flags&(segment.FlagNative|segment.FlagMoved) != 0 || !bytes.Contains(table, []byte("CC")) {
		return keys
	}
	for _, name := range [...]string{"CC", "BCC"} { // CC-01
		value, _, _ := table.Lookup(name)
		for array, ok := value.Array(); ok && array.Next(); {
			if key, ok := array.Value().Longstr(); ok {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// ExactTopic returns the topic that a message from MQTT carries if its routing key is ambiguous. docs/spec/format.md has the layout.
func ExactTopic(h *amqp.Header) string {
	const hasTopic, hasOrigin, originSize = 8, 16, 8
	_, data, _ := xnative.Of(h, segment.FlagNative)
	at := 0
	if at >= len(data) || data[at]&hasTopic == 0 {
		return ""
	}
	if data[at]&hasOrigin != 0 {
		at += originSize
	}
	if at++; at >= len(data) || at+int(data[at]) >= len(data) {
		return ""
	}
	return string(data[at+1:][:data[at]])
}

// In keys, these stand for a dot within a level of a topic, so that the level stays one word, and for a level that is an asterisk, which
// would be a wildcard. No topic contains them: control characters are refused.
const (
	levelDot  = "\x1f"
	levelStar = "\x1e"
)

// OfFilter returns the binding key of an MQTT topic filter. For a topic it returns the second routing key.
func OfFilter(filter string) string {
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		switch level {
		case "+":
			levels[i] = "*"
		case "*":
			levels[i] = levelStar
		default:
			levels[i] = strings.ReplaceAll(level, ".", levelDot)
		}
	}
	return strings.Join(levels, ".")
}
