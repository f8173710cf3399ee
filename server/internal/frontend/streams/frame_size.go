package streams

import (
	"fmt"

	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

const (
	// DefaultFrameMax is the frame size that RabbitMQ offers.
	DefaultFrameMax = 1 << 20

	publishHead = wire.HeadSize + 5 // up to the number of entries
	entryMargin = 64 << 10          // for the head of a Publish, and an entry's id and filter value
)

// checkSize checks the size of the frame that input begins with, as far as that has arrived. The protocol cannot split a message, so a
// Publish of a single entry may exceed the agreed size, as it may in RabbitMQ. A stream could not be copied otherwise.
func (c *conn) checkSize(input []byte, size int) error {
	if size-4 <= c.frameMax {
		return nil
	}
	if c.session != nil && size <= c.cfg.MaxMessageSize+entryMargin {
		if len(input) < publishHead {
			return nil
		}
		f := wire.Parse(input)
		if _, entries := f.Uint8(), f.Uint32(); f.Key == wire.Publish && entries == 1 {
			return nil
		}
	}
	return &closeError{code: wire.FrameTooLarge, text: fmt.Sprintf("a frame has %d bytes; the limit is %d", size-4, c.frameMax)}
}

// expect prepares for the rest of a frame. An unusually large one first waits for its memory.
func (c *conn) expect(size int) error {
	if size <= DefaultFrameMax+4 {
		c.large = 0
	} else if size != c.large {
		c.releaseLarge()
		bytes, err := c.ReserveMessage(size, c.flush)
		if err != nil {
			return err
		}
		c.large, c.reserved = size, bytes
	}
	c.In.Expect(uint64(size))
	return nil
}

func (c *conn) releaseLarge() {
	c.Client.Memory.Release(c.reserved)
	c.large, c.reserved = 0, 0
}
