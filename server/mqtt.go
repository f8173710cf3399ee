package server

import (
	"cmp"
	"net"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/metrics"
)

// MQTTConfig says where and how the server speaks MQTT.
type MQTTConfig struct {
	// Listen is the address for MQTT, host:port, or several with commas between; empty is none. Optional goes on without it if its port
	// is taken. TLSListen is the same for MQTT over TLS, and the other two for MQTT over WebSocket.
	Listen, TLSListen, WebSocketListen, WebSocketTLSListen string
	Optional                                               bool
	// ProxyProtocol: whoever connects to these ports says first for whom, by the PROXY protocol.
	ProxyProtocol bool
	// VHost is where clients work that name no virtual host; empty is /.
	VHost string
	// NoAnonymous refuses clients that give no user name. Others log in with AnonymousUser and AnonymousPassword; empty is guest.
	NoAnonymous                      bool
	AnonymousUser, AnonymousPassword string
	// PlainUserNames: a colon in a user name does not end the name of a virtual host.
	PlainUserNames bool
	// ClientIDFrom is the part of its certificate that a client's identifier must equal, as Config.CertificateName; empty is none.
	ClientIDFrom string
	// CertificateLogin lets clients without a user name log in with their certificate.
	CertificateLogin bool
	// MaxSessionExpiry is how long sessions are kept for clients that are away; negative is for ever, 0 a day.
	MaxSessionExpiry time.Duration
	// WebSocketOrigins are the pages that may connect; none stands for all.
	WebSocketOrigins []string
	// Exchange has the topics; empty is amq.topic. ResponsePrefix begins the response topics that clients are told; empty tells none.
	Exchange, ResponsePrefix string
	// Unauthorized is the answer to what a client may not do: auto, which is the default, close or drop.
	Unauthorized string
	// Prefetch and ReceiveMaximum bound the unacknowledged messages to and from a client: 100 and 1,024 by default. TopicAliases is 16
	// by default, negative is none. MaxRetained bounds the retained messages of a virtual host unless it is 0.
	Prefetch, ReceiveMaximum, TopicAliases, MaxRetained int
	// MaxKeepAlive bounds the keep alive of 5.0 unless it is 0. LoginTimeout is the time for CONNECT, and SysInterval that between
	// updates of the $SYS topics, which a negative one turns off; both are 10 s by default.
	MaxKeepAlive, LoginTimeout, SysInterval time.Duration
}

// mqtt is how clients of MQTT are spoken to.
func (c *Config) mqtt() mqtt.Config {
	m := mqtt.Config{
		VHost: c.MQTT.VHost, CertificateLogin: c.MQTT.CertificateLogin,
		Certificate: access.CertificateName{From: access.CertificateSource(c.CertificateName)}, Logger: c.Logger, Version: c.Version,
		ClientIDFrom: access.CertificateSource(c.MQTT.ClientIDFrom), PlainUserNames: c.MQTT.PlainUserNames, Unauthorized: mqtt.Unauthorized(c.MQTT.Unauthorized),
		Exchange: c.MQTT.Exchange, ResponsePrefix: c.MQTT.ResponsePrefix, Prefetch: c.MQTT.Prefetch, ReceiveMaximum: c.MQTT.ReceiveMaximum,
		TopicAliases: c.MQTT.TopicAliases, MaxRetained: c.MQTT.MaxRetained,
		MaxKeepAlive: c.MQTT.MaxKeepAlive, LoginTimeout: c.MQTT.LoginTimeout, SysInterval: c.MQTT.SysInterval,
	}
	if c.MaxMessageSize > 0 {
		m.MaxPacket = int(c.MaxMessageSize)
	}
	if !c.MQTT.NoAnonymous {
		m.Anonymous = access.Credentials{Name: cmp.Or(c.MQTT.AnonymousUser, "guest"), Password: cmp.Or(c.MQTT.AnonymousPassword, "guest")}
	}
	switch expiry := c.MQTT.MaxSessionExpiry / time.Second; {
	case expiry < 0 || expiry >= mqtt.NeverExpires:
		m.MaxSessionExpiry = mqtt.NeverExpires
	default:
		m.MaxSessionExpiry = uint32(expiry)
	}
	return m
}

// MQTTAddrs are the addresses for MQTT: those without TLS, with it, or for WebSocket.
func (s *Server) MQTTAddrs() (plain, secure, web []net.Addr) {
	return s.addrs("mqtt"), s.addrs("mqtt/ssl"), s.addrs("http/web-mqtt")
}

// MQTTSecureWebAddrs are the addresses for MQTT over WebSocket with TLS.
func (s *Server) MQTTSecureWebAddrs() []net.Addr { return s.addrs("https/web-mqtt") }

// countMQTT is for the metrics.
func (s *Server) countMQTT() metrics.MQTT {
	away, connected := s.mqtt.Sessions()
	return metrics.MQTT{Connected: connected, Away: away - connected, Retained: s.mqtt.Retained(), Takeovers: s.mqtt.Takeovers()}
}
