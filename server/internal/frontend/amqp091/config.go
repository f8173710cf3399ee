package amqp091

import (
	"cmp"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Config configures the server. Zero values select the defaults in [Config.WithDefaults].
type Config struct {
	// ChannelMax, FrameMax and Heartbeat are offered to clients (CONN-11).
	ChannelMax int
	FrameMax   uint32
	Heartbeat  time.Duration
	// SASL configures the login mechanisms.
	SASL access.SASL
	// MaxMessageSize is the largest body accepted, in bytes (WIRE-15).
	MaxMessageSize uint64
	// MaxHeld limits the bytes that a connection holds in incomplete messages and uncommitted transactions.
	// The default is 64 MiB, or two messages of the largest size.
	MaxHeld int
	// Version is shown to clients.
	Version string
}

// WithDefaults returns the configuration with defaults in place of zero values.
func (c Config) WithDefaults() Config {
	c.ChannelMax = cmp.Or(c.ChannelMax, 2047)
	c.FrameMax = cmp.Or(c.FrameMax, 131072)
	c.Heartbeat = cmp.Or(c.Heartbeat, 60*time.Second)
	c.MaxMessageSize = cmp.Or(c.MaxMessageSize, 16<<20)
	c.MaxHeld = cmp.Or(c.MaxHeld, max(64<<20, 2*int(c.MaxMessageSize)))
	return c
}
