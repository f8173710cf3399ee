package bridge

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Hosts says which other brokers bridges may dial. The zero value allows all. It is immutable.
type Hosts struct {
	restricted bool
	rules      []hostRule
}

// hostRule allows a name or a network.
type hostRule struct {
	name    string // in lower case; * stands for any beginning
	network netip.Prefix
	port    uint16 // 0 is any
}

// noHosts is the entry that allows nothing.
const noHosts = "none"

// ParseHosts reads a list of names, patterns such as *.example.com, addresses and networks, each with an optional port. An empty list allows
// all hosts, and the entry "none" allows none.
func ParseHosts(list []string) (Hosts, error) {
	h := Hosts{restricted: len(list) > 0}
	for _, entry := range list {
		if entry == noHosts {
			continue
		}
		rule, ok := parseHostRule(entry)
		if !ok {
			return Hosts{}, fmt.Errorf("invalid host %q; expected a name, *.domain, an address or a network, with an optional :port", entry)
		}
		h.rules = append(h.rules, rule)
	}
	return h, nil
}

func parseHostRule(entry string) (r hostRule, ok bool) {
	if host, port, err := net.SplitHostPort(entry); err == nil {
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil || number == 0 {
			return r, false
		}
		entry, r.port = host, uint16(number)
	}
	if ip, err := netip.ParseAddr(strings.Trim(entry, "[]")); err == nil {
		ip = plainAddress(ip)
		r.network = netip.PrefixFrom(ip, ip.BitLen())
		return r, true
	}
	if network, err := netip.ParsePrefix(entry); err == nil {
		r.network = network
		return r, true
	}
	r.name = plainName(entry)
	rest := strings.TrimPrefix(r.name, "*.")
	return r, r.name == "*" || rest != "" && strings.Trim(rest, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == ""
}

func plainName(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

func plainAddress(ip netip.Addr) netip.Addr { return ip.Unmap().WithZone("") }

// target is a host as a URI names it, and the address that was dialled for it.
type target struct {
	name    string
	address netip.AddrPort
}

// allows reports whether a name is listed, or the address that it stands for.
func (h Hosts) allows(t target) bool {
	return h.has(t.address.Port(), func(r hostRule) bool {
		return r.hasName(t.name) || r.network.Contains(plainAddress(t.address.Addr()))
	})
}

// mayAllow reports whether a host can be allowed, whatever it resolves to.
func (h Hosts) mayAllow(host string, port uint16) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return h.allows(target{address: netip.AddrPortFrom(ip, port)})
	}
	return h.has(port, func(r hostRule) bool { return r.hasName(host) || r.network.IsValid() })
}

func (h Hosts) has(port uint16, matches func(hostRule) bool) bool {
	return !h.restricted || slices.ContainsFunc(h.rules, func(r hostRule) bool { return (r.port == 0 || r.port == port) && matches(r) })
}

func (r hostRule) hasName(name string) bool {
	if ending, isPattern := strings.CutPrefix(r.name, "*"); isPattern {
		return strings.HasSuffix(plainName(name), ending)
	}
	return r.name != "" && r.name == plainName(name)
}

func hostRefused(host string) error {
	return fmt.Errorf("bridges may not connect to %s; an administrator can allow it with --bridge-hosts", host)
}
