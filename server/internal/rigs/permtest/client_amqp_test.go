package permtest

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/dev/amqp091test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const frameMax = 128 << 10

// amqpClient is an AMQP 0-9-1 connection with one channel.
type amqpClient struct {
	socket
	frames     *amqp091test.Conn
	confirming bool
	header     amqp.Header // of the last message received
}

// amqp connects as the cell's user.
func (c *cell) amqp() *amqpClient { return c.amqpOver("amqp") }

func (c *cell) amqpOver(listener string) *amqpClient { return c.amqpWith(listener, amqp.Table{}) }

func (c *cell) amqpWith(listener string, properties amqp.Table) (conn *amqpClient) {
	properties[amqp.TransferProperty] = true
	c.connect(func() { conn = c.dialAMQP(&c.transcript, listener, c.name, c.password, properties) })
	c.clients = append(c.clients, conn)
	return conn
}

func (v *tenant) dialAMQP(log *transcript, listener, user, password string, properties amqp.Table) *amqpClient {
	c := &amqpClient{socket: socket{transcript: log, tenant: v, conn: v.dial(v.t, listener)}}
	c.frames = amqp091test.New(c.conn, brokertest.Timeout)
	c.frames.FrameMax = frameMax
	properties["capabilities"] = amqp.Table{"consumer_cancel_notify": true, "authentication_failure_close": true}
	c.write([]byte(amqp.ProtocolHeader))
	c.answer()
	c.call(amqp091test.Plain(user, password, properties))
	c.send(&amqp.ConnectionTuneOk{ChannelMax: 1, FrameMax: frameMax})
	c.call(&amqp.ConnectionOpen{VirtualHost: v.vhost})
	c.call(&amqp.ChannelOpen{})
	return c
}

func (c *amqpClient) send(m amqp.Method) {
	channel := uint16(1)
	if m.ID().Class() == amqp.ConnectionOpenID.Class() {
		channel = 0
	}
	c.write(amqp.AppendMethod(nil, channel, m))
}

// call sends a method and waits for its answer.
func (c *amqpClient) call(m amqp.Method) {
	c.send(m)
	if _, isMessage := c.answer().(*amqp.BasicGetOk); isMessage {
		c.read() // the header
		c.read() // the body
	}
	c.confirming = c.confirming || m.ID() == amqp.ConfirmSelectID
}

// answer returns the next method that is not part of a consumer's traffic, or nil after the end.
func (c *amqpClient) answer() amqp.Method {
	for !c.ended {
		switch m := c.read().(type) {
		case nil, *amqp.BasicDeliver, *amqp.BasicCancel:
		default:
			return m
		}
	}
	return nil
}

// read reads one frame, and returns its method if it has one.
func (c *amqpClient) read() amqp.Method {
	frame, err := c.frames.ReadFrame()
	c.record(frame.Payload, err)
	if c.ended {
		return nil
	}
	var m amqp.Method
	switch frame.Type {
	case amqp.FrameHeader:
		c.header, err = amqp.ParseHeader(frame.Payload)
	case amqp.FrameMethod:
		m, err = amqp.DecodeMethod(frame.Payload)
	}
	check(c.tenant.t, err)
	switch m := m.(type) {
	case *amqp.ConnectionClose:
		c.end(fmt.Sprint(m.ReplyCode, " ", m.ReplyText))
	case *amqp.ChannelClose:
		c.end(fmt.Sprint(m.ReplyCode, " ", m.ReplyText))
	}
	return m
}

func (c *amqpClient) roundTrip() { c.call(&amqp.ChannelFlow{Active: true}) }

func (c *amqpClient) await(text string) {
	for !c.ended && (text == "" || !c.saw(text)) {
		c.read()
	}
}

// publish sends a persistent message, and waits until the broker has handled it.
func (c *amqpClient) publish(exchange, key, body string, p *amqp.Properties) {
	c.publishWith(&amqp.BasicPublish{Keys: amqp.MakeKeys(exchange, key)}, body, p)
}

func (c *amqpClient) publishWith(m *amqp.BasicPublish, body string, p *amqp.Properties) {
	properties := amqp.Properties{}
	if p != nil {
		properties = *p
	}
	properties.DeliveryMode = 2
	c.write(amqp091test.Message(1, m, properties, []byte(body), frameMax))
	if c.confirming {
		c.answer()
	} else {
		c.roundTrip()
	}
}
