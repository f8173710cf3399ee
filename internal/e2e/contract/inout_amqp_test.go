package contract

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	"github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// The ports of the three versions of AMQP, and that of the stream protocol, whose messages are those of AMQP 1.0.

func (l letter) text(name string) string {
	text, _ := l.properties[name].(string)
	return text
}

func (l letter) number(name string) int {
	n, _ := l.properties[name].(int)
	return n
}

func send091(r *trip, l letter) error {
	m := amqp.Publishing{
		DeliveryMode: amqp.Persistent, Body: []byte(l.body), Headers: maps.Clone(l.headers), Priority: uint8(l.number("priority")),
		ContentType: l.text("content-type"), ContentEncoding: l.text("content-encoding"), CorrelationId: l.text("correlation-id"),
		MessageId: l.text("amqp-message-id"), Timestamp: time.Unix(int64(l.number("timestamp")), 0),
	}
	if table, ok := m.Headers["table"].(map[string]any); ok {
		m.Headers["table"] = amqp.Table(table)
	}
	if l.ttl > 0 {
		m.Expiration = fmt.Sprint(l.ttl.Milliseconds())
	}
	conn, err := amqp.Dial(r.broker.URL)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	_ = ch.Confirm(false) // a failure closes the channel
	confirm, err := ch.PublishWithDeferredConfirm("amq.topic", r.name, false, false, m)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), brokertest.Timeout)
	defer cancel()
	if ok, err := confirm.WaitContext(ctx); !ok {
		return cmp.Or(err, errors.New("not confirmed"))
	}
	return nil
}

func receive091(r *trip) func() letter {
	c, spec := r.broker.Connect(r.t), brokertest.ConsumerSpec{}
	if r.stream {
		spec.Args = amqp.Table{"x-stream-offset": "first"}
	}
	c.Prefetch(10)
	consumer := c.NewConsumer(r.name, spec)
	return func() letter {
		d := consumer.Next()
		return letter{body: string(d.Body), ack: func() { r.check(d.Ack(false)) }, headers: d.Headers, properties: map[string]any{
			"content-type": d.ContentType, "content-encoding": d.ContentEncoding, "correlation-id": d.CorrelationId,
			"amqp-message-id": d.MessageId, "priority": d.Priority, "timestamp": d.Timestamp.Unix(),
		}}
	}
}

func (r *trip) dial010() (*amqp010test.Session, error) {
	socket, err := r.dial("tcp", "listen")
	if err != nil {
		return nil, err
	}
	c, err := amqp010test.Connect(socket, amqp010test.Options{Timeout: brokertest.Timeout})
	if err != nil {
		return nil, err
	}
	return c.Attach(socket.LocalAddr().String())
}

func send010(r *trip, l letter) error {
	m := amqp010test.Persistent("amq.topic", r.name, l.body).WithHeaders(l.headers)
	d, p := &m.Header.Delivery, &m.Header.Message
	d.Priority, d.Timestamp = amqp010.Some(uint8(l.number("priority"))), amqp010.Some(uint64(l.number("timestamp")))
	d.TTL = amqp010.Some(uint64(l.ttl.Milliseconds()))
	p.ContentType, p.ContentEncoding, p.CorrelationID = []byte(l.text("content-type")), []byte(l.text("content-encoding")), []byte(l.text("correlation-id"))
	s, err := r.dial010()
	if err != nil {
		return err
	}
	return s.Publish(m)
}

func receive010(r *trip) func() letter {
	s, err := r.dial010()
	r.check(err)
	r.check(s.Subscribe(r.name, "s", 10))
	return func() letter {
		m, err := s.Receive()
		r.check(err)
		d, p := &m.Header.Delivery, &m.Header.Message
		ack := func() { r.check(s.Accept(m.ID)) }
		return letter{body: string(m.Body), ack: ack, headers: p.ApplicationHeaders.Decode(), properties: map[string]any{
			"content-type": p.ContentType, "content-encoding": p.ContentEncoding, "correlation-id": p.CorrelationID,
			"priority": d.Priority.Value, "timestamp": d.Timestamp.Value,
		}}
	}
}

