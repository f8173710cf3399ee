package topology

import (
	"cmp"
	"crypto/rand"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// planAccess returns the changes to users, virtual hosts, permissions and limits that d requires, and the state after them. It removes
// what only previous has, except virtual hosts, whose queues would be lost. A broker that would have no virtual host gets the default one
// (CONN-15).
func (r *Registry) planAccess(d, previous *definitions.Definitions, found *findings) ([]access.Change, *access.State, error) {
	a := &accessPlan{state: r.Access(), users: make(map[string]bool)}
	a.hosts(d, r.cfg.FirstStart.VHost, r.groupsFor(d), found)
	if err := a.settings(d); err != nil {
		return nil, nil, err
	}
	if err := a.putUsers(d); err != nil {
		return nil, nil, err
	}
	if err := a.permissions(d, previous, &found.faults); err != nil {
		return nil, nil, err
	}
	if previous != nil {
		a.remove(d, previous)
	}
	next, err := a.state.With(a.changes...)
	return a.changes, next, err
}

// groupsFor returns the number of groups if d asks for one of them.
func (r *Registry) groupsFor(d *definitions.Definitions) int {
	if r.cfg.Groups == nil || !slices.ContainsFunc(d.VHosts, func(v definitions.VHost) bool { return v.Group != nil || v.Shards > 1 }) {
		return 1
	}
	return r.cfg.Groups.Count()
}

type accessPlan struct {
	state   *access.State
	changes []access.Change
	users   map[string]bool // of the file
}

func (a *accessPlan) add(c access.Change) { a.changes = append(a.changes, c) }

func (a *accessPlan) hosts(d *definitions.Definitions, first access.VHost, groups int, found *findings) {
	// A new host that does not fit is refused, because it would stay where it is put. With one group there is no placement to get wrong, so
	// a single node takes the export of any cluster. A new cluster also has one group until all its nodes have joined.
	skipped, unfit, outcome := &found.skipped, &found.faults, "is not possible"
	if groups == 1 {
		unfit, outcome = skipped, "is ignored"
	}
	if len(d.VHosts) == 0 && len(slices.Collect(a.state.VHosts())) == 0 {
		a.add(access.PutVHost{VHost: first})
	}
	for i := range d.VHosts {
		v := &d.VHosts[i]
		if d.Applied(v.Print) {
			continue
		}
		present, ok := a.state.VHost(v.Name)
		fits := true
		if !ok {
			present.Group = access.AnyGroup
		}
		switch {
		case v.Group == nil || *v.Group == present.Group:
		case ok:
			skipped.Add(v.Where, "group %d is ignored, because the virtual host is already in group %d", *v.Group, present.Group)
		case *v.Group >= groups:
			unfit.Add(v.Where, "group %d %s, because the highest is %d; remove the field or raise --cluster-groups", *v.Group, outcome, groups-1)
			fits = groups == 1
		default:
			present.Group = *v.Group
		}
		switch {
		case v.Shards == 0 || v.Shards == len(present.Groups()):
		case ok:
			skipped.Add(v.Where, "shards is ignored, because the virtual host exists with %d", len(present.Groups()))
		case v.Shards >= groups:
			unfit.Add(v.Where, "shards %s, because %d shards need a cluster with --cluster-groups %d", outcome, v.Shards, v.Shards+1)
			fits = groups == 1
		default:
			present.Shards = make([]int, v.Shards)
		}
		if fits && (!ok || v.Changes(present)) {
			a.add(access.PutVHost{VHost: v.ApplyTo(present)})
		}
	}
}

// settings plans the global parameters and the limits of virtual hosts.
func (a *accessPlan) settings(d *definitions.Definitions) error {
	next, err := a.state.With(a.changes...)
	if err != nil {
		return err
	}
	for _, p := range d.Parameters {
		if present, ok := a.state.Parameter(p.Name); (!ok || present != p.Parameter) && !d.Applied(p.Print) {
			a.add(access.SetParameter{Parameter: p.Parameter})
		}
	}
	for _, l := range d.VHostLimits {
		if _, ok := next.VHost(l.VHost); ok && !d.Applied(l.Print) && !maps.Equal(l.Limits, a.state.VHostLimits(l.VHost)) {
			a.add(access.SetVHostLimits{VHost: l.VHost, Limits: l.Limits})
		}
	}
	return nil
}

func (a *accessPlan) putUsers(d *definitions.Definitions) error {
	for i := range d.Users {
		u := &d.Users[i]
		a.users[u.Name] = true
		present, ok := a.state.User(u.Name)
		oldLogin := d.Applied(u.LoginPrint)
		if !ok && oldLogin { // the user was deleted
			continue
		}
		next := present
		if !ok || !oldLogin && !u.SamePassword(present) {
			var err error
			if next, err = userOf(u); err != nil {
				return err
			}
		}
		if next.Tags = u.Tags; ok && d.Applied(u.TagsPrint) {
			next.Tags = present.Tags
		}
		if !ok || next.PasswordHash != present.PasswordHash || next.Hashing != present.Hashing || !slices.Equal(next.Tags, present.Tags) {
			a.add(access.PutUser{User: next})
		}
		if u.Limits != nil && !(ok && d.Applied(u.LimitsPrint)) && !maps.Equal(u.Limits, a.state.UserLimits(u.Name)) {
			a.add(access.SetUserLimits{User: u.Name, Limits: u.Limits})
		}
	}
	return nil
}

// userOf converts a defined user. It hashes a plain-text password.
func userOf(u *definitions.User) (access.User, error) {
	next := u.User
	next.Hashing = cmp.Or(next.Hashing, access.SHA256)
	if u.Password == "" {
		return next, nil
	}
	next.Hashing = access.SHA256
	var err error
	next.PasswordHash, err = access.HashPassword(rand.Reader, next.Hashing, u.Password)
	return next, err
}

func (a *accessPlan) permissions(d, previous *definitions.Definitions, faults *definitions.Faults) error {
	next, err := a.state.With(a.changes...) // what will exist, but for the users that the file does not have any more
	if err != nil {
		return err
	}
	leaves := make(map[string]bool)
	if previous != nil {
		for _, u := range previous.Users {
			leaves[u.Name] = !a.users[u.Name]
		}
	}
	applies := func(where definitions.Where, applied bool, user, vhost string) bool {
		_, hadUser := a.state.User(user)
		_, hadHost := a.state.VHost(vhost)
		_, hasUser := next.User(user)
		_, hasHost := next.VHost(vhost)
		switch {
		case applied && !(hasUser && hasHost), !hasUser && a.users[user]: // one of them was deleted
		case !hasUser || leaves[user]:
			faults.Add(where, `user %q not found; add it to "users"`, user)
		case !hasHost:
			faults.Add(where, `virtual host %q not found; add it to "vhosts"`, vhost)
		default:
			return !applied || !hadUser || !hadHost
		}
		return false
	}
	for _, p := range d.Permissions {
		if present, ok := a.state.Permission(p.User, p.VHost); applies(p.Where, d.Applied(p.Print), p.User, p.VHost) && (!ok || present != p.Permission) {
			a.add(access.SetPermission{Permission: p.Permission})
		}
	}
	for _, p := range d.TopicPermissions {
		if present, _ := a.state.TopicPermission(p.User, p.VHost, p.Exchange); applies(p.Where, d.Applied(p.Print), p.User, p.VHost) && present != p.TopicPermission {
			a.add(access.SetTopicPermission{Permission: p.TopicPermission})
		}
	}
	return nil
}

// topic names a topic permission.
type topic struct{ user, vhost, exchange string }

func topicOf(p access.TopicPermission) topic { return topic{p.User, p.VHost, p.Exchange} }

// remove removes what the file no longer defines, if it still exists.
func (a *accessPlan) remove(d, previous *definitions.Definitions) {
	for _, l := range previous.VHostLimits {
		gone := !slices.ContainsFunc(d.VHostLimits, func(now definitions.VHostLimits) bool { return now.VHost == l.VHost })
		if gone && len(a.state.VHostLimits(l.VHost)) > 0 {
			a.add(access.SetVHostLimits{VHost: l.VHost})
		}
	}
	permitted := make(map[[2]string]bool)
	for _, p := range d.Permissions {
		permitted[[2]string{p.User, p.VHost}] = true
	}
	for _, p := range previous.Permissions {
		if a.state.MayEnter(p.User, p.VHost) && !permitted[[2]string{p.User, p.VHost}] {
			a.add(access.ClearPermission{User: p.User, VHost: p.VHost})
		}
	}
	restricted := make(map[topic]bool)
	for _, p := range d.TopicPermissions {
		restricted[topicOf(p.TopicPermission)] = true
	}
	for _, p := range previous.TopicPermissions {
		if _, ok := a.state.TopicPermission(p.User, p.VHost, p.Exchange); ok && !restricted[topicOf(p.TopicPermission)] {
			a.add(access.ClearTopicPermission{User: p.User, VHost: p.VHost, Exchange: p.Exchange})
		}
	}
	for _, p := range previous.Parameters {
		gone := !slices.ContainsFunc(d.Parameters, func(now definitions.Parameter) bool { return now.Name == p.Name })
		if _, ok := a.state.Parameter(p.Name); ok && gone {
			a.add(access.ClearParameter{Name: p.Name})
		}
	}
	a.removeUsers(d, previous)
}

// removeUsers comes last, because changes to a deleted user's permissions would be invalid.
func (a *accessPlan) removeUsers(d, previous *definitions.Definitions) {
	limited := make(map[string]bool)
	for _, u := range d.Users {
		limited[u.Name] = u.Limits != nil
	}
	for _, u := range previous.Users {
		_, exists := a.state.User(u.Name)
		switch {
		case exists && !a.users[u.Name]:
			a.add(access.DeleteUser{Name: u.Name})
		case exists && u.Limits != nil && !limited[u.Name] && len(a.state.UserLimits(u.Name)) > 0:
			a.add(access.SetUserLimits{User: u.Name})
		}
	}
}
