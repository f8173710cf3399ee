package access

import (
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// In a cluster with several raft groups, group 0's State is the directory, and every other group's State is a copy of it.

// Revision identifies a committed version of the directory.
type Revision struct {
	// Cluster is the id of group 0. It changes when the cluster is restored or recovered, which may reuse record numbers.
	Cluster string
	// Record is a record of group 0 after which the directory had this version.
	Record uint64
}

// Covers reports whether r is other or a later revision.
func (r Revision) Covers(other Revision) bool {
	return r.Cluster == other.Cluster && r.Record >= other.Record
}

// Revision returns the revision of the directory that s is a copy of, or the zero value.
func (s *State) Revision() Revision { return s.revision }

// NoteDirectory says which revision of the directory the state is a copy of.
type NoteDirectory struct{ Revision Revision }

func (NoteDirectory) validate(*State) error { return nil }

func (c NoteDirectory) apply(d *draft) error {
	d.revision = c.Revision
	return nil
}

func (c NoteDirectory) encode(t amqp.Table) {
	t["cluster"], t["record"] = c.Revision.Cluster, int64(c.Revision.Record)
}

// In returns the state as a group holds it: the virtual hosts of all other groups are remote.
func (s *State) In(group int) *State {
	next := *s
	next.vhosts = make(map[string]*vhostEntry, len(s.vhosts))
	for name, entry := range s.vhosts {
		shard := slices.Index(entry.vhost.Groups(), group)
		if remote := shard < 0; remote != entry.vhost.Remote || max(shard, 0) != entry.vhost.Shard {
			entry = new(*entry)
			entry.vhost.Remote, entry.vhost.Shard = remote, max(shard, 0)
		}
		next.vhosts[name] = entry
	}
	return &next
}

// LostIn returns the virtual hosts of a group's state that a recovered or restored directory lacks. That directory may have lost the
// records that created them, so their absence does not mean that they were deleted. Only a later host with the same name means
// that, and only if it was created before the recovery.
func (s *State) LostIn(directory *State) (lost []VHost) {
	if s.revision.Cluster == directory.revision.Cluster {
		return nil
	}
	for v := range s.VHosts() {
		known, _ := directory.VHost(v.Name)
		if replaced := known.ID > v.ID && known.Cluster == s.revision.Cluster; !v.Remote && !replaced && !directory.HasHost(v) {
			lost = append(lost, v)
		}
	}
	return lost
}

// HasHost reports whether s has a virtual host, and not merely one with its name.
func (s *State) HasHost(v VHost) bool {
	known, ok := s.VHost(v.Name)
	return ok && known.ID == v.ID && slices.Equal(known.Groups(), v.Groups())
}

// Diff returns the changes that turn from into to. A user, virtual host or parameter whose name now stands for another one is deleted
// first, so that nothing of the old one passes to the new one.
func Diff(from, to *State) []Change {
	var changes []Change
	for _, name := range slices.Sorted(maps.Keys(from.vhosts)) {
		old, next := &from.vhosts[name].vhost, to.vhosts[name]
		if next == nil || next.vhost.ID != old.ID || next.vhost.Undos != old.Undos || !slices.Equal(next.vhost.Groups(), old.Groups()) {
			changes = append(changes, DeleteVHost{name})
		}
	}
	for name, old := range from.users {
		if next := to.users[name]; next == nil || next.user.ID != old.user.ID {
			changes = append(changes, DeleteUser{name})
		}
	}
	from, _ = from.With(changes...) // deletions cannot fail
	for _, name := range slices.Sorted(maps.Keys(to.vhosts)) {
		changes = diffVHost(changes, from.vhosts[name], to.vhosts[name])
	}
	for name, next := range to.users {
		changes = diffAccount(changes, from.users[name], next)
	}
	for name := range from.parameters {
		if _, ok := to.parameters[name]; !ok {
			changes = append(changes, ClearParameter{name})
		}
	}
	for name, value := range to.parameters {
		if from.parameters[name] != value {
			changes = append(changes, SetParameter{Parameter{name, value}})
		}
	}
	if from.revision != to.revision {
		changes = append(changes, NoteDirectory{to.revision})
	}
	return changes
}

// diffVHost appends the changes to one virtual host. old is nil if the host is new.
func diffVHost(changes []Change, old, next *vhostEntry) []Change {
	if old == next {
		return changes
	}
	if old == nil {
		old = new(vhostEntry)
	}
	if !old.vhost.equal(&next.vhost) {
		changes = append(changes, PutVHost{next.vhost})
	}
	if !maps.Equal(old.limits, next.limits) {
		changes = append(changes, SetVHostLimits{next.vhost.Name, next.limits})
	}
	for key, p := range old.parameters {
		if later, ok := next.parameters[key]; !ok || later.ID != p.ID {
			changes = append(changes, ClearVHostParameter{VHost: p.VHost, Component: p.Component, Name: p.Name})
		}
	}
	for key, p := range next.parameters {
		if old.parameters[key] != p {
			changes = append(changes, SetVHostParameter{p})
		}
	}
	return diffShared(changes, old.shared, next.shared)
}

// diffAccount appends the changes to one user. old is nil if the user is new.
func diffAccount(changes []Change, old, next *account) []Change {
	if old == next {
		return changes
	}
	if old == nil {
		old = new(account)
	}
	a, b := &old.user, &next.user
	if a.Name != b.Name || a.PasswordHash != b.PasswordHash || a.Hashing != b.Hashing || !slices.Equal(a.Tags, b.Tags) {
		changes = append(changes, PutUser{*b})
	}
	if !maps.Equal(old.limits, next.limits) {
		changes = append(changes, SetUserLimits{b.Name, next.limits})
	}
	for vhost := range old.permissions {
		if next.permissions[vhost] == nil {
			changes = append(changes, ClearPermission{b.Name, vhost})
		}
	}
	for vhost, p := range next.permissions {
		if before := old.permissions[vhost]; before == nil || before.Permission != p.Permission || before.earlier != p.earlier {
			changes = append(changes, SetPermission{p.Permission, p.earlier})
		}
	}
	for key := range old.topics {
		if next.topics[key] == nil {
			changes = append(changes, ClearTopicPermission{User: b.Name, VHost: key.vhost, Exchange: key.exchange})
		}
	}
	for key, p := range next.topics {
		if before := old.topics[key]; before == nil || before.TopicPermission != p.TopicPermission {
			changes = append(changes, SetTopicPermission{Permission: p.TopicPermission})
		}
	}
	return changes
}
