package ldapauth

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/url"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"
)

// connect returns a connection whose socket is closed when ctx ends.
func (b *Backend) connect(ctx context.Context, server string) (*ldap.Conn, error) {
	u, _ := url.Parse(server) // already validated
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ports[u.Scheme])))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	if u.Scheme == "ldap" {
		if !b.cfg.StartTLS {
			return ldap.NewConn(socket, false), nil
		}
		if err := requestTLS(socket); err != nil {
			return nil, fmt.Errorf("StartTLS: %w", err)
		}
	}
	encrypted := tls.Client(socket, &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: b.roots, ServerName: u.Hostname()})
	return ldap.NewConn(encrypted, true), encrypted.HandshakeContext(ctx)
}

// requestTLS sends StartTLS, and reads the answer (RFC 4511, 4.14). The library's own StartTLS never returns if a Notice of
// Disconnection comes in place of that answer, even if the socket is closed.
func requestTLS(socket net.Conn) error {
	const (
		request   = "\x30\x1d\x02\x01\x01\x77\x18\x80\x16" + "1.3.6.1.4.1.1466.20037" // message 1, an extended request with this name
		maxAnswer = 16 << 10
	)
	if _, err := io.WriteString(socket, request); err != nil {
		return err
	}
	answer, err := ber.ReadPacket(io.LimitReader(socket, maxAnswer))
	if err != nil {
		return err
	}
	return ldap.GetLDAPError(answer)
}
