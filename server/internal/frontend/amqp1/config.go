package amqp1

import (
	"cmp"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
)

// Config configures connections. Zero values select the defaults in [Config.WithDefaults].
type Config struct {
	// SessionMax limits the sessions of a connection, and LinkMax the links of a session.
	SessionMax, LinkMax int
	// LinkCredit is the credit of a publisher, and IncomingWindow the window of a session. Both are renewed when half is used.
	LinkCredit, IncomingWindow uint32
	// FrameMax is the largest frame accepted, in bytes.
	FrameMax uint32
	// Heartbeat is how long a client may send nothing (A1-CONN-08). A negative value is no limit.
	Heartbeat time.Duration
	// TransactionTimeout is how long a transaction may be open; 0 is no limit.
	TransactionTimeout time.Duration
	// MaxMessageSize is the largest message accepted, in bytes.
	MaxMessageSize uint64
	// MaxHeld limits the bytes that a connection holds in incomplete messages and open transactions.
	MaxHeld int
	// SASL configures the login mechanisms.
	SASL access.SASL
	// VHost is the virtual host of clients that name none.
	VHost string
	// Version is shown to clients.
	Version string
	// Nodes says which addresses are understood.
	Nodes node.Config
	// DurableDefault and OmitSections are those of message.AMQP1.
	DurableDefault, OmitSections bool
	// AdvertisePrefixes tells clients how to build addresses from the names of queues and topics (A1-CONN-06).
	AdvertisePrefixes bool
}

// WithDefaults returns the configuration with defaults in place of zero values.
func (c Config) WithDefaults() Config {
	c.SessionMax = cmp.Or(c.SessionMax, 2047)
	c.LinkMax = cmp.Or(c.LinkMax, 1024)
	c.LinkCredit = cmp.Or(c.LinkCredit, 2000)
	c.IncomingWindow = cmp.Or(c.IncomingWindow, 2048)
	c.FrameMax = cmp.Or(c.FrameMax, 131072)
	c.Heartbeat = cmp.Or(c.Heartbeat, 60*time.Second)
	c.MaxMessageSize = cmp.Or(c.MaxMessageSize, 16<<20)
	c.MaxHeld = cmp.Or(c.MaxHeld, max(64<<20, 2*int(c.MaxMessageSize)))
	c.VHost = cmp.Or(c.VHost, "/")
	return c
}
