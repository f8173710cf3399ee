package server

import (
	"cmp"
	"net/url"

	"github.com/millrace-mq/millrace/internal/api"
)

// URLs returns a URL for AMQP, the management API and MQTT, or "" for a protocol without a port. Ports without TLS are preferred. The URLs
// have the user and the password of [Config.First] if login is set, and the one for AMQP has its virtual host.
func (s *Server) URLs(login bool) (amqp, management, mqtt string) {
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
		return (&url.URL{Scheme: scheme, User: user, Host: api.LocalAddress(all[0].String())}).String() + path
	}
	vhost, prefix := "", string(s.config.pathPrefix()) // some clients take a lone slash for an empty virtual host
	if first.VHost.Name != "/" {
		vhost = "/" + url.PathEscape(first.VHost.Name)
	}
	return cmp.Or(at("amqp", "amqp", vhost), at("amqps", "amqp/ssl", vhost)),
		cmp.Or(at("http", "http", prefix), at("https", "https", prefix)),
		cmp.Or(at("mqtt", "mqtt", ""), at("mqtts", "mqtt/ssl", ""))
}
