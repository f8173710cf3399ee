package sections

import (
	"bytes"
	"encoding/hex"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// This file has the conversions from AMQP 0-9-1 on which deliveries and selectors must agree.

const (
	// MaxText is the length of the longest header that becomes a string, not a binary (A1-CONV-27).
	MaxText = 4096
	// UUIDPrefix begins an id that stands for a UUID.
	UUIDPrefix = "urn:uuid:"
)

// IsText reports whether data becomes a string, not a binary: it must be UTF-8 without NUL, of at most limit bytes.
func IsText(data []byte, limit int) bool {
	return len(data) <= limit && utf8.Valid(data) && bytes.IndexByte(data, 0) < 0
}

// DecimalText returns value divided by ten to the power of scale, exactly.
func DecimalText(scale uint8, value uint32) string {
	digits := strconv.FormatUint(uint64(value), 10)
	if scale == 0 {
		return digits
	}
	digits = strings.Repeat("0", max(0, int(scale)+1-len(digits))) + digits
	point := len(digits) - int(scale)
	return digits[:point] + "." + digits[point:]
}

// AppendParsedUUID appends the 16 bytes of an id that has the form urn:uuid:…. If it reports false, the result is of no use.
func AppendParsedUUID(dst, id []byte) (_ []byte, ok bool) {
	const length = 36
	text, ok := bytes.CutPrefix(id, []byte(UUIDPrefix))
	if !ok || len(text) != length {
		return dst, false
	}
	for _, digits := range [...]int{8, 4, 4, 4, 12} {
		var err error
		if dst, err = hex.AppendDecode(dst, text[:digits]); err != nil || len(text) > digits && text[digits] != '-' {
			return dst, false
		}
		text = text[min(digits+1, len(text)):]
	}
	return dst, true
}

// AppendReplyAddress appends the address for a message's reply_to (A1-CONV-22), or else for topic, the routing key of its MQTT response
// topic. It appends nothing if both are empty.
func AppendReplyAddress(dst, replyTo, topic []byte, keys amqp.Keys, flags segment.Flags) []byte {
	switch {
	case bytes.HasPrefix(replyTo, []byte(exchanges)) && utf8.Valid(replyTo): // the conversion from AMQP 1.0 has left it unchanged
		return append(dst, replyTo...)
	case len(replyTo) > 0:
		return appendEscaped(append(dst, "/queues/"...), replyTo)
	case len(topic) == 0:
		return dst
	}
	exchange := keys.Exchange()
	if len(exchange) == 0 || flags&(segment.FlagDeadLettered|segment.FlagMoved) != 0 { // it no longer names the exchange of MQTT
		exchange = []byte("amq.topic")
	}
	return AppendExchangeAddress(dst, exchange, topic)
}

// exchanges begins the address of an exchange.
const exchanges = "/exchanges/"

// AppendExchangeAddress appends the address of an exchange with a routing key.
func AppendExchangeAddress(dst, exchange, key []byte) []byte {
	dst = appendEscaped(append(dst, exchanges...), exchange)
	return appendEscaped(append(dst, '/'), key)
}

// appendEscaped percent-encodes all but the unreserved characters of RFC 3986.
func appendEscaped(dst, text []byte) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range text {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '.' || c == '_' || c == '~' {
			dst = append(dst, c)
		} else {
			dst = append(dst, '%', digits[c>>4], digits[c&15])
		}
	}
	return dst
}
