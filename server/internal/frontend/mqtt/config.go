package mqtt

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// Config configures the server. Zero values select the defaults in [Config.WithDefaults].
type Config struct {
	// VHost is the default virtual host, and Exchange is the topic exchange that clients use.
	VHost, Exchange string
	// Anonymous is the login for clients that give no user name. If it is empty, they are refused.
	Anonymous access.Credentials
	// CertificateLogin lets clients log in with a certificate. Certificate selects the user name in it.
	CertificateLogin bool
	Certificate      access.CertificateName
	// ClientIDFrom is the certificate field that the client identifier must equal; empty disables the check.
	ClientIDFrom access.CertificateSource
	// AdmitUnknownUsers treats a client whose user does not exist as anonymous.
	AdmitUnknownUsers bool
	// GatewayUser is the user of MQTT-SN. It is never taken for anonymous, so deleting it locks the sensors out.
	GatewayUser string
	// MosquittoLogins prefers a certificate to a user name, and answers a wrong password with "not authorized".
	MosquittoLogins bool
	// OpenSubscriptions accepts any filter that is not shared, even for $SYS. Topic permissions still decide about each message.
	OpenSubscriptions bool
	// SkipOfflineQoS0 keeps QoS 0 messages from a client that was offline when they were published.
	SkipOfflineQoS0 bool
	// UpgradeQoS sends each message with the QoS of its subscription, even if it was published with a lower one.
	UpgradeQoS    bool
	OverlapCopies Overlap
	// PlainUserNames disables the vhost:user syntax in user names.
	PlainUserNames bool
	Unauthorized   Unauthorized
	// MaxRetained limits the retained messages per virtual host, and MaxKeepAlive the keep alive in MQTT 5.0; 0 means no limit.
	MaxRetained  int
	MaxKeepAlive time.Duration
	// MaxSubscriptions limits the subscriptions of a session.
	MaxSubscriptions int
	// MaxConnections limits the connected clients; 0 means no limit.
	MaxConnections int
	// ResponsePrefix is the prefix of the response topics offered to clients; empty offers none.
	ResponsePrefix string
	// SysInterval is the time between updates of the $SYS topics; negative disables them. Version is published there.
	SysInterval time.Duration
	Version     string
	// Prefetch limits the unacked QoS 1 and 2 messages sent to a client. ReceiveMaximum limits those received from a
	// client.
	Prefetch, ReceiveMaximum int
	// TopicAliases is the maximum number of topic aliases in each direction; negative disables them.
	TopicAliases int
	// MaxSessionExpiry is the longest time that an offline session is kept, in seconds; NeverExpires means no limit.
	MaxSessionExpiry uint32
	// MaxPacket is the maximum packet size in bytes, and MaxFirstPacket the maximum size of a CONNECT.
	MaxPacket, MaxFirstPacket int
	// LoginTimeout limits the time from the TCP connection to a complete CONNECT.
	LoginTimeout time.Duration
	// Clustered says that the broker leads a cluster, so clients outlive it and return to the next leader.
	Clustered bool
	// WillGrace is how long a client has to return after a change of leader before its will is published; negative means no time.
	// It is ignored unless Clustered is set.
	WillGrace time.Duration
	Logger    *slog.Logger
}

// Unauthorized selects the response to a request that the client has no permission for.
type Unauthorized string

const (
	codeOrClose Unauthorized = "auto"  // send a reason code if the protocol version has one, otherwise close
	alwaysClose Unauthorized = "close" // as in RabbitMQ
	neverClose  Unauthorized = "drop"  // as in Mosquitto: if there is no reason code, drop and ack the message
)

