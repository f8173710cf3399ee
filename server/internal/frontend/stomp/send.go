package stomp

import (
	"bytes"
	"math"
	"strconv"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/stompwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// publishing is what the reader keeps from one SEND to the next.
type publishing struct {
	destination string // of the last SEND
	keys        amqp.Keys
	generation  uint64 // of the topology, before that destination's queue was looked up

	message                   message.Message
	body                      [1][]byte
	table, properties, header []byte
}

func (c *conn) send() error {
	p := &c.publishing
	defer p.reset()
	tx, err := c.transaction()
	if err != nil {
		return err
	}
	if p.message.Header, err = c.contentHeader(); err != nil {
		return err
	}
	if err := c.findKeys(); err != nil {
		return err
	}
	p.body[0] = c.frame.Body
	p.message.Keys, p.message.Body, p.message.Time = p.keys, p.body[:], c.Now
	if tx != nil {
		err = c.publishIn(tx, &p.message)
	} else {
		err = c.publish(&p.message)
	}
	c.MustPay = c.Spend(len(c.frame.Body)) || c.MustPay
	c.MustBlock = c.MustBlock || c.Config.Alarms.Active() != 0 // this message is taken, and later frames wait
	return err
}

func (p *publishing) reset() {
	if p.message, p.body[0] = (message.Message{}), nil; cap(p.table) > frontend.SpliceFrom {
		p.table, p.header = nil, nil
	}
}

func (c *conn) publish(m *message.Message) error {
	receipt := c.frame.Get("receipt")
	switch _, err := c.session.PublishConfirmed(m, receipt != nil); {
	case err != nil:
		return err
	case receipt == nil:
		c.unsynced = c.unsynced || m.Header.DeliveryMode == amqp.Persistent
	case c.session.Confirms.Refused():
		return broker.QueueFull(c.session.Confirms.RefusedBy())
	default:
		c.promise(receipt)
	}
	return nil
}

// findKeys sets the keys for the frame's destination, and declares its queue if that is missing, or has been deleted since the last SEND.
func (c *conn) findKeys() error {
	p, generation := &c.publishing, c.Client.Host.TopologyGeneration()
	if p.keys != nil && p.generation == generation && p.destination == string(c.frame.Get("destination")) {
		return nil
	}
	to, err := c.destination()
	if err == nil && to.kind == toQueue && c.Client.Host.QueueNamed(to.key) == nil {
		if err = c.Client.MayUse(access.Write, access.Exchange("")); err == nil {
			_, _, err = c.declare(c.namedQueue(to.key))
		}
	}
	if err == nil {
		p.destination, p.keys, p.generation = c.frame.Text("destination"), amqp.MakeKeys(to.exchange, to.key), generation
	}
	return err
}

// contentHeader converts the headers of a SEND.
func (c *conn) contentHeader() (header amqp.Header, err error) {
	p := &c.publishing
	var properties amqp.Properties
	p.table = p.table[:0]
	for _, h := range c.frame.Headers {
		if err := c.convert(h, &properties); err != nil {
			return header, err
		}
	}
	if kindOf(properties.ReplyTo) == toTempQueue {
		if properties.ReplyTo, err = c.replyQueue(properties.ReplyTo); err != nil {
			return header, err
		}
	}
	p.properties = amqp.AppendHeader(p.properties[:0], uint64(len(c.frame.Body)), &properties)
	if header, err = amqp.ParseHeader(p.properties); err != nil || len(p.table) == 0 {
		return header, err
	}
	p.header = header.AppendWithHeaders(p.header[:0], p.table)
	return amqp.ParseHeader(p.header)
}

// convert sets the property for a header, or adds it to the table of headers.
func (c *conn) convert(h wire.Header, to *amqp.Properties) error {
	valid, table := len(h.Name) <= math.MaxUint8, &c.publishing.table
	number := func() uint64 {
		n, err := strconv.ParseUint(string(bytes.TrimSpace(h.Value)), 10, 63)
		valid = err == nil
		return n
	}
	switch string(h.Name) {
	case "destination", "content-length", "receipt", "transaction":
	case "message-id":
		return mistake("Invalid header", "'message-id' is not allowed on 'SEND'.\n")
	case "persistent":
		if c.flag("persistent", false) {
			to.DeliveryMode = amqp.Persistent
		}
	case "priority":
		to.Priority, to.Present = uint8(min(number(), math.MaxUint8)), to.Present|amqp.PropertyPriority
	case "timestamp":
		if n, err := strconv.ParseUint(string(h.Value), 10, 64); err == nil {
			to.Timestamp = amqp.Timestamp(n)
		} else { // applications use this name for their own formats
			*table = amqp.AppendTextField(*table, "timestamp", string(h.Value))
		}
	case message.HeaderDeliveryDelay, message.HeaderDeliveryTime:
		*table = amqp.AppendInt64Field(*table, string(h.Name), int64(number()))
	default:
		if field := textProperty(h.Name, to); field != nil {
			*field, valid = string(h.Value), len(h.Value) <= math.MaxUint8
		} else if valid {
			*table = amqp.AppendTextField(*table, string(h.Name), string(h.Value))
		}
	}
	if !valid {
		return mistake("Invalid header", "'%.300s' is not a valid number, or is longer than 255 bytes.\n", h.Name)
	}
	return nil
}

// textProperties are the headers that stand for a property with a text.
var textProperties = [...]struct {
	header   string
	property amqp.Property
}{
	{"content-type", amqp.PropertyContentType},
	{"content-encoding", amqp.PropertyContentEncoding},
	{"correlation-id", amqp.PropertyCorrelationID},
	{"reply-to", amqp.PropertyReplyTo},
	{"expiration", amqp.PropertyExpiration},
	{"amqp-message-id", amqp.PropertyMessageID},
	{"type", amqp.PropertyType},
	{"user-id", amqp.PropertyUserID},
	{"app-id", amqp.PropertyAppID},
}

// textProperty returns the field for one of textProperties, or nil.
func textProperty(header []byte, p *amqp.Properties) *string {
	fields := [len(textProperties)]*string{
		&p.ContentType, &p.ContentEncoding, &p.CorrelationID, &p.ReplyTo, &p.Expiration, &p.MessageID, &p.Type, &p.UserID, &p.AppID,
	}
	for i := range textProperties {
		if textProperties[i].header == string(header) {
			return fields[i]
		}
	}
	return nil
}
