package frontend

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
)

// A connection from a loopback address need not be that of a local client. A reverse proxy on this machine makes such connections for
// any client, and a browser on this machine makes them for any web page. The headers of an HTTP request show both.

// IsLocalRequest reports whether an HTTP request comes from a client on this machine.
//
// A page can have its own name resolve to a loopback address (DNS rebinding). The browser then sends no Origin, but the Host header has
// that name. With TLS the certificate prevents this.
func IsLocalRequest(r *http.Request) bool {
	if local, relayed := r.Context().Value(localKey{}).(bool); relayed {
		return local
	}
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && peer.Addr().IsLoopback() && !IsForwarded(r) && (r.TLS != nil || IsLocalHost(r.Host))
}

// localKey is the context key for another node's verdict on whether the client of a request is local.
type localKey struct{}

// RelayedRequest returns a request from another node as that node has received it: with the client's address and TLS state, and local
// only if the client is on that node's machine.
func RelayedRequest(r *http.Request, from Origin) *http.Request {
	r = r.WithContext(context.WithValue(r.Context(), localKey{}, from.Loopback))
	r.RemoteAddr, r.TLS = from.Peer, from.TLS
	return r
}

// forwardingHeaders are those that reverse proxies add.
var forwardingHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via"}

// IsForwarded reports whether a request says that it has passed a proxy. The addresses in such headers are never used.
func IsForwarded(r *http.Request) bool {
	return slices.ContainsFunc(forwardingHeaders, func(name string) bool { return r.Header[name] != nil })
}

// IsLocalHost reports whether a host, with or without a port, is one that no site on the internet can have: a loopback address, a name
// below localhost, a name without a dot, or this machine's name.
func IsLocalHost(host string) bool {
	name := strings.ToLower((&url.URL{Host: host}).Hostname())
	if ip, err := netip.ParseAddr(name); err == nil {
		return ip.IsLoopback() || ip.IsUnspecified()
	}
	name = strings.TrimSuffix(name, ".")
	return !strings.Contains(name, ".") || strings.HasSuffix(name, ".localhost") || name == "localhost.localdomain" || name == machineName()
}

var machineName = sync.OnceValue(func() string {
	name, _ := os.Hostname() // without it, the other local names remain
	return strings.ToLower(name)
})
