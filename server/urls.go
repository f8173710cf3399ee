package server

import (
	"cmp"
	"net"
	"net/url"
)

// URLs returns a URL for AMQP, the management API and MQTT, or "" for a protocol without a port. Ports without TLS are preferred. The URLs
// have the user and the password of [Config.First] if login is set, and the one for AMQP has its virtual host.
func (s *Server) URLs(login bool) (amqp, api, mqtt string) {
	first := s.config.First.access()
	var user *url.Userinfo
	if login {
		user = url.UserPassword(first.User, first.Password)
	}
	at := func(scheme, protocol, path string) string {
		all := s.addrs(protocol)
		if len(all) == 0 {
			return ""
		}
		return (&url.URL{Scheme: scheme, User: user, Host: dialAddress(all[0])}).String() + path
	}
	vhost, prefix := "", string(s.config.pathPrefix()) // some clients take a lone slash for an empty virtual host
	if first.VHost.Name != "/" {
		vhost = "/" + url.PathEscape(first.VHost.Name)
	}
	return cmp.Or(at("amqp", "amqp", vhost), at("amqps", "amqp/ssl", vhost)),
		cmp.Or(at("http", "http", prefix), at("https", "https", prefix)),
		cmp.Or(at("mqtt", "mqtt", ""), at("mqtts", "mqtt/ssl", ""))
}

// dialAddress returns the address at which this machine reaches a listener.
func dialAddress(listener net.Addr) string {
	if host, port, _ := net.SplitHostPort(listener.String()); net.ParseIP(host).IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return listener.String()
}