// Validate reports all errors in the configuration at once.
func (c Config) Validate() error {
	c = c.WithDefaults()
	var faults []error
	check := func(good bool, format string, values ...any) {
		if !good {
			faults = append(faults, fmt.Errorf(format, values...))
		}
	}
	check(0 < c.Prefetch && c.Prefetch <= math.MaxUint16, "the MQTT prefetch must be between 1 and 65535, not %d", c.Prefetch)
	check(0 < c.ReceiveMaximum && c.ReceiveMaximum <= math.MaxUint16, "the MQTT receive maximum must be between 1 and 65535, not %d", c.ReceiveMaximum)
	check(c.TopicAliases <= math.MaxUint16, "the number of MQTT topic aliases must be at most 65535, not %d", c.TopicAliases)
	check(c.MaxConnections >= 0, "the limit on MQTT connections must not be negative, but is %d", c.MaxConnections)
	check(c.MaxRetained >= 0, "the limit on retained messages must not be negative, but is %d", c.MaxRetained)
	check(c.MaxSubscriptions > 0, "the limit on MQTT subscriptions must not be negative, but is %d", c.MaxSubscriptions)
	check(c.LoginTimeout > 0, "the MQTT login timeout must not be negative, but is %v", c.LoginTimeout)
	check(c.MaxKeepAlive == 0 || time.Second <= c.MaxKeepAlive && c.MaxKeepAlive <= math.MaxUint16*time.Second, "the maximum MQTT keep-alive must be 0 or between 1 and 65535 seconds, not %v", c.MaxKeepAlive)
	check(c.ResponsePrefix == "" || len(c.ResponsePrefix) < maxTopic && message.ValidTopic([]byte(c.ResponsePrefix)), "the MQTT response prefix %q is not a valid start of a topic", c.ResponsePrefix)
	check(slices.Contains([]Unauthorized{codeOrClose, alwaysClose, neverClose}, c.Unauthorized), "the action on unauthorized MQTT requests must be auto, close or drop, not %q", c.Unauthorized)
	check(slices.Contains([]Overlap{copiesForNone, copiesForV5, copiesForAll}, c.OverlapCopies), "the MQTT clients that get a copy for each subscription must be none, 5.0 or all, not %q", c.OverlapCopies)
	check(slices.Contains([]access.CertificateSource{"", access.FromDistinguishedName, access.FromCommonName, access.FromSubjectAlternativeName}, c.ClientIDFrom),
		"the certificate field for MQTT client IDs must be distinguished_name, common_name or subject_alternative_name, not %q", c.ClientIDFrom)
	return errors.Join(faults...)
}

// NeverExpires is the expiry of a session that never ends.
const NeverExpires = math.MaxUint32

// WithDefaults returns the configuration with defaults in place of zero values.
func (c Config) WithDefaults() Config {
	c.VHost = cmp.Or(c.VHost, "/")
	c.Exchange = cmp.Or(c.Exchange, "amq.topic")
	c.Unauthorized = cmp.Or(c.Unauthorized, codeOrClose)
	c.OverlapCopies = cmp.Or(c.OverlapCopies, copiesForNone)
	c.SysInterval = cmp.Or(c.SysInterval, 10*time.Second)
	c.MaxSubscriptions = cmp.Or(c.MaxSubscriptions, 100_000)
	c.Prefetch = cmp.Or(c.Prefetch, 100)
	c.ReceiveMaximum = cmp.Or(c.ReceiveMaximum, 1024)
	c.TopicAliases = cmp.Or(c.TopicAliases, 16)
	c.MaxSessionExpiry = cmp.Or(c.MaxSessionExpiry, NeverExpires)
	c.MaxPacket = cmp.Or(c.MaxPacket, 16<<20)
	c.MaxFirstPacket = cmp.Or(c.MaxFirstPacket, 64<<10)
	c.LoginTimeout = cmp.Or(c.LoginTimeout, 10*time.Second)
	if c.Clustered {
		c.WillGrace = cmp.Or(c.WillGrace, 30*time.Second)
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// TopicQueues describes the queues of sessions and shared subscriptions, for the broker's permission checks.
func (c Config) TopicQueues() access.TopicQueues {
	return access.TopicQueues{Exchange: c.WithDefaults().Exchange, Prefixes: []string{queuePrefix, groupPrefix}}
}
