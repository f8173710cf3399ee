package amqp010

import (
	"encoding/binary"
	"fmt"
)

// Optional is a field whose absence differs from its zero value.
type Optional[T any] struct {
	Value T
	Set   bool
}

// Some returns a field that is present.
func Some[T any](v T) Optional[T] { return Optional[T]{v, true} }

const (
	codeDeliveryProperties Code = 0x0401
	codeMessageProperties  Code = 0x0403
)

// Header is the header segment of a message. In its structs, a nil slice is an absent field and an empty slice is an empty field.
type Header struct {
	Delivery DeliveryProperties
	Message  MessageProperties
	// HasDelivery and HasMessage say which structs the segment has. Append omits the others.
	HasDelivery, HasMessage bool
}

// DeliveryProperties are the properties of a message that a broker acts on.
type DeliveryProperties struct {
	DiscardUnroutable bool
	Immediate         bool
	Redelivered       bool
	Priority          Optional[uint8]
	DeliveryMode      Optional[uint8]
	TTL               Optional[uint64] // milliseconds
	Timestamp         Optional[uint64] // seconds since 1970, but the Java client sends milliseconds
	Expiration        Optional[uint64] // as Timestamp
	Exchange          []byte
	RoutingKey        []byte
	ResumeID          []byte
	ResumeTTL         Optional[uint64]
}

func (p *DeliveryProperties) fields(c *coder) {
	c.bit(&p.DiscardUnroutable)
	c.bit(&p.Immediate)
	c.bit(&p.Redelivered)
	optional(c, 1, &p.Priority)
	optional(c, 1, &p.DeliveryMode)
	optional(c, 8, &p.TTL)
	optional(c, 8, &p.Timestamp)
	optional(c, 8, &p.Expiration)
	c.bytes(1, &p.Exchange)
	c.bytes(1, &p.RoutingKey)
	c.bytes(2, &p.ResumeID)
	optional(c, 8, &p.ResumeTTL)
}

// Append appends the struct as it stands in a header segment.
func (p *DeliveryProperties) Append(dst []byte) []byte {
	c := beginStruct(dst, codeDeliveryProperties)
	p.fields(&c)
	return endSize32(c.finish(), len(dst))
}

// MessageProperties are the properties of a message that are meant for its receiver.
type MessageProperties struct {
	ContentLength      Optional[uint64]
	MessageID          Optional[UUID]
	CorrelationID      []byte
	ReplyTo            Optional[ReplyTo]
	ContentType        []byte
	ContentEncoding    []byte
	UserID             []byte
	AppID              []byte
	ApplicationHeaders Map
}

func (p *MessageProperties) fields(c *coder) {
	optional(c, 8, &p.ContentLength)
	c.uuid(&p.MessageID)
	c.bytes(2, &p.CorrelationID)
	c.replyTo(&p.ReplyTo)
	c.bytes(1, &p.ContentType)
	c.bytes(1, &p.ContentEncoding)
	c.bytes(2, &p.UserID)
	c.bytes(2, &p.AppID)
	c.mapField(&p.ApplicationHeaders)
}

// Append appends the struct as it stands in a header segment.
func (p *MessageProperties) Append(dst []byte) []byte {
	c := beginStruct(dst, codeMessageProperties)
	p.fields(&c)
	return endSize32(c.finish(), len(dst))
}

// ReplyTo is the address for replies.
type ReplyTo struct {
	Exchange   []byte
	RoutingKey []byte
}

func (r *ReplyTo) fields(c *coder) {
	c.bytes(1, &r.Exchange)
	c.bytes(1, &r.RoutingKey)
}

// replyTo is a struct with a size of two bytes and no code.
func (c *coder) replyTo(p *Optional[ReplyTo]) {
	b, write := c.content(2, p.Set)
	switch {
	case write:
		start, inner := len(c.b), encoder(append(c.b, 0, 0))
		p.Value.fields(&inner)
		c.b = inner.finish()
		binary.BigEndian.PutUint16(c.b[start:], uint16(len(c.b)-start-2))
	case len(b) > 0:
		inner := decoder(b)
		p.Set = true
		p.Value.fields(&inner)
		c.fail(inner.end())
	case c.decoding:
		*p = Optional[ReplyTo]{}
	}
}

func (c *coder) uuid(p *Optional[UUID]) {
	present := c.field(p.Set)
	if c.decoding {
		*p = Optional[UUID]{Set: present}
		if present {
			copy(p.Value[:], c.take(16))
		}
	} else if present {
		c.b = append(c.b, p.Value[:]...)
	}
}

// Decode replaces h with the contents of a header segment, which it borrows from. It skips structs of other types.
func (h *Header) Decode(segment []byte) error {
	*h = Header{}
	row := coder{b: segment}
	for len(row.b) > 0 && row.err == nil {
		b := row.sized(4)
		if len(b) == 0 {
			continue
		}
		if len(b) < 2 {
			row.fail(errTruncated)
			break
		}
		c := decoder(b[2:])
		switch Code(binary.BigEndian.Uint16(b)) {
		case codeDeliveryProperties:
			h.HasDelivery = true
			h.Delivery.fields(&c)
			row.fail(c.end())
		case codeMessageProperties:
			h.HasMessage = true
			h.Message.fields(&c)
			row.fail(c.end())
		}
	}
	if row.err != nil {
		return fmt.Errorf("malformed message header: %w", row.err)
	}
	return nil
}

// Append appends the header segment.
func (h *Header) Append(dst []byte) []byte {
	if h.HasDelivery {
		dst = h.Delivery.Append(dst)
	}
	if h.HasMessage {
		dst = h.Message.Append(dst)
	}
	return dst
}
