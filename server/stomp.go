package server

import (
	"cmp"
	"net"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/stomp"
)

// STOMPConfig holds the ports and settings of STOMP. There is no port by default.
type STOMPConfig struct {
	// These are addresses, separated by commas.
	Listen, TLSListen, WebSocketListen, WebSocketTLSListen string
	// WebSocketOrigins are the origins of the web pages that may connect; empty allows all.
	WebSocketOrigins []string
	// ProxyProtocol requires a PROXY protocol header on all these ports.
	ProxyProtocol bool
	// VHost is that of clients that name none. The default is "/".
	VHost string
	// Exchange is the exchange behind /topic. The default is amq.topic.
	Exchange string
	// AnonymousUser and AnonymousPassword log in clients without credentials. Both default to guest, and the user "none" refuses them.
	AnonymousUser, AnonymousPassword string
	// CertificateLogin names such clients by their verified certificates instead.
	CertificateLogin bool
}

// stomp returns the settings of STOMP connections, which have the limits of AMQP 0-9-1.
func (c *Config) stomp() stomp.Config {
	s, shared := &c.STOMP, c.amqp().AMQP091
	cfg := stomp.Config{
		VHost: cmp.Or(s.VHost, "/"), TopicExchange: cmp.Or(s.Exchange, "amq.topic"), Version: c.Version,
		MaxMessageSize: int(shared.MaxMessageSize), MaxHeld: shared.MaxHeld,
	}
	if s.AnonymousUser != "none" {
		cfg.Anonymous = access.Credentials{Name: cmp.Or(s.AnonymousUser, "guest"), Password: cmp.Or(s.AnonymousPassword, "guest")}
	}
	if s.CertificateLogin {
		cfg.Certificate = new(c.certificateName())
	}
	return cfg
}

// STOMPAddrs returns the addresses of the STOMP ports without WebSocket, with or without TLS.
func (s *Server) STOMPAddrs(secure bool) []net.Addr {
	if secure {
		return s.addrs("stomp/ssl")
	}
	return s.addrs("stomp")
}

// STOMPWebSocketAddrs is STOMPAddrs for the ports with WebSocket.
func (s *Server) STOMPWebSocketAddrs(secure bool) []net.Addr {
	if secure {
		return s.addrs("https/web-stomp")
	}
	return s.addrs("http/web-stomp")
}
