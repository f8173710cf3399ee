package amqp1

import (
	"bytes"
	"math/bits"

	"github.com/valyala/bytebufferpool"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// A message of several transfers is gathered in a buffer. Its size is not known in advance, so the buffer doubles as needed.

// partialPools has a pool for each power of two. With a single pool, a small message could hold a huge buffer.
var partialPools [bits.UintSize]bytebufferpool.Pool

func partialPool(size int) *bytebufferpool.Pool { return &partialPools[bits.Len(uint(max(size, 1)-1))] }

// keep adds the payload of a transfer to the link's incomplete message.
func (l *link) keep(payload []byte) error {
	p, c := l.publisher, l.session.conn
	if p.checked = false; p.partial == nil {
		p.delivery.tag, p.delivery.txnID = bytes.Clone(p.delivery.tag), bytes.Clone(p.delivery.txnID[:min(len(p.delivery.txnID), maxTxnID)])
		p.partial = partialPool(0).Get()
		c.partial++
	}
	if err := c.checkHeld(len(payload)); err != nil {
		return err
	}
	if size := p.partial.Len() + len(payload); size > cap(p.partial.B) {
		if err := l.grow(1 << bits.Len(uint(size-1))); err != nil {
			return err
		}
	}
	c.held += len(payload)
	p.partial.B = append(p.partial.B, payload...)
	return nil
}

// maxTxnID is the size of the longest transaction id that the standard allows. The codec limits delivery tags.
const maxTxnID = 32

// grow moves the incomplete message to a buffer of the given size. Earlier messages are confirmed while it waits for memory.
func (l *link) grow(size int) (err error) {
	p, c := l.publisher, l.session.conn
	more := size - cap(p.partial.B)
	if size > frontend.LargeMessage {
		more, err = c.ReserveMessage(more, c.flush)
	} else {
		err = c.Client.Memory.Reserve(more)
	}
	if err != nil {
		return err
	}
	p.reserved += more
	larger := partialPool(size).Get()
	if cap(larger.B) < size {
		larger.B = make([]byte, 0, size)
	}
	larger.B = append(larger.B, p.partial.B...)
	partialPool(cap(p.partial.B)).Put(p.partial)
	p.partial = larger
	return nil
}

// dropPartial forgets the link's incomplete message, if it has one.
func (l *link) dropPartial() {
	p, c := l.publisher, l.session.conn
	if p.partial == nil {
		return
	}
	c.partial--
	c.held -= p.partial.Len()
	c.Client.Memory.Release(p.reserved)
	partialPool(cap(p.partial.B)).Put(p.partial)
	p.partial, p.reserved = nil, 0
}

// checkHeld refuses more bytes in incomplete messages and open transactions than a connection may hold.
func (c *conn) checkHeld(more int) error {
	if c.held+more > c.cfg.MaxHeld {
		return wire.Errorf(wire.ResourceLimitExceeded, "the connection's incomplete messages and open transactions exceed %d bytes", c.cfg.MaxHeld)
	}
	return nil
}
