package amqp010

import (
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Config configures connections. All of it is shared with AMQP 0-9-1, which has the defaults.
type Config struct {
	// SessionMax limits the sessions of a connection.
	SessionMax int
	// Heartbeat is the longest interval that is offered to clients.
	Heartbeat time.Duration
	// MaxMessageSize is the largest body accepted, in bytes.
	MaxMessageSize int
	// MaxHeld limits the bytes that a connection holds in incomplete commands, and those that it holds in open transactions.
	MaxHeld int
	// SASL configures the login mechanisms.
	SASL access.SASL
	// VHost is the virtual host of clients that name none.
	VHost string
	// Version is shown to clients.
	Version string
}
