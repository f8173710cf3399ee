package message

import (
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// headerDelay is the header that says how many milliseconds an x-delayed-message exchange holds a message.
const headerDelay = "x-delay"

// DelayOf is Delay for a message that has already been validated.
func DelayOf(h *amqp.Header) int64 {
	delay, _ := Delay(h) // an invalid header was refused at the publish
	return delay
}

// Delay returns how long an exchange must hold a message, in ms, or 0 for no delay (chapter 7.6).
func Delay(h *amqp.Header) (ms int64, err error) {
	raw, _ := h.Headers()
	value, ok, err := raw.Lookup(headerDelay)
	if err != nil || !ok {
		return 0, err
	}
	number, err := value.Decode()
	if err != nil {
		return 0, err
	}
	delay, _ := router.Delay(number)
	return delay.Milliseconds(), nil
}

// NegateDelay marks a message as one that was held (chapter 7.6).
func NegateDelay(h *amqp.Header) error {
	table, _ := h.Headers()
	value, _, err := table.Lookup(headerDelay)
	if err != nil {
		return err
	}
	delay, ok := value.Int()
	if !ok {
		delay = DelayOf(h)
	}
	fields, _ := table.AppendWithout(nil, headerDelay) // Lookup has scanned the table
	*h, err = amqp.ParseHeader(h.AppendWithHeaders(nil, amqp.AppendInt64Field(fields, headerDelay, -delay)))
	return err
}
