package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/transport/httpconn"
	"github.com/millrace-mq/millrace/internal/transport/proxy"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/role"
)

// service is what a listener offers, whatever the transport.
type service int

const (
	serviceAMQP service = iota
	serviceMQTT
	serviceStream
	serviceSTOMP
	serviceAPI
	serviceMetrics
)

// listener is one port. Its connections are layered in this order: TCP, PROXY protocol, TLS, WebSocket.
type listener struct {
	net.Listener
	address  string // in the table of Config.listeners, a comma-separated list
	protocol string // the name that the management API shows
	service  service
	optional bool // if this port is taken, the server starts without it, but is not ready

	proxy, secure, webSocket bool

	proxies []netip.Prefix // the only peers that may connect to a PROXY port; empty allows all
	origins origins        // pages that may open a WebSocket; empty allows all
	http    *http.Server   // nil unless the port serves WebSocket, the API or metrics
}

// answersProbes reports whether the port is one for the API or the metrics: see [web].
func (l *listener) answersProbes() bool {
	return l.service == serviceAPI || l.service == serviceMetrics
}

// listeners is the table of configured ports, in the order in which they are bound.
func (c *Config) listeners() []listener {
	m, st := &c.MQTT, &c.STOMP
	return slices.DeleteFunc([]listener{
		{address: c.Listen, protocol: "amqp", service: serviceAMQP, proxy: c.ProxyProtocol},
		{address: c.TLSListen, protocol: "amqp/ssl", service: serviceAMQP, proxy: c.ProxyProtocol, secure: true},
		{address: c.WebSocketListen, protocol: "http/web-amqp", service: serviceAMQP, proxy: c.ProxyProtocol, webSocket: true, origins: newOrigins(c.WebSocketOrigins)},
		{address: c.WebSocketTLSListen, protocol: "https/web-amqp", service: serviceAMQP, proxy: c.ProxyProtocol, secure: true, webSocket: true, origins: newOrigins(c.WebSocketOrigins)},
		{address: c.HTTPListen, protocol: "http", service: serviceAPI, optional: c.HTTPOptional},
		{address: c.HTTPSListen, protocol: "https", service: serviceAPI, secure: true},
		{address: c.MetricsListen, protocol: "http/prometheus", service: serviceMetrics},
		{address: m.Listen, protocol: "mqtt", service: serviceMQTT, proxy: m.ProxyProtocol, optional: m.Optional},
		{address: m.WebSocketListen, protocol: "http/web-mqtt", service: serviceMQTT, proxy: m.ProxyProtocol, webSocket: true, origins: newOrigins(m.WebSocketOrigins)},
		{address: m.TLSListen, protocol: "mqtt/ssl", service: serviceMQTT, proxy: m.ProxyProtocol, secure: true},
		{address: m.WebSocketTLSListen, protocol: "https/web-mqtt", service: serviceMQTT, proxy: m.ProxyProtocol, secure: true, webSocket: true, origins: newOrigins(m.WebSocketOrigins)},
		{address: m.SN.Addresses, protocol: protocolMQTTSN, service: serviceMQTT},
		{address: c.Stream.Listen, protocol: "stream", service: serviceStream},
		{address: c.Stream.TLSListen, protocol: "stream/ssl", service: serviceStream, secure: true},
		{address: st.Listen, protocol: "stomp", service: serviceSTOMP, proxy: st.ProxyProtocol},
		{address: st.TLSListen, protocol: "stomp/ssl", service: serviceSTOMP, proxy: st.ProxyProtocol, secure: true},
		{address: st.WebSocketListen, protocol: "http/web-stomp", service: serviceSTOMP, proxy: st.ProxyProtocol, webSocket: true, origins: newOrigins(st.WebSocketOrigins)},
		{address: st.WebSocketTLSListen, protocol: "https/web-stomp", service: serviceSTOMP, proxy: st.ProxyProtocol, secure: true, webSocket: true, origins: newOrigins(st.WebSocketOrigins)},
	}, func(l listener) bool { return l.address == "" })
}

// addresses splits a comma-separated list.
func addresses(list string) []string {
	all := strings.Split(list, ",")
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return all
}

// listen binds all configured ports. After an error the caller must close s.listeners.
func (s *Server) listen(cfg *Config) error {
	names := map[service]struct{ name, flag string }{
		serviceMQTT: {"MQTT", "--mqtt"}, serviceAPI: {"management API", "--http"}, serviceMetrics: {name: "metrics"},
		serviceStream: {name: "stream protocol"}, serviceSTOMP: {name: "STOMP"},
	}
	s.web.anonymous = httpconn.NewAnonymous(cfg.MemoryLimit.InBytes(), s.logger)
	proxies, _ := proxy.ParseTrusted(cfg.TrustedProxies) // already validated
	for _, l := range cfg.listeners() {
		if l.proxy {
			l.proxies = proxies
		}
		for _, l.address = range addresses(l.address) {
			switch err, of := s.bind(l), names[l.service]; {
			case err == nil:
			case l.optional:
				s.portFault = fmt.Sprintf("%s disabled: its port is in use; free it and restart, choose another with %s, or set %[2]s none", of.name, of.flag)
				s.logger.Warn(s.portFault, "error", err)
			case l.service == serviceAMQP:
				return err
			default:
				return fmt.Errorf("%s: %w", of.name, err)
			}
		}
	}
	return nil
}

