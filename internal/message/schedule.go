package message

import (
	"strconv"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The headers that schedule a message. They have the names of AMQP 1.0's annotations.
const (
	HeaderDeliveryTime  = "x-opt-delivery-time"
	HeaderDeliveryDelay = "x-opt-delivery-delay"
)

// TimeScale converts a time of day to the scale of [Message.Time], both in ms. Nil stands for no conversion.
type TimeScale func(timeOfDay int64) int64

// Schedule sets Due from the headers of a new message. Errors are *refusal.Error.
func (m *Message) Schedule(scale TimeScale) error {
	m.Due = 0
	table, _ := m.Header.Headers()
	var at, delay amqp.Value
	for s := table.Scan(); s.Next(); {
		switch string(s.Key()) {
		case HeaderDeliveryTime:
			at = s.Value()
		case HeaderDeliveryDelay:
			delay = s.Value()
		}
	}
	if at.Type == 0 && delay.Type == 0 {
		return nil
	}
	return m.schedule(at, delay, scale)
}

// ScheduleTransferred sets Due for a message from another broker or an archive. Unless its ticket says otherwise, its delay has already
// begun there, so only a delivery time counts. An invalid header is ignored, because it must not block the messages behind this one.
func (m *Message) ScheduleTransferred(ticket amqp.Ticket, scale TimeScale) {
	if m.Due = 0; ticket&amqp.TicketDue != 0 {
		return
	}
	if ticket&amqp.TicketScheduled != 0 {
		_ = m.Schedule(scale)
		return
	}
	table, _ := m.Header.Headers()
	if at, found, _ := table.Lookup(HeaderDeliveryTime); found {
		_ = m.schedule(at, amqp.Value{}, scale)
	}
}

// UntilDeliveryTime returns the ms from a time of day to the message's delivery time. It is 0 if the message has no valid one.
func (m *Message) UntilDeliveryTime(now int64) int64 {
	table, _ := m.Header.Headers()
	at, found, _ := table.Lookup(HeaderDeliveryTime)
	if !found {
		return 0
	}
	arriving := *m
	arriving.Time = now
	ms, _ := arriving.delayOf(at, amqp.Value{}, nil)
	return ms
}

// schedule sets Due from the values of the two headers. A missing one is the zero Value.
func (m *Message) schedule(at, delay amqp.Value, scale TimeScale) error {
	ms, err := m.delayOf(at, delay, scale)
	if err == nil && ms > 0 {
		m.Due = m.Time + ms
	}
	return err
}

func (m *Message) delayOf(at, delay amqp.Value, scale TimeScale) (ms int64, err error) {
	name, expected, value := HeaderDeliveryTime, "an integer with milliseconds since 1970", at
	if at.Type == 0 {
		name, expected, value = HeaderDeliveryDelay, "an integer with milliseconds", delay
	}
	ms, ok := value.Int()
	if text, isText := value.Longstr(); isText && m.FromMQTT() { // MQTT's user properties can only be strings
		ms, err = strconv.ParseInt(string(text), 10, 64)
		ok = err == nil
	}
	switch {
	case at.Type == 0:
	case ok:
		ms = m.until(ms, scale)
	default:
		decoded, _ := at.Decode()
		var seconds amqp.Timestamp
		seconds, ok = decoded.(amqp.Timestamp)
		ms = m.until(int64(min(seconds, 1<<50))*1000, scale)
	}
	switch {
	case !ok:
		return 0, refusal.InvalidMessage.Errorf("invalid header '%s': expected %s, got %s", name, expected, value.TypeName())
	case ms > maxExpiration:
		return 0, refusal.InvalidMessage.Errorf("invalid header '%s': expected %s, at most ten years ahead", name, expected)
	case at.Type == 0 && ms > 0:
		ms++ // Time was truncated to ms; round up so that the message is never early
	}
	return ms, nil
}

// until returns the ms from the message's Time to a time of day.
func (m *Message) until(timeOfDay int64, scale TimeScale) int64 {
	at := min(max(timeOfDay, 0), 1<<60) // leaves room for the conversion
	if scale != nil {
		at = scale(at)
	}
	return at - m.Time
}

// WithDeliveryTime adds a delivery time in ms to a content header that has none, so that a copy does not start its delay again.
func WithDeliveryTime(stored []byte, due int64) []byte {
	header, err := amqp.ParseHeader(stored)
	if err != nil {
		return stored
	}
	table, _ := header.Headers()
	if _, found, err := table.Lookup(HeaderDeliveryTime); found || err != nil {
		return stored
	}
	return header.AppendWithHeaders(nil, amqp.AppendField(table[:len(table):len(table)], HeaderDeliveryTime, due))
}
