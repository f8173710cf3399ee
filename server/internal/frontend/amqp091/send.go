package amqp091

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

var _ interface {
	broker.Sink
	broker.Sender
	broker.Replier
} = (*conn)(nil)

// send adds a method frame to the outbox.
func (c *conn) send(channel uint16, m amqp.Method) {
	c.Out.Add(func(dst []byte) []byte { return amqp.AppendMethod(dst, channel, m) })
}

// AppendHeartbeat implements [frontend.Encoder].
func (c *conn) AppendHeartbeat(dst []byte) []byte { return amqp.AppendHeartbeat(dst) }

// AppendDelivery implements [frontend.Encoder]: basic.deliver or basic.get-ok, then the header and body from the log.
//
// A content header cannot be split (WIRE-06), so one that exceeds the frame size is sent whole. A client then gets every header or fails.
func (c *conn) AppendDelivery(out *frontend.Output, d *queue.Delivery, record segment.Record) error {
	p, err := record.Publish()
	if err != nil {
		return err
	}
	channel, start := d.Session.Number, len(out.Buf)
	buf := amqp.BeginFrame(out.Buf, amqp.FrameMethod, channel)
	if d.Consumer != nil {
		buf = amqp.AppendDeliver(buf, d.Consumer.Tag, uint64(d.Tag), d.Redelivered, p.Keys)
		if origins, ok := d.Consumer.Link.(*broker.Origins); ok {
			origin := origins.Of(record, p.Header, p.Body)
			buf = origin.Append(buf)
		}
	} else {
		getOk := amqp.BasicGetOk{DeliveryTag: uint64(d.Tag), Redelivered: d.Redelivered, Keys: p.Keys, MessageCount: uint32(d.Remaining)}
		buf = getOk.Append(buf)
	}
	buf = amqp.EndFrame(buf, start)
	header := p.Header
	if message.HasHidden(record.Flags()) {
		header = c.visible(d, header, record.Flags())
	}
	if d.Annotations != nil && (d.Consumer == nil || !d.Consumer.Transfers) {
		header = message.WithAnnotations(header, d.Annotations.Encoded)
	}
	if d.Returns > 0 {
		header = c.withReturns(d, header, p.Due())
	}
	if d.Retries > 0 {
		header = message.WithRetries(header, d.Retries)
	}
	if !out.ShouldSplice(len(p.Body)) {
		out.Buf = amqp.AppendContent(buf, channel, header, p.Body, c.frameMax)
		return nil
	}
	out.Buf = amqp.AppendFrame(buf, amqp.FrameHeader, channel, header)
	for limit, body := amqp.MaxBody(c.frameMax), p.Body; len(body) > 0; {
		n := min(len(body), limit)
		out.Buf = amqp.AppendFrameHead(out.Buf, amqp.FrameBody, channel, n)
		out.Splice(body[:n], d)
		out.Buf = append(out.Buf, amqp.FrameEnd)
		body = body[n:]
	}
	return nil
}

// visible returns a content header as the consumer may see it. One that moves messages to another broker gets what AMQP 1.0 and 0-10 need too.
func (c *conn) visible(d *queue.Delivery, header []byte, flags segment.Flags) []byte {
	if d.Consumer != nil && d.Consumer.Transfers {
		return message.ForBroker(header, flags)
	}
	return message.Visible(header, flags)
}

// withReturns adds the delivery counts, or the offset in a stream, to a content header. A client that copies a scheduled
// message gets its due time instead.
func (c *conn) withReturns(d *queue.Delivery, header []byte, due int64) []byte {
	offset, ok := d.Offset()
	if !ok {
		return message.WithReturns(header, d.Returns.Acquisitions(), d.Returns.Failures())
	}
	if d.Consumer.Transfers {
		if due != 0 && d.Consumer.Reading.Finder != nil && !d.Redelivered {
			return message.WithDeliveryTime(header, c.Config.Broker.TimeOfDay().At(due))
		}
		return header
	}
	if r := d.Consumer.Reading; r.Finder != nil {
		header, c.scratch = message.WithRecord(c.scratch, header, c.Client.VHost().Positions().Of(d.LSN), d.LSN < r.Record)
	} else {
		header, c.scratch = message.WithOffset(c.scratch, header, offset)
	}
	return header
}

// AppendUndelivered implements [frontend.Encoder]. A consumer sees a gap in its tags; basic.get sees an empty queue.
func (c *conn) AppendUndelivered(dst []byte, d *queue.Delivery) []byte {
	if d.Consumer != nil {
		return dst
	}
	return amqp.AppendMethod(dst, d.Session.Number, &amqp.BasicGetEmpty{})
}

// Confirm implements [broker.Sink].
func (c *conn) Confirm(channel uint16, seq uint64, multiple bool) {
	c.Out.AddConfirm(func(dst []byte) []byte {
		ack := amqp.BasicAck{DeliveryTag: seq, Multiple: multiple}
		start := len(dst)
		return amqp.EndFrame(ack.Append(amqp.BeginFrame(dst, amqp.FrameMethod, channel)), start)
	})
}

// Return implements [broker.Replier].
func (c *conn) Return(frames []byte) { c.Out.AddReturn(frames) }

// Refuse implements [broker.Sink].
func (c *conn) Refuse(channel uint16, seq uint64) {
	c.Out.AddConfirm(func(dst []byte) []byte { return amqp.AppendMethod(dst, channel, &amqp.BasicNack{DeliveryTag: seq}) })
}

// Reply implements [broker.Replier]. The reply is dropped if the requester is not reading and its outbox is full.
func (c *conn) Reply(channel uint16, consumer string, tag queue.Tag, keys amqp.Keys, content []byte) {
	if c.Out.Full() {
		return
	}
	c.Out.AddMessage(func(dst []byte) []byte {
		start := len(dst)
		dst = amqp.AppendDeliver(amqp.BeginFrame(dst, amqp.FrameMethod, channel), consumer, uint64(tag), false, keys)
		return amqp.EndFrame(dst, start)
	}, content)
}

// Content implements [broker.Replier].
func (c *conn) Content(channel uint16, p *message.Message) []byte {
	return c.appendContent(nil, channel, p)
}

// appendContent appends the content frames of a message that is not in the log.
func (c *conn) appendContent(dst []byte, channel uint16, p *message.Message) []byte {
	header := p.VisibleHeader()
	if len(p.Body) == 1 { // as every large body is
		return amqp.AppendContent(dst, channel, header, p.Body[0], c.frameMax)
	}
	return amqp.AppendContent(dst, channel, header, bytes.Join(p.Body, nil), c.frameMax)
}

// Cancel implements [broker.Sink].
func (c *conn) Cancel(channel uint16, consumer string) {
	if c.features.cancelNotify {
		c.Out.AddCancel(func(dst []byte) []byte {
			return amqp.AppendMethod(dst, channel, &amqp.BasicCancel{ConsumerTag: consumer, NoWait: true})
		})
	}
}
