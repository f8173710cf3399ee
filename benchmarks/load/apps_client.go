package load

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const directReplyTo = "amq.rabbitmq.reply-to"

// appConn is a connection of modeApp. Its calls block without a timeout; a stalled run closes it by canceling the context.
type appConn struct {
	*client.Conn
	out      []byte
	sent     uint64
	confirms client.Confirms

	// The last delivery.
	deliver      amqp.BasicDeliver
	header, body []byte
}

// dialApp connects with heartbeats and a small read buffer, as stock clients do.
func (m *Measurement) dialApp(ctx context.Context) (*appConn, error) {
	conn, err := client.Dial(ctx, m.nodes[m.node], client.Config{Product: Product, ReadSize: 4 << 10, Heartbeat: time.Minute})
	if err != nil {
		return nil, err
	}
	return &appConn{Conn: conn, confirms: client.NewConfirms(m.Workload.Window)}, nil
}

// call sends methods one at a time, and waits for the answer to each. The answer's id must be the next after the method's.
func (c *appConn) call(methods ...amqp.Method) error {
	for _, m := range methods {
		if _, err := c.Call(client.FirstChannel, m, m.ID()+1); err != nil {
			return err
		}
	}
	return nil
}

func (c *appConn) publish(key string, header, body []byte) error {
	c.sent++
	c.out = amqp.AppendMethod(c.out[:0], client.FirstChannel, &amqp.BasicPublish{Keys: amqp.MakeKeys("", key)})
	c.out = amqp.AppendContent(c.out, client.FirstChannel, header, body, c.FrameMax())
	return c.Write(c.out)
}

func (c *appConn) awaitConfirms() error {
	for c.confirms.Floor() < c.sent {
		m, err := c.Await(amqp.BasicAckID, func(f amqp.Frame) error {
			if f.Type == amqp.FrameMethod && amqp.PeekMethod(f.Payload) == amqp.BasicNackID {
				return errors.New("the broker refused a message")
			}
			return client.CloseOf(f)
		})
		if err != nil {
			return err
		}
		ack := m.(*amqp.BasicAck)
		if err := c.confirms.Settle(ack.DeliveryTag, ack.Multiple, c.sent); err != nil {
			return err
		}
	}
	return nil
}

// receive reads the next delivery. It returns false after an error, or when the broker has answered connection.close.
func (c *appConn) receive() (bool, error) {
	var size uint64
	for {
		f, ok, err := c.Next()
		switch {
		case err != nil:
		case !ok:
			err = c.Fill()
		case f.Type == amqp.FrameHeader:
			c.header, c.body = append(c.header[:0], f.Payload...), c.body[:0]
			size, err = peekBodySize(f.Payload)
		case f.Type == amqp.FrameBody:
			if c.body = append(c.body, f.Payload...); uint64(len(c.body)) >= size {
				return true, nil
			}
		case f.Type != amqp.FrameMethod:
		case amqp.PeekMethod(f.Payload) == amqp.BasicDeliverID:
			err = c.deliver.Decode(f.Payload)
			c.deliver.ConsumerTag = bytes.Clone(c.deliver.ConsumerTag) // the content may need another read
		case amqp.PeekMethod(f.Payload) == amqp.ConnectionCloseOkID:
			return false, nil
		default:
			err = client.CloseOf(f)
		}
		if err != nil {
			return false, err
		}
	}
}

// finish acks the last delivery. If reply is set, it first echoes the message to its sender.
func (c *appConn) finish(reply bool) error {
	if reply {
		h, err := amqp.ParseHeader(c.header)
		if err != nil {
			return err
		}
		if err := c.publish(string(h.ReplyTo()), h.AppendWithout(nil, amqp.PropertyReplyTo), c.body); err != nil {
			return err
		}
	}
	c.out = amqp.AppendMethod(c.out[:0], client.FirstChannel, &amqp.BasicAck{DeliveryTag: c.deliver.DeliveryTag})
	return c.Write(c.out)
}

// appProducer repeats a workload's operation. One goroutine owns it.
type appProducer struct {
	m       *Measurement
	conn    *appConn
	stamp   stamp // of the current operation
	total   uint64
	headers [][][]byte // for each priority, the encoded content header, split where the message's id goes
	body    []byte
}

func newAppProducer(m *Measurement, conn *appConn, number int) *appProducer {
	w := &m.Workload
	p := &appProducer{m: m, conn: conn, stamp: stamp{producer: uint16(number)}, total: uint64(w.share(w.Messages, number))}
	p.body = newBody(w.Size.Mean())
	properties := w.properties(route{})
	properties.ContentType, properties.MessageID, properties.CorrelationID = "application/json", labelMark, labelMark
	if w.app.replies {
		properties.ReplyTo = directReplyTo
	}
	for priority := range max(w.app.priorities, 1) {
		properties.Priority = uint8(priority)
		p.headers = append(p.headers, bytes.Split(amqp.AppendHeader(nil, uint64(len(p.body)), &properties), []byte(labelMark)))
	}
	return p
}

// publish sends the current operation's message.
func (p *appProducer) publish(c *appConn) error {
	w, random := &p.m.Workload, p.stamp.random()
	queue := w.queueOf(p.stamp)
	if w.app.ttl > 0 {
		queue = 1
	}
	var id [len(labelMark)]byte
	hex.Encode(id[:], binary.BigEndian.AppendUint64(nil, random))
	p.stamp.put(p.body)
	return c.publish(w.queueName(queue), bytes.Join(p.headers[random%uint64(len(p.headers))], id[:]), p.body)
}

func (p *appProducer) publishConfirmed(context.Context) error {
	if err := p.publish(p.conn); err != nil || p.conn.sent%uint64(p.m.Workload.Window) != 0 && p.conn.sent < p.total {
		return err
	}
	return p.conn.awaitConfirms()
}

func (p *appProducer) commit(context.Context) error {
	if err := p.publish(p.conn); err != nil {
		return err
	}
	return p.conn.call(&amqp.TxCommit{})
}

func (p *appProducer) request(context.Context) error {
	if err := p.publish(p.conn); err != nil {
		return err
	}
	if _, err := p.conn.receive(); err != nil {
		return err
	}
	if !bytes.Equal(p.conn.body, p.body) {
		return fmt.Errorf("call %d got the wrong reply", p.stamp.sequence+1)
	}
	return nil
}

func (p *appProducer) connectAndPublish(ctx context.Context) error {
	c, err := p.m.dialApp(ctx)
	if err != nil {
		return err
	}
	defer c.HangUp()
	w := &p.m.Workload
	if err := c.call(declaration(w, w.queueName(0)), &amqp.ConfirmSelect{}); err != nil {
		return err
	}
	if err := p.publish(c); err != nil {
		return err
	}
	return closeAfter(c.Conn, c.awaitConfirms())
}

func (p *appProducer) subscribe(context.Context) error {
	declared, err := p.conn.Call(client.FirstChannel, &amqp.QueueDeclare{Exclusive: true}, amqp.QueueDeclareOkID)
	if err != nil {
		return err
	}
	queue, key := declared.(*amqp.QueueDeclareOk).Queue, "millrace-bench."+strconv.FormatUint(p.stamp.random(), 10)+".#"
	return p.conn.call(&amqp.QueueBind{Queue: queue, Exchange: "amq.topic", RoutingKey: key}, &amqp.QueueDelete{Queue: queue})
}
