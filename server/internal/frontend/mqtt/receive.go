package mqtt

import (
	"errors"
	"fmt"
	"os"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Receive reads a client's CONNECT at a [frontend.Reception], and refers the client to a broker. It sends nothing: the broker checks the
// login and gives every refusal. cfg must have its defaults.
func Receive(front *frontend.Config, cfg *Config, arrival *frontend.Arrival) {
	var c struct { // one allocation
		frontend.Conn
		in frontend.Input
	}
	c.Open(front, arrival, nil)
	defer c.Close()
	err := c.Handshake(cfg.LoginTimeout)
	for err == nil || errors.Is(err, frontend.ErrWoken) {
		if err = c.in.Fill(&c.Conn); err == nil {
			err = refer(&c.Conn, &c.in, cfg)
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("timed out waiting for CONNECT: %w", err)
	}
	c.LogEnd(err)
}

// refer refers the client, or returns nil if its first packet is incomplete.
func refer(c *frontend.Conn, in *frontend.Input, cfg *Config) error {
	data := in.Unread()
	if len(data) > 0 && data[0] != byte(mqtt.CONNECT)<<4 {
		return c.ReferRefused()
	}
	p, n, err := mqtt.ParsePacket(data, mqtt.V311, cfg.MaxFirstPacket)
	if err != nil {
		return c.ReferRefused()
	}
	if n == 0 {
		size, _ := mqtt.PacketSize(data)
		in.Expect(uint64(min(size, cfg.MaxFirstPacket)))
		return nil
	}
	connect, err := mqtt.ParseConnect(p)
	if err != nil {
		return c.ReferRefused()
	}
	_, vhost, err := cfg.credentials(c, &connect)
	if err != nil {
		return c.ReferRefused()
	}
	return c.Refer(vhost)
}
