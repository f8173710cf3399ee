package cluster

import (
	"maps"
	"slices"
	"sync"
)

// AddressBook holds the addresses that Config.Dial uses. Nodes pass them on in their greetings.
type AddressBook interface {
	// Address returns a node's address, or "".
	Address(name string) string
	// Learn notes the address that the node from gives for a node.
	Learn(from, name, address string)
}

// Roster has the names of the nodes that a process deals with: those in its list of peers, and the members of group 0. So a stale list
// cuts no member off. All replicas of a process share one. The slices that it returns are sorted, and must not be changed.
type Roster struct {
	book     AddressBook // immutable
	refusals refusalLog

	mu        sync.Mutex // a leaf lock
	listed    []string
	members   []string
	names     []string      // the union of these two
	changed   chan struct{} // closed when names is replaced
	mentioned []string      // by members, in their greetings
}

// NewRoster returns the roster for a list of peers. book may be nil if Config.Dial needs no addresses.
func NewRoster(listed []string, book AddressBook) *Roster {
	r := &Roster{book: book, changed: make(chan struct{})}
	r.SetListed(listed)
	return r
}

// SetListed replaces the list of peers. It neither adds nor removes a member.
func (r *Roster) SetListed(names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listed = union(names, nil)
	r.updateLocked()
}

func (r *Roster) setMembers(members []member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members = nil
	for _, m := range members {
		r.members = append(r.members, m.Name)
	}
	r.updateLocked()
}

func (r *Roster) updateLocked() {
	if names := union(r.listed, r.members); !slices.Equal(names, r.names) {
		close(r.changed)
		r.names, r.changed = names, make(chan struct{})
	}
}

// Listed returns the list of peers.
func (r *Roster) Listed() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.listed
}

// Names returns the nodes that are listed or members.
func (r *Roster) Names() []string {
	names, _ := r.Watch()
	return names
}

// Watch returns Names, and a channel that is closed when they change.
func (r *Roster) Watch() (names []string, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.names, r.changed
}

// toProbe adds the nodes that members have mentioned to Names. A node with an empty folder and a stale list finds its leader among them.
func (r *Roster) toProbe() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return union(r.names, r.mentioned)
}

// addresses returns greeting.Addresses.
func (r *Roster) addresses() map[string]string {
	if r.book == nil {
		return nil
	}
	all := make(map[string]string)
	for _, name := range r.Names() {
		if address := r.book.Address(name); address != "" {
			all[name] = address
		}
	}
	return all
}

// learn takes the addresses from a peer's greeting, unless the peer belongs to another cluster than the one with the id cluster.
func (r *Roster) learn(from string, theirs *greeting, cluster string) {
	if r.book == nil || cluster != "" && cluster != unknownCluster && theirs.Cluster != "" && theirs.Cluster != cluster {
		return
	}
	for name, address := range theirs.Addresses {
		r.book.Learn(from, name, address)
	}
	if theirs.Member {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.mentioned = union(r.mentioned, slices.Collect(maps.Keys(theirs.Addresses)))
	}
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// minStaleList is the length of the shortest list of peers that a cluster may outgrow. The nodes of a stale list could found a second
// cluster if they all lost their data at once and heard from no member. One or two lost disks must not be enough for that.
const minStaleList = 3

// listsAgree reports whether a leader admits a node, given their lists of peers. One list may extend the other, because members
// learn addresses from greetings.
func listsAgree(a, b []string) bool {
	nested := len(union(a, b)) == max(len(a), len(b))
	return slices.Equal(a, b) || nested && min(len(a), len(b)) >= minStaleList
}

// noteMembership publishes a committed membership to the rest of the process.
func (n *Node) noteMembership(m *membership) {
	if n.cfg.Group == 0 {
		n.cfg.Peers.setMembers(m.Members)
	}
	n.noteLayout(m.Layout)
}
