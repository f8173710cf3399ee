package peer

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// resolveTimeout leaves time to ask a second name server.
	resolveTimeout = 8 * time.Second
	// slowLookup is how long a lookup may take before addresses from other sources are tried.
	slowLookup = 500 * time.Millisecond
	// The pause between two lookups of a host doubles until the answer changes. It stays short while DNS works.
	minLookupPause = 250 * time.Millisecond
	maxAnswerPause = time.Second
	maxLookupPause = 4 * time.Second
)

// host keeps the IP addresses at which one peer may be found, and decides when its name is looked up. It does no I/O.
type host struct {
	name, port string // immutable
	literal    bool   // name is an IP address; immutable

	mu       sync.Mutex
	proved   string   // where this process last completed a handshake
	resolved []string // the last answer from DNS
	// These count only while DNS fails. Otherwise a copy of a data folder would connect to the machines of the original.
	saved  string // what an earlier process had proved
	source string // where the peer's last connection came from

	lookup  chan struct{} // closed when the running lookup ends; nil if there is none
	began   time.Time     // of the running lookup
	next    time.Time     // no lookup begins earlier
	pause   time.Duration
	failure error // of the last lookup
}

// newHost takes the saved IP addresses by host name.
func newHost(hostPort string, saved map[string]string) *host {
	name, port, _ := net.SplitHostPort(hostPort) // already validated
	h := &host{name: name, port: port, saved: saved[name]}
	if _, err := netip.ParseAddr(name); err == nil {
		h.literal, h.proved = true, name
	}
	return h
}

func (h *host) String() string { return net.JoinHostPort(h.name, h.port) }

// candidates returns the addresses to try, the best first, and the error of the last lookup. guess is the one among them, if any, at
// which the peer may never have listened.
func (h *host) candidates() (ips []string, guess string, failure error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	ips = append([]string{h.proved}, h.resolved...)
	if h.failure != nil || h.lookup != nil && time.Since(h.began) >= slowLookup {
		if ips = append(ips, h.saved); !slices.Contains(ips, h.source) {
			ips, guess = append(ips, h.source), h.source
		}
	}
	return slices.DeleteFunc(ips, func(ip string) bool { return ip == "" }), guess, h.failure
}

// beginLookup returns the channel of the running lookup, or nil if none may run now. If begun is set, the caller must look the name up
// and call endLookup.
func (h *host) beginLookup() (ended <-chan struct{}, begun bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if begun = !h.literal && h.lookup == nil && !time.Now().Before(h.next); begun {
		h.lookup, h.began = make(chan struct{}), time.Now()
	}
	return h.lookup, begun
}

func (h *host) endLookup(ips []string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch h.failure = err; {
	case err != nil:
		h.pause = min(max(2*h.pause, minLookupPause), maxLookupPause)
	case slices.Equal(ips, h.resolved):
		h.pause = min(2*h.pause, maxAnswerPause)
	default:
		h.resolved, h.pause = ips, minLookupPause
	}
	close(h.lookup)
	h.lookup, h.next = nil, time.Now().Add(h.pause)
}

// prove notes a completed handshake, and reports whether the address is new.
func (h *host) prove(ip string) (changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	changed = ip != h.proved
	h.proved, h.saved = ip, ""
	return changed
}

// noteSource notes where the peer has connected from. A new source ends the back-off, because the peer may have moved.
func (h *host) noteSource(ip string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if ip != h.source {
		h.source, h.next = ip, time.Time{}
	}
}
