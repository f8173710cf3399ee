package streamtest

import (
	"fmt"

	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// PublishAsDevices sends one message with a publishing id under each of the names device-first to device-(end-1), and awaits the confirms.
// The connection must have no publishers.
func (c *Client) PublishAsDevices(stream string, first, end int, id uint64) {
	const atOnce = 256
	for ; first < end; first += atOnce {
		n := min(atOnce, end-first)
		all := func(key, answer wire.Key, fields func(publisher uint8) []any) {
			for i := range n {
				c.Check(c.Send(key, fields(uint8(i))...))
			}
			for range n {
				_, err := c.Expect(answer)
				c.Check(err)
			}
		}
		all(wire.DeclarePublisher, wire.DeclarePublisher|wire.Response, func(p uint8) []any { return []any{0, p, fmt.Sprint("device-", first+int(p)), stream} })
		all(wire.Publish, wire.PublishConfirm, func(p uint8) []any { return []any{p, 1, id, Data("reading")} })
		all(wire.DeletePublisher, wire.DeletePublisher|wire.Response, func(p uint8) []any { return []any{0, p} })
	}
}
