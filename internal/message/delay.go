package message

import (
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/amqp"
)

// headerDelay is the header that tells how many milliseconds an x-delayed-message exchange holds a message.
const headerDelay = "x-delay"

// DelayOf is how long an exchange holds a message that was checked once, in ms; 0 is not at all.
func DelayOf(h *amqp.Header) int64 {
	delay, _ := Delay(h) // an error was one when it was published
	return delay
}

// Delay is how long an exchange shall hold a message, in ms; 0 is not at all (chapter 7.6).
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
