package amqp091

import (
	"cmp"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Config configures the server. Zero values select the defaults in [Config.WithDefaults].
type Config struct {
	// ChannelMax, FrameMax and Heartbeat are offered to clients (CONN-11).
	ChannelMax int
	FrameMax   uint32
	Heartbeat  time.Duration
	// SASL configures the login mechanisms, and Listener is the kind of port that clients connect to.
	SASL     access.SASL
	Listener access.Listener
	// MaxMessageSize is the largest body accepted, in bytes (WIRE-15).
	MaxMessageSize uint64
	// MaxHeld limits the bytes that a connection holds in incomplete messages and uncommitted transactions.
	// The default is 64 MiB, or two messages of the largest size.
	MaxHeld int
	// HandshakeTimeout limits the time from the TCP connection to connection.open (HDR-05).
	HandshakeTimeout time.Duration
	// Version is shown to clients.
	Version string
	// AMQP010, unless nil, serves the clients that ask for AMQP 0-10, and AMQP1 all others that do not ask for AMQP 0-9-1. Each takes over
	// the connection and the bytes that have been read.
	AMQP010, AMQP1 func(*frontend.Conn, frontend.Input)
}

// WithDefaults returns the configuration with defaults in place of zero values.
func (c Config) WithDefaults() Config {
	c.ChannelMax = cmp.Or(c.ChannelMax, 2047)
	c.FrameMax = cmp.Or(c.FrameMax, 131072)
	c.Heartbeat = cmp.Or(c.Heartbeat, 60*time.Second)
	c.MaxMessageSize = cmp.Or(c.MaxMessageSize, 16<<20)
	c.MaxHeld = cmp.Or(c.MaxHeld, max(64<<20, 2*int(c.MaxMessageSize)))
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, 10*time.Second)
	return c
}
