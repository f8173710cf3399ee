package stomp

import (
	"strconv"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/stompwire"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// AppendHeartbeat implements [frontend.Encoder].
func (c *conn) AppendHeartbeat(dst []byte) []byte { return append(dst, '\n') }

// AppendUndelivered implements [frontend.Encoder].
func (c *conn) AppendUndelivered(dst []byte, _ *queue.Delivery) []byte { return dst }

// AppendDelivery implements [frontend.Encoder].
func (c *conn) AppendDelivery(out *frontend.Output, d *queue.Delivery, record segment.Record) error {
	p, err := record.Publish()
	if err != nil {
		return err
	}
	header, err := amqp.ParseHeader(deliveredHeader(d, message.Visible(p.Header, record.Flags())))
	if err != nil {
		return err
	}
	u := d.Consumer.Link.(*subscription)
	buf := wire.AppendHeader(append(out.Buf, u.head...), "destination", c.appendDestination(make([]byte, 0, 128), p.Keys), c.escaped)
	if buf = c.appendID(buf, "message-id:", u, d.Tag); c.version == "1.2" && !d.Consumer.NoAck {
		buf = c.appendID(buf, "ack:", u, d.Tag)
	}
	buf = append(strconv.AppendBool(append(buf, "redelivered:"...), d.Redelivered), '\n')
	buf = c.appendTable(c.appendProperties(buf, &header), &header)
	buf = append(wire.AppendNumber(buf, "content-length", uint64(len(p.Body))), '\n')
	wire.MarkText(buf[len(out.Buf):], p.Body)
	out.Buf = buf
	if out.ShouldSplice(len(p.Body)) {
		out.Splice(p.Body, d)
	} else {
		out.Buf = append(out.Buf, p.Body...)
	}
	out.Buf = append(out.Buf, wire.End...)
	return nil
}

// deliveredHeader adds to a content header what a consumer of AMQP 0-9-1 would see.
func deliveredHeader(d *queue.Delivery, header []byte) []byte {
	if d.Annotations != nil {
		header = message.WithAnnotations(header, d.Annotations.Encoded)
	}
	if offset, ok := d.Offset(); ok {
		header, _ = message.WithOffset(nil, header, offset)
	} else if d.Returns > 0 {
		header = message.WithReturns(header, d.Returns.Acquisitions(), d.Returns.Failures())
	}
	if d.Retries > 0 {
		header = message.WithRetries(header, d.Retries)
	}
	return header
}

func (c *conn) appendProperties(dst []byte, h *amqp.Header) []byte {
	for _, one := range textProperties {
		switch value := h.Shortstr(one.property); {
		case value == nil:
		case one.property == amqp.PropertyReplyTo && kindOf(string(value)) == "":
			dst = wire.AppendHeader(dst, one.header, toReplyQueue+"/"+string(value), c.escaped)
		default:
			dst = wire.AppendHeader(dst, one.header, value, c.escaped)
		}
	}
	if h.DeliveryMode == amqp.Persistent {
		dst = append(dst, "persistent:true\n"...)
	}
	if h.Has(amqp.PropertyPriority) {
		dst = wire.AppendNumber(dst, "priority", uint64(h.Priority))
	}
	if t, ok := h.Timestamp(); ok {
		dst = wire.AppendNumber(dst, "timestamp", uint64(t))
	}
	return dst
}

// appendTable appends the message's own headers that are strings, integers or booleans.
func (c *conn) appendTable(dst []byte, h *amqp.Header) []byte {
	table, _ := h.Headers()
	for fields := table.Scan(); fields.Next(); {
		switch string(fields.Key()) {
		case "", "subscription", "destination", "message-id", "ack", "redelivered", "content-length", "user-id": // a publisher must not forge these
			continue
		}
		if text, ok := fields.Value().Longstr(); ok {
			dst = wire.AppendHeader(dst, fields.Key(), text, c.escaped)
		} else if n, ok := fields.Value().Int(); ok {
			dst = wire.AppendHeader(dst, fields.Key(), strconv.FormatInt(n, 10), c.escaped)
		} else if on, ok := fields.Value().Bool(); ok {
			dst = wire.AppendHeader(dst, fields.Key(), strconv.FormatBool(on), c.escaped)
		}
	}
	return dst
}
