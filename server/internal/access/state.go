package access

import (
	"cmp"
	"iter"
	"maps"
	"slices"
)

// State is everything that is known at one moment. It never changes and may be read by all goroutines;
// the zero value has no users. Lists come sorted.
type State struct {
	users  map[string]*account
	vhosts map[string]*vhostEntry

	parameters map[string]string // JSON by name
	revision   Revision
}

// account is all that is known of a user. Immutable, once the draft that made it has become a state.
type account struct {
	user        User
	limits      Limits
	permissions map[string]*permission // by virtual host
	topics      map[topicKey]*topicPermission
}

type topicKey struct{ vhost, exchange string }

// vhostEntry is all that is known of a virtual host. Immutable.
type vhostEntry struct {
	vhost      VHost
	limits     Limits
	parameters map[parameterKey]VHostParameter
	shared     catalog
}

// User finds a user.
func (s *State) User(name string) (User, bool) {
	a, ok := s.users[name]
	if !ok {
		return User{}, false
	}
	return a.user.clone(), true
}

// Users yields all users.
func (s *State) Users() iter.Seq[User] {
	return byName(s.users, func(name string) User { return s.users[name].user.clone() })
}

// VHost finds a virtual host.
func (s *State) VHost(name string) (VHost, bool) {
	d, ok := s.vhosts[name]
	if !ok {
		return VHost{}, false
	}
	return d.vhost.clone(), true
}

// VHosts yields all virtual hosts.
func (s *State) VHosts() iter.Seq[VHost] {
	return byName(s.vhosts, func(name string) VHost { return s.vhosts[name].vhost.clone() })
}

// UserLimits returns the limits of a user; there are none if there is no such user.
func (s *State) UserLimits(name string) Limits {
	if a, ok := s.users[name]; ok {
		return maps.Clone(a.limits)
	}
	return nil
}

// VHostLimits returns the limits of a virtual host; there are none if there is no such host.
func (s *State) VHostLimits(name string) Limits {
	if d, ok := s.vhosts[name]; ok {
		return maps.Clone(d.limits)
	}
	return nil
}

// Permission finds what a user may do in a virtual host.
func (s *State) Permission(user, vhost string) (Permission, bool) {
	p := s.permission(user, vhost)
	if p == nil {
		return Permission{}, false
	}
	return p.Permission, true
}

// TopicPermission finds a user's topic permission for an exchange.
func (s *State) TopicPermission(user, vhost, exchange string) (TopicPermission, bool) {
	p := s.topicPermission(user, vhost, exchange)
	if p == nil {
		return TopicPermission{}, false
	}
	return p.TopicPermission, true
}

// MayEnter reports whether a user may use a virtual host at all.
func (s *State) MayEnter(user, vhost string) bool { return s.permission(user, vhost) != nil }

// SameAccount reports whether a user, with all tags and permissions, is known to be the same in s and in other.
func (s *State) SameAccount(other *State, user string) bool {
	return s.users[user] == other.users[user]
}

// Permissions yields all permissions: user by user, host by host.
func (s *State) Permissions() iter.Seq[Permission] {
	return func(yield func(Permission) bool) {
		for _, a := range s.accounts() {
			for _, vhost := range slices.Sorted(maps.Keys(a.permissions)) {
				if !yield(a.permissions[vhost].Permission) {
					return
				}
			}
		}
	}
}

// TopicPermissions yields all topic permissions: user by user, host by host, exchange by exchange.
func (s *State) TopicPermissions() iter.Seq[TopicPermission] {
	return func(yield func(TopicPermission) bool) {
		for _, a := range s.accounts() {
			keys := slices.SortedFunc(maps.Keys(a.topics), func(x, y topicKey) int {
				return cmp.Or(cmp.Compare(x.vhost, y.vhost), cmp.Compare(x.exchange, y.exchange))
			})
			for _, key := range keys {
				if !yield(a.topics[key].TopicPermission) {
					return
				}
			}
		}
	}
}

// Changes yields the changes that make this state out of an empty one, in an order in which each is
// valid. Equal states yield equal changes.
func (s *State) Changes() iter.Seq[Change] {
	var all []Change
	for v := range s.VHosts() {
		all = append(all, PutVHost{v})
		if limits := s.VHostLimits(v.Name); len(limits) > 0 {
			all = append(all, SetVHostLimits{v.Name, limits})
		}
		for _, one := range s.AllShared(v.Name) {
			all = append(all, PutShared{one})
		}
	}
	for u := range s.Users() {
		all = append(all, PutUser{u})
		if limits := s.UserLimits(u.Name); len(limits) > 0 {
			all = append(all, SetUserLimits{u.Name, limits})
		}
	}
	for p := range s.Permissions() {
		all = append(all, SetPermission{p, s.earlier(p.User, p.VHost)})
	}
	for p := range s.TopicPermissions() {
		all = append(all, SetTopicPermission{Permission: p})
	}
	for _, name := range slices.Sorted(maps.Keys(s.parameters)) {
		all = append(all, SetParameter{Parameter{name, s.parameters[name]}})
	}
	for p := range s.VHostParameters() {
		all = append(all, SetVHostParameter{p})
	}
	if s.revision != (Revision{}) {
		all = append(all, NoteDirectory{s.revision})
	}
	return slices.Values(all)
}

// ChangesOf returns those of [State.Changes] that the deletion of a virtual host reverses. The host must exist, and comes first.
func (s *State) ChangesOf(vhost string) []Change {
	entry := s.vhosts[vhost]
	all := []Change{PutVHost{entry.vhost}, SetVHostLimits{vhost, entry.limits}}
	for _, one := range s.AllShared(vhost) {
		all = append(all, PutShared{one})
	}
	for _, a := range s.users {
		if p := a.permissions[vhost]; p != nil {
			all = append(all, SetPermission{p.Permission, cmp.Or(p.earlier, "[]")})
		}
		for key, p := range a.topics {
			if key.vhost == vhost {
				all = append(all, SetTopicPermission{Permission: p.TopicPermission})
			}
		}
	}
	for p := range s.SortedParameters(vhost) {
		all = append(all, SetVHostParameter{p})
	}
	return all
}

func (s *State) accounts() []*account {
	return slices.SortedFunc(maps.Values(s.users), func(a, b *account) int {
		return cmp.Compare(a.user.Name, b.user.Name)
	})
}

func (s *State) permission(user, vhost string) *permission {
	if a, ok := s.users[user]; ok {
		return a.permissions[vhost]
	}
	return nil
}

// topicPermission returns what restricts the user's topics in an exchange; nil if nothing does.
func (s *State) topicPermission(user, vhost, exchange string) *topicPermission {
	if a, ok := s.users[user]; ok {
		return a.topics[topicKey{vhost, exchange}]
	}
	return nil
}

// anyTopics reports whether the user's topics are restricted in some exchange of a virtual host.
func (s *State) anyTopics(user, vhost string) bool {
	if a, ok := s.users[user]; ok {
		for key := range a.topics {
			if key.vhost == vhost {
				return true
			}
		}
	}
	return false
}

// byName yields the result of get for each key of m, in order.
func byName[V, T any](m map[string]V, get func(name string) T) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, name := range slices.Sorted(maps.Keys(m)) {
			if !yield(get(name)) {
				return
			}
		}
	}
}
