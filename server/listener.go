package server

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
)

// listener is a port that clients come to, and how they are spoken to there.
type listener struct {
	net.Listener
	tls     *tls.Config    // nil for a port without
	session amqp091.Config // of connections to come; guarded by Server.mu once the server is open
}

// session is what clients meet, on whichever port.
func (c Config) session() amqp091.Config {
	return amqp091.Config{
		StallTimeout: c.StallTimeout, MaxMessageSize: uint64(c.MaxMessageSize), Heartbeat: c.Heartbeat, Version: c.Version, Logger: c.Logger, SASL: c.sasl(),
	}.WithDefaults()
}

// listen takes the ports: those without TLS first. plain is for connections without TLS, and has no port if none is wanted.
func (c Config) listen(certificates *certificates) (plain *listener, all []*listener, err error) {
	plain = &listener{session: c.session()}
	if c.Listen != "" {
		if all, err = plain.on(addresses(c.Listen)); err != nil {
			return nil, nil, err
		}
	}
	if c.TLSListen == "" {
		return plain, all, nil
	}
	secure := &listener{session: plain.session, tls: certificates.config()}
	secure.session.Listener = access.ListenerTLS
	if secure.tls.ClientAuth != tls.NoClientCert {
		secure.session.Listener = access.ListenerTLSClients
	}
	others, err := secure.on(addresses(c.TLSListen))
	if err != nil {
		closeAll(all)
		return nil, nil, err
	}
	return plain, append(all, others...), nil
}

// on takes a port for each address, where clients are spoken to as l says.
func (l *listener) on(addresses []string) (all []*listener, err error) {
	for _, address := range addresses {
		port := *l
		if port.Listener, err = listenOn(address, l.session.Logger); err != nil {
			closeAll(all)
			return nil, err
		}
		all = append(all, &port)
	}
	return all, nil
}

// addresses cuts a list at its commas.
func addresses(list string) []string {
	all := strings.Split(list, ",")
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return all
}

func closeAll(listeners []*listener) {
	for _, l := range listeners {
		l.Close()
	}
}

// sasl offers EXTERNAL too: where clients' certificates are verified, that is.
func (c Config) sasl() access.SASL {
	return access.SASL{
		Mechanisms:  []access.Mechanism{access.Plain, access.AMQPlain, access.External},
		Certificate: access.CertificateName{From: access.CertificateSource(c.CertificateName)},
	}
}

func (c Config) validateTLS() []error {
	if c.TLSListen == "" && c.HTTPSListen == "" && c.MQTT.TLSListen == "" {
		if c.TLS != (TLSConfig{}) {
			return []error{fmt.Errorf("tls: certificates are given, but no TLS listen address")}
		}
		return nil
	}
	var faults []error
	for _, address := range append(addresses(c.TLSListen), c.HTTPSListen) {
		if _, _, err := net.SplitHostPort(address); err != nil && address != "" {
			faults = append(faults, fmt.Errorf("tls: listen address %q is not host:port: %w", address, err))
		}
	}
	return append(faults, c.TLS.Validate())
}
