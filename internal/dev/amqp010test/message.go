package amqp010test

import (
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// Message is a message to publish.
type Message struct {
	Transfer amqp010.MessageTransfer
	Header   amqp010.Header // without structs, the message has no header segment
	Body     []byte         // nil: the message has no body segment
}

// Transient returns a message with only a routing key, which asks for no acceptance.
func Transient(exchange, key, body string) *Message {
	return &Message{
		Transfer: amqp010.MessageTransfer{Destination: exchange, AcceptMode: amqp010.AcceptNone},
		Header:   amqp010.Header{HasDelivery: true, Delivery: amqp010.DeliveryProperties{RoutingKey: []byte(key)}},
		Body:     []byte(body),
	}
}

// Persistent is like [Transient], with the persistent delivery mode.
func Persistent(exchange, key, body string) *Message {
	m := Transient(exchange, key, body)
	m.Header.Delivery.DeliveryMode = amqp010.Some[uint8](amqp010.Persistent)
	return m
}

// WithHeaders sets the application headers and returns the message.
func (m *Message) WithHeaders(headers map[string]any) *Message {
	m.Header.HasMessage, m.Header.Message.ApplicationHeaders = true, amqp010.MapOf(headers)
	return m
}

// Append appends the message's frames.
func (m *Message) Append(dst []byte, f amqp010.Framer, sync bool) []byte {
	return f.AppendTransfer(dst, &m.Transfer, sync, m.Header.Append(nil), m.Body)
}

// Delivery is a message from the broker.
type Delivery struct {
	ID       uint32
	Transfer amqp010.MessageTransfer
	Header   amqp010.Header
	Body     []byte
	Size     int // as credit counts it
}

// Transfer sends a message and returns the id of its command.
func (s *Session) Transfer(m *Message, sync bool) (uint32, error) {
	return s.write(m.Append(nil, s.Conn.Framer(s.Channel), sync))
}

// Publish sends messages and waits until all are complete.
func (s *Session) Publish(messages ...*Message) error {
	ids := make([]uint32, len(messages))
	for i, m := range messages {
		var err error
		if ids[i], err = s.Transfer(m, i == len(messages)-1); err != nil {
			return err
		}
	}
	for _, id := range ids {
		if _, err := s.Wait(id); err != nil {
			return err
		}
	}
	return nil
}

// Subscribe starts an ordinary consumer in credit mode, with credit for that many messages of any size.
func (s *Session) Subscribe(queue, destination string, messages uint32) error {
	return s.Run(
		&amqp010.MessageSubscribe{Queue: queue, Destination: destination},
		&amqp010.MessageSetFlowMode{Destination: destination, FlowMode: amqp010.FlowCredit},
		&amqp010.MessageFlow{Destination: destination, Unit: amqp010.UnitByte, Value: amqp010.Unlimited},
		&amqp010.MessageFlow{Destination: destination, Unit: amqp010.UnitMessage, Value: messages},
	)
}

// Receive waits for the next delivery, of any subscription.
func (s *Session) Receive() (*Delivery, error) {
	if err := s.wait(func() bool { return len(s.deliveries) > 0 }); err != nil {
		return nil, err
	}
	d := s.deliveries[0]
	s.deliveries = s.deliveries[1:]
	return d, nil
}

// Received removes and returns the deliveries among the events handled so far.
func (s *Session) Received() []*Delivery {
	deliveries := s.deliveries
	s.deliveries = nil
	return deliveries
}

// Fetch acquires up to limit ready messages of a queue with a short-lived subscription. It returns them as [Session.Received] does.
func (s *Session) Fetch(queue string, limit uint32) ([]*Delivery, error) {
	const destination = "fetch"
	err := s.Subscribe(queue, destination, limit)
	if err == nil {
		err = s.Run(&amqp010.MessageFlush{Destination: destination}, &amqp010.MessageCancel{Destination: destination})
	}
	return s.Received(), err
}

// Accept accepts deliveries and waits until that is complete.
func (s *Session) Accept(ids ...uint32) error {
	return s.Run(&amqp010.MessageAccept{Transfers: amqp010.SetOf(ids...)})
}

// Complete completes commands of the broker, which returns their credit in window mode.
func (s *Session) Complete(ids ...uint32) error {
	return s.Conn.Send(s.Channel, &amqp010.SessionCompleted{Commands: amqp010.SetOf(ids...)})
}