func (l letter) sections() []byte {
	m := amqp1test.Message{Header: &amqp1.Header{Durable: true, Priority: amqp1.Some(uint8(l.number("priority")))}, Data: l.body}
	if l.ttl > 0 {
		m.Header.TTL = amqp1.Some(uint32(l.ttl.Milliseconds()))
	}
	if l.properties != nil {
		m.Properties = map[int]any{
			amqp1.ContentType: amqp1.Symbol(l.text("content-type")), amqp1.ContentEncoding: amqp1.Symbol(l.text("content-encoding")),
			amqp1.CorrelationID: l.text("correlation-id"), amqp1.MessageID: l.text("amqp-message-id"),
			amqp1.CreationTime: amqp1.Timestamp(l.number("timestamp")) * 1000,
		}
	}
	for name, value := range l.headers {
		m.Application = append(m.Application, amqp1test.Strings(name, value)...)
	}
	return m.Encode()
}

func letterOfSections(d *amqp1test.Delivery) letter {
	created, _ := d.Property(amqp1.CreationTime).(amqp1.Timestamp)
	l := letter{body: d.Body(), headers: map[string]any{}, properties: map[string]any{
		"content-type": d.Property(amqp1.ContentType), "content-encoding": d.Property(amqp1.ContentEncoding),
		"correlation-id": d.Property(amqp1.CorrelationID), "amqp-message-id": d.Property(amqp1.MessageID),
		"priority": d.Header.Priority.Value, "timestamp": int64(created) / 1000,
	}}
	for name := range richLetter.headers {
		l.headers[name] = d.Application(name)
	}
	return l
}

func send1(r *trip, l letter) error {
	socket, err := r.dial("tcp", "listen")
	if err != nil {
		return err
	}
	c := amqp1test.New(r.t, socket)
	return c.Try(func() {
		c.Handshake(amqp1test.Options{})
		c.Begin().Sender("/exchanges/amq.topic/" + r.name).Publish(l.sections())
	})
}

func receive1(r *trip) func() letter {
	socket, err := r.dial("tcp", "listen")
	r.check(err)
	attach := amqp1test.From(amqp1test.Queue(r.name))
	if r.stream {
		const start = "rabbitmq:stream-offset-spec"
		attach.Source.Filter = amqp1test.Symbols(start, amqp1.Described{Descriptor: amqp1.Symbol(start), Value: "first"})
	}
	link := amqp1test.Connect(r.t, socket, amqp1test.Options{}).Begin().Attach(attach)
	return func() letter {
		d := link.Take()
		l := letterOfSections(d)
		l.ack = d.Accept
		return l
	}
}

func sendToStream(r *trip, l letter) error {
	socket, err := r.dial("tcp", "stream")
	if err != nil {
		return err
	}
	c := streamclient.New(socket, 4096, brokertest.Timeout)
	if err := c.LogIn("contract", "guest", "guest", "/"); err != nil {
		return err
	}
	if _, err := c.Call(streamwire.DeclarePublisher, uint8(0), "", r.name); err != nil {
		return err
	}
	return streamtest.Publish(c, streamtest.Entry(1, l.sections()))
}

func receiveFromStream(r *trip) func() letter {
	c := streamtest.Dial(r.t, r.addresses["stream"], "/")
	c.Must(streamwire.Subscribe, uint8(0), r.name, streamwire.Start{Kind: streamwire.StartFirst}, uint16(10), map[string]string{})
	var unread []letter
	return func() (l letter) {
		for len(unread) == 0 {
			f, err := c.Expect(streamwire.Deliver)
			r.check(err)
			f.Uint8()
			_, entries := f.Chunk()
			r.check(bundle.EachMessage(entries, new(bytes.Buffer), func(message []byte) {
				d, err := amqp1test.Parse(bytes.Clone(message))
				r.check(err)
				unread = append(unread, letterOfSections(d))
			}))
		}
		l, unread = unread[0], unread[1:]
		return l
	}
}
