package mqtt

import (
	"errors"
	"fmt"
	"os"

	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// Receive reads a client's CONNECT at a [frontend.Reception], and refers the client to a broker. It sends nothing: the broker checks the
// login and gives every refusal. cfg must have its defaults.
func Receive(front *frontend.Config, cfg *Config, arrival *frontend.Arrival) {
	c := new(arriving)
	c.Open(front, arrival, c)
	defer c.Close()
	err := c.Handshake(cfg.LoginTimeout)
	for err == nil || errors.Is(err, frontend.ErrWoken) {
		if err = c.in.Fill(&c.Conn); err == nil {
			err = c.first(cfg)
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("timed out waiting for CONNECT: %w", err)
	}
	c.LogEnd(err)
}

// arriving is a connection at a reception. It never waits, so its handler has nothing to do.
type arriving struct {
	frontend.Conn
	in frontend.Input
}

// Resumed implements [frontend.Handler].
func (c *arriving) Resumed() error { return nil }

// Blocked implements [frontend.Handler].
func (c *arriving) Blocked(alarm.Set) {}

// first refers the client, or returns nil if its first packet is incomplete.
func (c *arriving) first(cfg *Config) error {
	data := c.in.Unread()
	if len(data) > 0 && data[0] != byte(mqtt.CONNECT)<<4 {
		return c.ReferRefused()
	}
	p, n, err := mqtt.ParsePacket(data, mqtt.V311, cfg.MaxFirstPacket)
	if err != nil {
		return c.ReferRefused()
	}
	if n == 0 {
		size, _ := mqtt.PacketSize(data)
		c.in.Expect(uint64(min(size, cfg.MaxFirstPacket)))
		return nil
	}
	connect, err := mqtt.ParseConnect(p)
	if err != nil {
		return c.ReferRefused()
	}
	_, vhost, err := cfg.credentials(&c.Conn, &connect)
	if err != nil {
		return c.ReferRefused()
	}
	return c.Refer(vhost)
}
