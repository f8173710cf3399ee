package amqp10

import (
	"fmt"
	"math"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// converter converts the messages of a shovel whose other end speaks AMQP 0-9-1. One goroutine uses it.
type converter struct {
	codec   message.AMQP1
	message message.Message
	encoded []byte
}

// store fills in m with the stored form of a message.
func (c *converter) store(m *forward.Message, payload []byte) error {
	var s wire.Sections
	var head wire.Header
	err := s.Parse(payload)
	if err == nil {
		err = head.Decode(s.Header)
	}
	if err == nil {
		m.SetKeys(keysOf(&s))
		err = c.codec.Message(&c.message, &s, m.Keys, "", 0)
	}
	if err != nil {
		return fmt.Errorf("convert a message to AMQP 0-9-1: %w", err)
	}
	m.Header, m.Redelivered = append(m.Header, c.message.Header.Raw...), head.DeliveryCount > 0
	for _, piece := range c.message.Body {
		m.Body = append(m.Body, piece...)
	}
	return nil
}

// storeOrWrap is store, but after an error m has the whole payload as its body.
func (c *converter) storeOrWrap(m *forward.Message, payload []byte) error {
	err := c.store(m, payload)
	if err != nil {
		m.SetKeys(nil, nil)
		m.Header, m.Body = amqp.AppendHeader(m.Header, uint64(len(payload)), &amqp.Properties{}), append(m.Body, payload...)
	}
	return err
}

// Stored returns a message of either protocol in the stored form.
func Stored(m *forward.Message) *forward.Message {
	if len(m.Header) > 0 {
		return m
	}
	stored := new(forward.Message)
	_ = new(converter).storeOrWrap(stored, m.Native) // no byte is lost
	return stored
}

// Describe names a message of either protocol, for an error.
func Describe(m *forward.Message) string {
	m = Stored(m)
	return client.Describe(m.Keys.RoutingKey(), m.Header)
}

// keysOf returns the exchange and the routing key that RabbitMQ and Millrace note in annotations. For other brokers the subject is the key.
func keysOf(s *wire.Sections) (exchange, key []byte) {
	short := func(v wire.Value) []byte {
		if text, _ := v.Text(); len(text) <= math.MaxUint8 {
			return text
		}
		return nil
	}
	annotations := s.MessageAnnotations.Content()
	named := annotations.Lookup("x-routing-key")
	var p wire.Properties
	if named == nil && p.Decode(s.Properties) == nil {
		named = p[wire.Subject]
	}
	return short(annotations.Lookup("x-exchange")), short(named)
}

// encode returns a message of AMQP 0-9-1, or one in the stored form, in AMQP 1.0. The result is valid until the next call.
func (c *converter) encode(m *forward.Message) ([]byte, error) {
	header, err := amqp.ParseHeader(m.Header)
	if err != nil {
		return nil, fmt.Errorf("convert a message to AMQP 1.0: %w", err)
	}
	p := &c.message
	*p = message.Message{Keys: m.Keys, Header: header, Body: append(p.Body[:0], m.Body)}
	p.Adopt()
	head, body, tail, err := c.codec.Encode(emptied(c.encoded), m.Keys, p.Header.Raw, m.Body, p.Flags, &message.Delivered{})
	c.encoded = append(append(head, body...), tail...)
	return c.encoded, err
}
