package client

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// MaxReceivedHeader is the limit to give [Conn.AcceptFrames] for a connection that moves messages. A content header that was converted from
// another protocol may exceed a frame.
const MaxReceivedHeader = 2 * amqp.MaxTransferHeader

// Bridges reports whether the broker takes the flags of tickets, scopes and large content headers: see [amqp.BridgeProperty].
func (c *Conn) Bridges() bool { return c.server[amqp.BridgeProperty] == true }

// MaxHeader returns the size of the largest content header that the broker takes.
func (c *Conn) MaxHeader() int {
	if c.Bridges() {
		return amqp.MaxTransferHeader
	}
	return amqp.MaxBody(c.frameMax) + amqp.FrameOverhead // brokers tolerate that: see [amqp.ParseFrame]
}

// CheckHeader refuses a content header for which the broker would close the connection.
func (c *Conn) CheckHeader(header []byte) error {
	if len(header) <= amqp.MinFrameMax || len(header) <= c.MaxHeader() {
		return nil
	}
	return fmt.Errorf("its properties and headers have %d bytes, and the broker takes at most %d over AMQP 0-9-1", len(header), c.MaxHeader())
}

// Describe names a message for an error, by what an operator can search for.
func Describe(key, header []byte) string {
	h, err := amqp.ParseHeader(header)
	if err != nil {
		return fmt.Sprintf("the message with routing key %q", key)
	}
	var id string
	if h.Has(amqp.PropertyMessageID) {
		id = fmt.Sprintf("message-id %q, ", h.Shortstr(amqp.PropertyMessageID))
	}
	return fmt.Sprintf("the message with %srouting key %q and a body of %d bytes", id, key, h.BodySize)
}
