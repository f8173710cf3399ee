package server

import (
	"cmp"
	"net"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
)

// MQTTConfig holds the MQTT ports and settings.
type MQTTConfig struct {
	// Listen is a comma-separated list of host:port addresses for MQTT; empty means none. With Optional, the server starts even if such a
	// port is taken, but is then not ready. The other three are the addresses for TLS, WebSocket, and WebSocket with TLS.
	Listen, TLSListen, WebSocketListen, WebSocketTLSListen string
	Optional                                               bool
	// ProxyProtocol requires a PROXY protocol header, version 1 or 2, on all MQTT ports.
	ProxyProtocol bool
	// VHost is the virtual host of clients that name none; empty means /.
	VHost string
	// NoAnonymous refuses clients that give no user name. Otherwise they log in with AnonymousUser and AnonymousPassword, which both
	// default to guest.
	NoAnonymous                      bool
	AnonymousUser, AnonymousPassword string
	// AdmitUnknownUsers treats a client whose user does not exist as anonymous.
	AdmitUnknownUsers bool
	// MosquittoLogins prefers a certificate to a user name, and answers a wrong password with "not authorized".
	MosquittoLogins bool
	// OpenSubscriptions accepts any filter that is not shared, even for $SYS. Topic permissions still decide about each message.
	OpenSubscriptions bool
	// SkipOfflineQoS0 keeps QoS 0 messages from a client that was offline when they were published.
	SkipOfflineQoS0 bool
	// SkipFullSessions applies a session's limit with reject-publish only while its client is offline, and refuses no publisher for it.
	SkipFullSessions bool
	// UpgradeQoS sends each message with the QoS of its subscription, even if it was published with a lower one.
	UpgradeQoS bool
	// OverlapCopies selects the clients that get a copy of a message for each matching subscription: none (the default), 5.0 or all.
	OverlapCopies string
	// SN configures MQTT-SN.
	SN MQTTSNConfig
	// PlainUserNames treats a colon as part of the user name, not as the separator in vhost:user.
	PlainUserNames bool
	// ClientIDFrom is the certificate field that the client identifier must equal, with the values of Config.CertificateName. Empty
	// disables the check.
	ClientIDFrom string
	// CertificateLogin lets clients without a user name log in with their certificate.
	CertificateLogin bool
	// MaxSessionExpiry limits how long the session of a disconnected client is kept. Zero or less means no limit.
	MaxSessionExpiry time.Duration
	// WebSocketOrigins are the origins of the web pages that may connect; empty allows all.
	WebSocketOrigins []string
	// Exchange is the topic exchange for MQTT; empty means amq.topic. ResponsePrefix is the prefix of the response topics offered to
	// clients; empty offers none.
	Exchange, ResponsePrefix string
	// Unauthorized is the response to a forbidden operation: auto (the default), close or drop.
	Unauthorized string
	// Prefetch and ReceiveMaximum limit the unacknowledged messages to and from a client; the defaults are 100 and 1,024. TopicAliases
	// defaults to 16; negative allows none. MaxRetained limits the retained messages per virtual host; zero means no limit.
	Prefetch, ReceiveMaximum, TopicAliases, MaxRetained int
	// MaxSubscriptions limits the subscriptions of a session; the default is 100,000.
	MaxSubscriptions int
	// MaxConnections limits the connected clients, and WebSocketMaxConnections the connections to each WebSocket port; zero means no limit.
	MaxConnections, WebSocketMaxConnections int
	// MaxKeepAlive limits the keep alive of 5.0 clients; zero means no limit. LoginTimeout is the time allowed for CONNECT. SysInterval is
	// the time between updates of the $SYS topics; negative disables them. Both default to 10 s.
	MaxKeepAlive, LoginTimeout, SysInterval time.Duration
	// WillGrace is how long, at least, wills wait for their clients to return after a change of leader. The default is 30 s.
	WillGrace time.Duration
}

// mqtt returns the settings of the MQTT front end.
func (c *Config) mqtt() mqtt.Config {
	m := mqtt.Config{
		VHost: c.MQTT.VHost, CertificateLogin: c.MQTT.CertificateLogin,
		Certificate: c.certificateName(), Logger: c.Logger, Version: c.Version,
		ClientIDFrom: access.CertificateSource(c.MQTT.ClientIDFrom), PlainUserNames: c.MQTT.PlainUserNames, Unauthorized: mqtt.Unauthorized(c.MQTT.Unauthorized),
		Exchange: c.MQTT.Exchange, ResponsePrefix: c.MQTT.ResponsePrefix, Prefetch: c.MQTT.Prefetch, ReceiveMaximum: c.MQTT.ReceiveMaximum,
		TopicAliases: c.MQTT.TopicAliases, MaxRetained: c.MQTT.MaxRetained, MaxSubscriptions: c.MQTT.MaxSubscriptions,
		MaxKeepAlive: c.MQTT.MaxKeepAlive, LoginTimeout: c.MQTT.LoginTimeout, SysInterval: c.MQTT.SysInterval,
		Clustered: c.Cluster.Peers != "", WillGrace: c.MQTT.WillGrace, MaxConnections: c.MQTT.MaxConnections,
		AdmitUnknownUsers: c.MQTT.AdmitUnknownUsers, OpenSubscriptions: c.MQTT.OpenSubscriptions, SkipOfflineQoS0: c.MQTT.SkipOfflineQoS0,
		MosquittoLogins: c.MQTT.MosquittoLogins, GatewayUser: c.MQTT.SN.User, UpgradeQoS: c.MQTT.UpgradeQoS, OverlapCopies: mqtt.Overlap(c.MQTT.OverlapCopies),
	}
	if c.MaxMessageSize > 0 {
		m.MaxPacket = int(c.MaxMessageSize)
	}
	if !c.MQTT.NoAnonymous {
		m.Anonymous = access.Credentials{Name: cmp.Or(c.MQTT.AnonymousUser, "guest"), Password: cmp.Or(c.MQTT.AnonymousPassword, "guest")}
	}
	switch expiry := c.MQTT.MaxSessionExpiry / time.Second; {
	case c.MQTT.MaxSessionExpiry < 0 || expiry >= mqtt.NeverExpires:
		m.MaxSessionExpiry = mqtt.NeverExpires
	case c.MQTT.MaxSessionExpiry > 0 && expiry == 0: // zero would select the default
		m.MaxSessionExpiry = 1
	default:
		m.MaxSessionExpiry = uint32(expiry)
	}
	return m
}

// MQTTAddrs returns the addresses for plain MQTT, MQTT over TLS, and MQTT over WebSocket without TLS.
func (s *Server) MQTTAddrs() (plain, secure, web []net.Addr) {
	return s.addrs("mqtt"), s.addrs("mqtt/ssl"), s.addrs("http/web-mqtt")
}

// MQTTSecureWebAddrs returns the addresses for MQTT over WebSocket with TLS.
func (s *Server) MQTTSecureWebAddrs() []net.Addr { return s.addrs("https/web-mqtt") }