// bind opens one port and adds its layers. Accept reads nothing: PROXY headers and TLS handshakes are read in each connection's
// goroutine, so a slow client delays no other.
func (s *Server) bind(l listener) (err error) {
	var socket net.ListenConfig
	if l.service == serviceStream {
		socket.Control = limitSegments
	}
	if l.protocol == protocolMQTTSN {
		l.Listener, err = s.config.MQTT.SN.listen(l.address)
	} else {
		l.Listener, err = listenOn(socket, s.config.Network(l.address), l.address, s.logger)
	}
	if err != nil {
		return err
	}
	if len(l.proxies) > 0 {
		l.Listener = proxy.OnlyFrom(l.Listener, l.proxies, s.logger)
	}
	if l.answersProbes() || l.webSocket {
		l.Listener = s.web.anonymous.Listen(l.Listener, l.secure, s.config.portLimit(&l))
	}
	if !l.answersProbes() {
		l.Listener = admitting{l.Listener, s.node}
	}
	if l.proxy {
		timeout := time.Duration(-1) // the front end's handshake deadline covers the header
		if l.webSocket {
			timeout = headerTimeout
		}
		l.Listener = proxy.RequireHeader(l.Listener, l.proxies, timeout, s.logger)
	}
	switch {
	case !l.secure:
	case l.service == serviceAPI: // net/http needs a tls.Conn
		l.Listener = tls.NewListener(l.Listener, s.httpsCertificates.config())
	case l.webSocket:
		l.Listener = tls.NewListener(l.Listener, s.certificates.config())
	default:
		l.Listener = tlsPort{l.Listener, s.certificates.config()}
	}
	if l.webSocket {
		l.http = s.webSocketServer(&l)
	}
	s.listeners = append(s.listeners, &l)
	return nil
}

// Network returns the network in which the server listens on an address: tcp, tcp4 or tcp6.
func (c *Config) Network(address string) string {
	host, port, _ := net.SplitHostPort(address) // already validated
	switch ip, err := netip.ParseAddr(host); {
	case err != nil || !ip.IsUnspecified() || !slices.Contains(c.SingleStackPorts, port):
		return "tcp"
	case ip.Is4():
		return "tcp4"
	}
	return "tcp6"
}

// tlsPort is a messaging port directly over TLS.
type tlsPort struct {
	net.Listener
	config *tls.Config
}

// Accept implements net.Listener.
func (p tlsPort) Accept() (net.Conn, error) {
	conn, err := p.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return frontend.AddTLS(conn, p.config), nil
}

// admitting is a messaging port. It bounds the number of connections that have not logged in.
type admitting struct {
	net.Listener
	node *role.Node
}

// Accept implements net.Listener.
func (a admitting) Accept() (net.Conn, error) {
	conn, err := a.Listener.Accept()
	if err == nil {
		a.node.Admit(conn)
	}
	return conn, err
}

// accept serves a port until it is closed.
func (s *Server) accept(l *listener) {
	if l.http != nil {
		_ = l.http.Serve(l.Listener) // fails only once the port is closed
		return
	}
	for {
		conn, err := l.Accept()
		if err != nil { // the port is closed
			return
		}
		s.node.Start(s.endpoint(l), conn)
	}
}

// stop closes the port and gives HTTP requests in progress time to finish. AMQP and MQTT connections stay open.
func (l *listener) stop() {
	if l.http != nil {
		ctx, cancel := context.WithTimeout(context.Background(), role.RequestGrace)
		defer cancel()
		if l.webSocket || errors.Is(l.http.Shutdown(ctx), context.DeadlineExceeded) {
			l.http.Close()
		}
	}
	l.Close()
}

// endpoint describes a messaging port to the node.
func (s *Server) endpoint(l *listener) role.Endpoint {
	var at role.Endpoint
	switch l.service {
	case serviceMQTT:
		at.Protocol = role.MQTT
	case serviceStream:
		at.Protocol = role.Stream
	case serviceSTOMP:
		at.Protocol = role.STOMP
	}
	if l.secure {
		at.Security = access.ListenerTLS
		if s.certificates.current.Load().ClientAuth != tls.NoClientCert {
			at.Security = access.ListenerTLSClients
		}
	}
	return at
}

// proxiesListed reports whether only trusted proxies reach the ports that take a PROXY header.
func (s *Server) proxiesListed() bool {
	return slices.ContainsFunc(s.listeners, func(l *listener) bool { return len(l.proxies) > 0 })
}

// addrs returns the addresses of the ports that serve any of the protocols.
func (s *Server) addrs(protocols ...string) (all []net.Addr) {
	for _, l := range s.listeners {
		if slices.Contains(protocols, l.protocol) {
			all = append(all, l.Addr())
		}
	}
	return all
}

// openPorts lists the listeners for the management API, the messaging ports first.
func (s *Server) openPorts() []admin.Listener {
	var messaging, others []admin.Listener
	for _, l := range s.listeners {
		list := &others
		if !l.answersProbes() {
			list = &messaging
		}
		*list = append(*list, admin.Listener{Protocol: l.protocol, Address: l.Addr()})
	}
	return append(messaging, others...)
}
