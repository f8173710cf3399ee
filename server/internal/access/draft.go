package access

import (
	"fmt"
	"maps"
)

// With returns the state after changes; s stays as it is. Either all changes are in it, or there is an
// error: one of them is malformed.
//
// Nothing else is an error, so that a log can be replayed over a state which has some of its effects
// already. A change of something that does not exist has no effect; ValidWith finds these.
func (s *State) With(changes ...Change) (*State, error) {
	d := draft{State: *s}
	for _, c := range changes {
		if err := c.apply(&d); err != nil {
			return nil, fmt.Errorf("%s: %w", c.Op(), err)
		}
	}
	return new(d.State), nil
}

// ValidWith is With for new changes, which are validated: the user or virtual host of each must exist after the
// changes before it. If not, the error matches ErrNoUser or ErrNoVHost.
func (s *State) ValidWith(changes ...Change) (*State, error) {
	d := draft{State: *s}
	for _, c := range changes {
		err := c.validate(&d.State)
		if err == nil {
			err = c.apply(&d)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.Op(), err)
		}
	}
	return new(d.State), nil
}

// draft is a new state while changes are applied. It copies each part before the first change.
type draft struct {
	State

	ownUsers, ownVHosts, ownParameters bool

	owned       map[*account]bool    // made by this draft
	ownedVHosts map[*vhostEntry]bool // whose parameters this draft has copied
}

// account returns a user's account to be changed, or nil.
func (d *draft) account(name string) *account {
	a, ok := d.users[name]
	if !ok || d.owned[a] {
		return a
	}
	return d.adopt(&account{
		user: a.user, limits: a.limits, permissions: maps.Clone(a.permissions), topics: maps.Clone(a.topics),
	})
}

// adopt puts an account that is the draft's own into its place.
func (d *draft) adopt(a *account) *account {
	if d.owned == nil {
		d.owned = make(map[*account]bool)
	}
	d.owned[a] = true
	d.changeUsers()[a.user.Name] = a
	return a
}

// changeUsers returns the users, to be changed.
func (d *draft) changeUsers() map[string]*account {
	if !d.ownUsers {
		d.users, d.ownUsers = writableCopy(d.users), true
	}
	return d.users
}

// changeVHosts returns the virtual hosts, to be changed.
func (d *draft) changeVHosts() map[string]*vhostEntry {
	if !d.ownVHosts {
		d.vhosts, d.ownVHosts = writableCopy(d.vhosts), true
	}
	return d.vhosts
}

// changeParameters returns the global parameters, to be changed.
func (d *draft) changeParameters() map[string]string {
	if !d.ownParameters {
		d.parameters, d.ownParameters = writableCopy(d.parameters), true
	}
	return d.parameters
}

// vhostParameters returns the parameters of a virtual host, to be changed. It returns nil if there is no such host.
func (d *draft) vhostParameters(name string) map[parameterKey]VHostParameter {
	entry, ok := d.vhosts[name]
	if !ok {
		return nil
	}
	if !d.ownedVHosts[entry] {
		entry = &vhostEntry{vhost: entry.vhost, limits: entry.limits, parameters: writableCopy(entry.parameters), shared: entry.shared}
		if d.ownedVHosts == nil {
			d.ownedVHosts = make(map[*vhostEntry]bool)
		}
		d.ownedVHosts[entry], d.changeVHosts()[name] = true, entry
	}
	return entry.parameters
}

// writableCopy is like maps.Clone, but never returns nil.
func writableCopy[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return make(map[K]V)
	}
	return maps.Clone(m)
}
