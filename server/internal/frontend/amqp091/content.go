package amqp091

import (
	"math/bits"

	"github.com/valyala/bytebufferpool"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// content is a message being received: basic.publish, then the header frame, then the body frames. A message that fits
// in the read buffer borrows its bytes from there. Bytes that must outlive the buffer are copied once, by keep.
type content struct {
	stage   contentStage
	used    bool // the channel has begun a message at some time
	method  amqp.BasicPublish
	header  amqp.Header
	missing uint64 // body bytes still to come
	pieces  [][]byte

	kept *bytebufferpool.ByteBuffer // the body so far, once it spans read buffers
	head []byte                     // copy of the keys and header, likewise

	reserved int // memory reserved for a large body
}

// bodyPools has a pool for each power of two of the body size. With a single pool, a small message could hold a huge buffer.
var bodyPools [bits.UintSize]bytebufferpool.Pool

func (c *content) pool() *bytebufferpool.Pool { return &bodyPools[bits.Len64(c.header.BodySize)] }

type contentStage uint8

const (
	noContent contentStage = iota
	awaitContentHeader
	awaitContentBody
)

// begin starts a message from its basic.publish payload.
func (c *content) begin(payload []byte) error {
	if err := c.method.Decode(payload); err != nil {
		return err
	}
	c.stage, c.used = awaitContentHeader, true
	return nil
}

// frame adds a frame; done is true when the message is complete.
func (c *content) frame(f amqp.Frame, maxSize uint64) (done bool, err error) {
	if c.stage == awaitContentHeader {
		if f.Type != amqp.FrameHeader {
			return false, amqp.ExpectedHeader(amqp.BasicPublishID)
		}
		return c.setHeader(f.Payload, maxSize)
	}
	if f.Type != amqp.FrameBody {
		return false, amqp.ExpectedBody(amqp.BasicPublishID)
	}
	size := uint64(len(f.Payload))
	if size > c.missing {
		return false, amqp.BodyExceedsSize(amqp.BasicPublishID)
	}
	c.missing -= size
	switch {
	case c.kept != nil && size < c.header.BodySize: // a body in one frame needs no copy
		c.kept.Write(f.Payload)
	case size > 0:
		c.pieces = append(c.pieces, f.Payload)
	}
	return c.missing == 0, nil
}

func (c *content) setHeader(payload []byte, maxSize uint64) (done bool, err error) {
	if err := c.header.Parse(payload); err != nil {
		return false, err
	}
	size := c.header.BodySize
	switch {
	case size > hardMaxMessageSize:
		return false, amqp.Errorf(amqp.FrameError, amqp.BasicPublishID,
			"content body size %d exceeds maximum allowed size %d", size, hardMaxMessageSize)
	case size > maxSize: // the channel closes and discards the remaining frames
		return false, amqp.Errorf(amqp.PreconditionFailed, amqp.BasicPublishID,
			"message size %d is larger than configured max size %d", size, maxSize)
	}
	c.missing = size
	c.stage = awaitContentBody
	return c.missing == 0, nil
}

// parseLargeHeader parses the next frame again after the given error. A client that moves messages may exceed the frame size with a
// content header, which cannot be split: other protocols allow larger properties.
func (c *conn) parseLargeHeader(unread []byte, refused error) (amqp.Frame, int, error) {
	if !c.features.tickets || c.Phase != frontend.Running || amqp.FrameType(unread[0]) != amqp.FrameHeader {
		return amqp.Frame{}, 0, refused
	}
	return amqp.ParseFrame(unread, max(c.frameMax, amqp.MaxTransferHeader))
}

// hardMaxMessageSize is the size limit regardless of configuration (WIRE-15).
const hardMaxMessageSize = 512 << 20

// keep copies the bytes borrowed from the read buffer.
func (c *content) keep() {
	if c.stage == noContent || c.kept != nil {
		return
	}
	keys := len(c.method.Keys)
	c.head = append(append(c.head[:0], c.method.Keys...), c.header.Raw...)
	c.method.Keys = c.head[:keys:keys]
	if c.stage == awaitContentHeader {
		return // the header will be borrowed from the next buffer and copied at the end of that one
	}
	c.header.Raw = c.head[keys:]
	c.kept = c.pool().Get()
	for _, piece := range c.pieces {
		c.kept.Write(piece)
	}
	clear(c.pieces)
	c.pieces = c.pieces[:0]
}

// size returns the number of bytes copied out of the read buffer.
func (c *content) size() int {
	if c.kept == nil {
		return 0
	}
	return len(c.kept.B) + len(c.head)
}

// memory returns the bytes that the copies take beyond what is reserved for them.
func (c *content) memory() int {
	if c.kept == nil {
		return 0
	}
	return max(cap(c.kept.B)-c.reserved, 0) + cap(c.head)
}

// publication fills in p from the complete content. p borrows the content's memory.
func (c *content) publication(p *message.Message, now int64) {
	*p = message.Message{} // a literal with fields would be built on the stack and copied
	p.Header = c.header
	p.Keys, p.Body, p.Time, p.Mandatory = c.method.Keys, c.pieces, now, c.method.Mandatory
	if c.kept != nil && len(c.kept.B) > 0 {
		c.pieces = append(c.pieces[:0], c.kept.B)
		p.Body = c.pieces
	}
}

// keepHead is the largest copy of keys and header whose memory a channel keeps for its next message.
const keepHead = 1 << 10

// reset prepares the content for the next message. It keeps no reference to the read buffer, which an idle connection gives up.
func (c *content) reset() {
	if c.kept != nil {
		c.pool().Put(c.kept)
		if c.kept = nil; cap(c.head) > keepHead {
			c.head = nil
		}
	}
	clear(c.pieces)
	c.pieces = c.pieces[:0]
	c.method.Keys, c.header, c.stage = nil, amqp.Header{}, noContent
}
