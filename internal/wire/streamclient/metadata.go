package streamclient

import (
	"cmp"
	"fmt"
	"net"

	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// NodesOf returns the addresses that Metadata gives for a stream: its leader's, and then those of its replicas. If the stream has no
// leader, the error wraps a [wire.Code].
func (c *Conn) NodesOf(stream string) ([]string, error) {
	if err := c.Send(wire.Metadata, uint32(1), []string{stream}); err != nil {
		return nil, err
	}
	f, err := c.Expect(wire.Metadata | wire.Response)
	if err != nil {
		return nil, err
	}
	f.Uint32()
	brokers := make(map[uint16]string)
	for range f.Count(8, wire.MaxItems) {
		reference := f.Uint16()
		brokers[reference] = net.JoinHostPort(f.Text(), fmt.Sprint(f.Uint32()))
	}
	_, _, code, leader := f.Uint32(), f.Text(), wire.Code(f.Uint16()), brokers[f.Uint16()]
	if code == wire.OK && leader == "" { // RabbitMQ's answer during an election
		code = wire.NotAvailable
	}
	if code != wire.OK {
		return nil, cmp.Or(f.Err(), fmt.Errorf("%s has no leader: %w", stream, code))
	}
	nodes := []string{leader}
	for range f.Count(2, wire.MaxItems) {
		nodes = append(nodes, brokers[f.Uint16()])
	}
	return nodes, f.Err()
}
