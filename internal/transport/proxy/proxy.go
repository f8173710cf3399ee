package proxy

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/pires/go-proxyproto"
)

// ParseTrusted parses the addresses and networks of trusted proxies.
func ParseTrusted(list []string) (networks []netip.Prefix, err error) {
	for _, text := range list {
		text = strings.TrimSpace(text)
		if ip, failed := netip.ParseAddr(text); failed == nil {
			networks = append(networks, netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen()))
		} else if network, failed := netip.ParsePrefix(text); failed == nil && !network.Addr().Is4In6() {
			networks = append(networks, network)
		} else {
			err = errors.Join(err, fmt.Errorf("trusted proxy %q is neither an IP address nor a network such as 10.0.0.0/24", text))
		}
	}
	return networks, err
}

// RequireHeader adds the PROXY layer to a port, and warns if every machine may act as its proxy. A negative timeout sets no deadline for
// the header.
func RequireHeader(l net.Listener, trusted []netip.Prefix, timeout time.Duration, logger *slog.Logger) net.Listener {
	if len(trusted) == 0 && !ipOf(l.Addr()).IsLoopback() {
		logger.Warn("any machine that reaches this PROXY port can claim any client address; set --trusted-proxies", "address", l.Addr())
	}
	return &proxyproto.Listener{
		Listener: l, ReadHeaderTimeout: timeout,
		ReadBufferSize: 256, // the front ends rely on this bound on the bytes read ahead
		ConnPolicy:     func(proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) { return proxyproto.REQUIRE, nil },
	}
}

// OnlyFrom returns a port that accepts connections only from trusted proxies.
func OnlyFrom(l net.Listener, trusted []netip.Prefix, logger *slog.Logger) net.Listener {
	return proxiesOnly{l, trusted, logger}
}

type proxiesOnly struct {
	net.Listener
	trusted []netip.Prefix
	logger  *slog.Logger
}

// Accept implements net.Listener.
func (p proxiesOnly) Accept() (net.Conn, error) {
	for {
		conn, err := p.Listener.Accept()
		if err != nil {
			return nil, err
		}
		peer := ipOf(conn.RemoteAddr())
		if slices.ContainsFunc(p.trusted, func(network netip.Prefix) bool { return network.Contains(peer) }) {
			return conn, nil
		}
		p.logger.Warn("connection refused: the peer is not a trusted proxy", "peer", conn.RemoteAddr(), "address", p.Addr())
		conn.Close()
	}
}

// ipOf returns the IP address of a TCP endpoint, without its zone.
func ipOf(a net.Addr) netip.Addr { return a.(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("") }
