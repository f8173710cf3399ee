package peer

import (
	"fmt"
	"slices"
	"strings"
	"sync"
)

// AddressBook maps the names of nodes to their hosts. It forgets none: a member stays reachable when the list of peers omits it.
// It is safe for concurrent use.
type AddressBook struct {
	saved map[string]string // IP addresses by host name, from an earlier process; immutable

	mu     sync.Mutex
	listed []string
	hosts  map[string]*host
}

// SetListed replaces the configured peers, for new connections.
func (b *AddressBook) SetListed(peers []Address) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.listed = Names(peers)
	for _, p := range peers {
		b.putLocked(p)
	}
}

// Learn notes the address that the node from gives for a node. The configuration ranks first, and then a node's word about itself.
func (b *AddressBook) Learn(from, name, hostPort string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.Contains(b.listed, name) || from != name && b.hosts[name] != nil {
		return
	}
	if p, err := parseAddress(name + "=" + hostPort); err == nil {
		b.putLocked(p)
	}
}

func (b *AddressBook) putLocked(p Address) {
	if h := b.hosts[p.Name]; h == nil || h.String() != p.HostPort {
		b.hosts[p.Name] = newHost(p.HostPort, b.saved)
	}
}

// Address returns a node's host and port, or "" if they are unknown.
func (b *AddressBook) Address(name string) string {
	h, err := b.find(name)
	if err != nil {
		return ""
	}
	return h.String()
}

func (b *AddressBook) find(name string) (*host, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if h := b.hosts[name]; h != nil {
		return h, nil
	}
	return nil, fmt.Errorf("%q is not in --cluster-peers, which names %s", name, strings.Join(b.listed, ", "))
}
