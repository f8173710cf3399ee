package mqtt

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/message"
)

// Config is how the server speaks to its clients. Zero values stand for the defaults that [Config.WithDefaults] names.
type Config struct {
	// VHost is where clients work that name no other, and Exchange is the one that has their topics.
	VHost, Exchange string
	// Anonymous is who logs in without a name; without one nobody may.
	Anonymous access.Credentials
	// CertificateLogin lets clients log in with their certificate, by the name that Certificate finds in it.
	CertificateLogin bool
	Certificate      access.CertificateName
	// ClientIDFrom is the part of its certificate that a client's identifier must equal; empty is none.
	ClientIDFrom access.CertificateSource
	// PlainUserNames: a colon in a user name does not end the name of a virtual host.
	PlainUserNames bool
	Unauthorized   Unauthorized
	// MaxRetained bounds the retained messages of a virtual host, and MaxKeepAlive the keep alive of 5.0; 0 is no limit.
	MaxRetained  int
	MaxKeepAlive time.Duration
	// ResponsePrefix begins the response topics that clients are told; empty tells none.
	ResponsePrefix string
	// SysInterval is the time between updates of the $SYS topics, negative turns them off. Version is one of them.
	SysInterval time.Duration
	Version     string
	// Prefetch is how many messages of QoS 1 and 2 a client may have got and not acknowledged. ReceiveMaximum is the same the other
	// way round.
	Prefetch, ReceiveMaximum int
	// TopicAliases is how many topic aliases there can be in each direction; negative is none.
	TopicAliases int
	// MaxSessionExpiry is how long a session is kept for a client that is away, in seconds; NeverExpires is for ever.
	MaxSessionExpiry uint32
	// MaxPacket is the size of the largest packet, in bytes, and MaxFirstPacket that of a CONNECT.
	MaxPacket, MaxFirstPacket int
	// LoginTimeout is the time from the TCP connection to a complete CONNECT.
	LoginTimeout time.Duration
	Logger       *slog.Logger
}

// Unauthorized is what happens when a client asks for what it may not do.
type Unauthorized string

const (
	codeOrClose Unauthorized = "auto"  // a code where its version has one, else the connection ends
	alwaysClose Unauthorized = "close" // as with RabbitMQ
	neverClose  Unauthorized = "drop"  // as with Mosquitto: without a code the message is dropped, and acknowledged
)

// Validate reports all faults of the configuration together.
func (c Config) Validate() error {
	c = c.WithDefaults()
	var faults []error
	check := func(good bool, format string, values ...any) {
		if !good {
			faults = append(faults, fmt.Errorf("MQTT: "+format, values...))
		}
	}
	check(0 < c.Prefetch && c.Prefetch <= math.MaxUint16, "the prefetch %d is not from 1 to 65535", c.Prefetch)
	check(0 < c.ReceiveMaximum && c.ReceiveMaximum <= math.MaxUint16, "the receive maximum %d is not from 1 to 65535", c.ReceiveMaximum)
	check(c.TopicAliases <= math.MaxUint16, "%d topic aliases are more than 65535", c.TopicAliases)
	check(c.MaxRetained >= 0, "the limit of %d retained messages is negative", c.MaxRetained)
	check(c.LoginTimeout > 0, "the login timeout %v is negative", c.LoginTimeout)
	check(c.MaxKeepAlive == 0 || time.Second <= c.MaxKeepAlive && c.MaxKeepAlive <= math.MaxUint16*time.Second, "the longest keep alive %v is not from 1 to 65535 seconds", c.MaxKeepAlive)
	check(c.ResponsePrefix == "" || len(c.ResponsePrefix) < maxTopic && message.ValidTopic([]byte(c.ResponsePrefix)), "no topic can begin with %q", c.ResponsePrefix)
	check(slices.Contains([]Unauthorized{codeOrClose, alwaysClose, neverClose}, c.Unauthorized), "%q is not auto, close or drop", c.Unauthorized)
	check(slices.Contains([]access.CertificateSource{"", access.FromDistinguishedName, access.FromCommonName, access.FromSubjectAlternativeName}, c.ClientIDFrom),
		"%q is not distinguished_name, common_name or subject_alternative_name", c.ClientIDFrom)
	return errors.Join(faults...)
}

// NeverExpires is the expiry of a session that never ends.
const NeverExpires = math.MaxUint32

// WithDefaults returns the configuration with defaults in place of zero values.
func (c Config) WithDefaults() Config {
	c.VHost = cmp.Or(c.VHost, "/")
	c.Exchange = cmp.Or(c.Exchange, "amq.topic")
	c.Unauthorized = cmp.Or(c.Unauthorized, codeOrClose)
	c.SysInterval = cmp.Or(c.SysInterval, 10*time.Second)
	c.Prefetch = cmp.Or(c.Prefetch, 100)
	c.ReceiveMaximum = cmp.Or(c.ReceiveMaximum, 1024)
	c.TopicAliases = cmp.Or(c.TopicAliases, 16)
	c.MaxSessionExpiry = cmp.Or(c.MaxSessionExpiry, 24*60*60)
	c.MaxPacket = cmp.Or(c.MaxPacket, 16<<20)
	c.MaxFirstPacket = cmp.Or(c.MaxFirstPacket, 64<<10)
	c.LoginTimeout = cmp.Or(c.LoginTimeout, 10*time.Second)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}
