package server

import (
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// origins are the patterns of the web pages that may open a WebSocket. Without any, all pages may.
type origins []string

func newOrigins(configured []string) (o origins) {
	for _, origin := range configured {
		o = append(o, originPattern(origin))
	}
	return o
}

// originPattern returns a configured origin as browsers send it: in lower case, without spaces, a final slash or the default port.
func originPattern(origin string) string {
	origin = strings.TrimSuffix(strings.TrimSpace(strings.ToLower(origin)), "/")
	switch scheme, _, _ := strings.Cut(origin, "://"); scheme {
	case "http":
		return strings.TrimSuffix(origin, ":80")
	case "https":
		return strings.TrimSuffix(origin, ":443")
	}
	return origin
}

// check reports whether a request may open a WebSocket, and whether its origin is trusted. A browser connects from loopback for any page,
// so a page counts as local only if it is trusted: it is served by this machine, or the list names it.
func (o origins) check(r *http.Request) (admitted, trusted bool) {
	origin := strings.ToLower(r.Header.Get("Origin"))
	if origin == "" {
		return true, true
	}
	page, err := url.Parse(origin)
	if err != nil {
		return len(o) == 0, false
	}
	admitted = len(o) == 0 || isOwnOrigin(r)
	for _, pattern := range o {
		target, host := page.Host, pattern
		if _, after, ok := strings.Cut(pattern, "://"); ok {
			target, host = page.Scheme+"://"+page.Host, after
		}
		if matched, _ := path.Match(pattern, target); matched { // a malformed pattern matches nothing
			admitted, trusted = true, trusted || strings.Trim(host, "*") != ""
		}
	}
	return admitted, trusted || page.Host != "" && frontend.IsLocalHost(page.Host) // any page can make its origin "null"
}

// isOwnOrigin reports whether a request's origin is the address that it was sent to.
func isOwnOrigin(r *http.Request) bool {
	page, err := url.Parse(r.Header.Get("Origin"))
	if err != nil || mayBeRebound(r) {
		return false
	}
	return strings.EqualFold(page.Host, r.Host)
}

// mayBeRebound reports whether a request's host may be the name of a foreign page that resolves to this broker (DNS rebinding). Some client
// libraries send the broker's own address as their origin. Only browsers are subject to rebinding, and a page cannot change their User-Agent
// for a WebSocket.
func mayBeRebound(r *http.Request) bool {
	_, err := netip.ParseAddr((&url.URL{Host: r.Host}).Hostname())
	isName := err != nil
	return isName && r.TLS == nil && !frontend.IsLocalHost(r.Host) && strings.HasPrefix(r.UserAgent(), "Mozilla/")
}
