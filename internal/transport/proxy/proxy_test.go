package proxy

import (
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
)

// boundTo is a listener that only has an address.
type boundTo struct {
	net.Listener
	ip string
}

func (b boundTo) Addr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(b.ip)} }

func TestAnOpenProxyPortWithoutTrustedProxiesIsLogged(t *testing.T) {
	for _, test := range []struct {
		ip      string
		proxies []netip.Prefix
		warns   bool
	}{
		{"::", nil, true},
		{"192.0.2.1", nil, true},
		{"127.0.0.1", nil, false},
		{"::", []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, false},
	} {
		var log strings.Builder
		RequireHeader(boundTo{ip: test.ip}, test.proxies, -1, slog.New(slog.NewTextHandler(&log, nil)))
		if strings.Contains(log.String(), "--trusted-proxies") != test.warns {
			t.Errorf("on %s with proxies %v: logged %q", test.ip, test.proxies, log.String())
		}
	}
}
