package message

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/router/selector"
)

// Inquiry answers the router's questions about a message, and decodes only the headers that an exchange asks for. One goroutine reuses
// it for many messages. It must not be copied after Init.
type Inquiry struct {
	Message router.Message
	Subject *Message // the message being routed
	Delay   int64    // its x-delay in ms, once Delayed has been called; 0 is none
}

// Init sets the callbacks of Message, except Delayed.
func (i *Inquiry) Init() {
	i.Message.Headers, i.Message.Header, i.Message.Property = i.headers, i.headerValue, i.property
	i.Message.Content, i.Message.Trail = i.content, i.trail
}

// About returns the router's view of a stored message. It borrows from m, and needs no Init.
func (i *Inquiry) About(m *Message) *router.Message {
	i.Message.Exchange, i.Message.Key, i.Message.ExtraKeys = m.RoutedFrom(), m.Keys.RoutingKey(), m.FurtherKeys()
	i.Subject = m
	if i.Message.Delayed == nil {
		i.Init()
		i.Message.Delayed = i.Delayed
	}
	return &i.Message
}

// Delayed reports whether a delayed exchange must hold the message (chapter 7.6).
func (i *Inquiry) Delayed() (bool, error) {
	delay, err := Delay(&i.Subject.Header)
	i.Delay = delay
	return delay > 0, err
}

func (i *Inquiry) content() selector.Message { return i.Subject.Content() }

// trail reads where federation has brought the message from.
func (i *Inquiry) trail(cluster, vhost string) (hops int, visited bool) {
	headers, _ := i.Subject.Header.Headers()
	return trail.Check(headers, cluster, vhost)
}

// headerValue finds one header for an exchange that hashes it.
func (i *Inquiry) headerValue(name string) ([]byte, bool, error) {
	raw, _ := i.Subject.Header.Headers()
	value, ok, err := raw.Lookup(name)
	return value.Data, ok, err
}

// property finds one property for an exchange that hashes it.
func (i *Inquiry) property(name string) ([]byte, bool) {
	h := &i.Subject.Header
	switch name {
	case "correlation_id":
		return h.Shortstr(amqp.PropertyCorrelationID), h.Has(amqp.PropertyCorrelationID)
	case "message_id":
		return h.Shortstr(amqp.PropertyMessageID), h.Has(amqp.PropertyMessageID)
	case "timestamp":
		t, ok := h.Timestamp()
		return binary.BigEndian.AppendUint64(nil, uint64(t)), ok
	}
	return nil, false
}

// headers decodes the message's headers for a headers exchange.
func (i *Inquiry) headers() (map[string]any, error) {
	raw, ok := i.Subject.Header.Headers()
	if !ok {
		return nil, nil
	}
	table, err := raw.Decode()
	if err != nil {
		return nil, err
	}
	return table.Normal(), nil
}
