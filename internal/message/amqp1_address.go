package message

import (
	"bytes"
	"encoding/hex"
	"math"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Address prefixes (A1-ADDR-01, A1-ADDR-02).
const (
	queuesPrefix    = "/queues/"
	exchangesPrefix = "/exchanges/"
)

// topicExchange is the exchange of addresses that name only a topic.
const topicExchange = "amq.topic"

// appendQueueName appends the name in an address /queues/q. It reports false for any other address.
func appendQueueName(dst, address []byte) (_ []byte, ok bool) {
	escaped, ok := bytes.CutPrefix(address, []byte(queuesPrefix))
	if !ok || len(escaped) == 0 || len(escaped) > 3*math.MaxUint8 {
		return dst, false
	}
	appended, ok := appendUnescaped(dst, escaped)
	return appended, ok && len(appended)-len(dst) <= math.MaxUint8
}

// appendUnescaped undoes percent-encoding. It reports false if an escape is broken.
func appendUnescaped(dst, text []byte) (_ []byte, ok bool) {
	for {
		i := bytes.IndexByte(text, '%')
		if i < 0 {
			return append(dst, text...), true
		}
		if i+3 > len(text) {
			return dst, false
		}
		var err error
		if dst, err = hex.AppendDecode(append(dst, text[:i]...), text[i+1:i+3]); err != nil {
			return dst, false
		}
		text = text[i+3:]
	}
}

// splitAddress returns the exchange and the routing key that an address names, still escaped. A bare name has neither.
func splitAddress(address []byte) (exchange, key []byte, ok bool) {
	for _, prefix := range [...]string{queuesPrefix, "/queue/", "/amq/queue/", "queue://"} {
		if hasPrefix(address, prefix) {
			return nil, address[len(prefix):], true
		}
	}
	for _, prefix := range [...]string{exchangesPrefix, "/exchange/"} {
		if hasPrefix(address, prefix) {
			exchange, key, _ = bytes.Cut(address[len(prefix):], []byte("/"))
			return exchange, key, true
		}
	}
	for _, prefix := range [...]string{"/topic/", "topic://"} {
		if hasPrefix(address, prefix) {
			return topicExchangeName, address[len(prefix):], true
		}
	}
	return nil, nil, false
}

// KeysOfAddress returns the exchange and the routing key that an address names. A bare name counts as a queue.
func KeysOfAddress(address string) (exchange, key string) {
	named, namedKey, ok := splitAddress([]byte(address))
	if !ok {
		return "", address
	}
	plain := func(escaped []byte) string {
		if text, ok := appendUnescaped(nil, escaped); ok {
			return string(text)
		}
		return string(escaped)
	}
	return plain(named), plain(namedKey)
}

var topicExchangeName = []byte(topicExchange)

// isAddressOf reports whether an address says no more than a message's exchange and routing key.
func isAddressOf(address []byte, keys amqp.Keys) bool {
	exchange, key := keys.Split()
	named, namedKey, ok := splitAddress(address)
	if !ok {
		return bytes.Equal(address, key) && (len(exchange) == 0 || string(exchange) == topicExchange)
	}
	return isEscaped(named, exchange) && isEscaped(namedKey, key)
}

// isEscaped reports whether escaped is text, with or without percent-encoding.
func isEscaped(escaped, text []byte) bool {
	if len(escaped) <= len(text) || len(escaped) > 3*len(text) {
		return bytes.Equal(escaped, text)
	}
	var buffer [3 * math.MaxUint8]byte
	plain, ok := appendUnescaped(buffer[:0], escaped)
	return ok && bytes.Equal(plain, text)
}
