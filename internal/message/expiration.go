package message

import (
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// maxExpiration is the longest time to live, in milliseconds (PUB-07).
const maxExpiration = 315360000000

// CheckExpiration validates the expiration property and sets Expiration (PUB-07). Errors are *refusal.Error.
func (m *Message) CheckExpiration() error {
	m.Expiration = -1
	if !m.Header.Has(amqp.PropertyExpiration) {
		return nil
	}
	text := string(m.Header.Expiration())
	ms, reason := parseExpiration(text)
	if reason != "" {
		return refusal.InvalidArgument.Errorf("invalid expiration '%s': %s", text, reason)
	}
	m.Expiration = int64(ms)
	return nil
}

// parseExpiration reads milliseconds as RabbitMQ does: it allows a sign and leading zeros, but nothing after the digits. reason is not
// empty if the text is refused, and says why in RabbitMQ's terms.
func parseExpiration(text string) (ms uint64, reason string) {
	digits := strings.TrimLeft(text, "+-")
	if len(text)-len(digits) > 1 {
		return 0, "no_integer"
	}
	end := 0
	for end < len(digits) && '0' <= digits[end] && digits[end] <= '9' {
		end++
	}
	if end == 0 {
		return 0, "no_integer"
	}
	if rest := digits[end:]; rest != "" {
		return 0, "{leftover_string," + strconv.Quote(rest) + "}"
	}
	significant := strings.TrimLeft(digits, "0")
	if text[0] == '-' && significant != "" {
		return 0, "{value_negative,-" + significant + "}"
	}
	ms, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || ms > maxExpiration {
		return 0, "{value_too_large," + significant + "}"
	}
	return ms, ""
}

// ExpirationOf returns the TTL of a validated message in ms, or a negative value if it has none.
func ExpirationOf(h *amqp.Header) int64 {
	if !h.Has(amqp.PropertyExpiration) {
		return -1
	}
	ms, reason := parseExpiration(string(h.Expiration()))
	if reason != "" {
		return -1
	}
	return int64(ms)
}
