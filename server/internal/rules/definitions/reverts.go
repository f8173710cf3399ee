package definitions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// accessIndex finds a file's users and permissions by name.
type accessIndex struct {
	users       map[string]*User
	permissions map[[2]string]access.Permission        // by user and virtual host
	topics      map[[2]string][]access.TopicPermission // likewise
}

func (d *Definitions) indexAccess() *accessIndex {
	x := &accessIndex{make(map[string]*User), make(map[[2]string]access.Permission), make(map[[2]string][]access.TopicPermission)}
	for i := range d.Users {
		x.users[d.Users[i].Name] = &d.Users[i]
	}
	for _, p := range d.Permissions {
		x.permissions[[2]string{p.User, p.VHost}] = p.Permission
	}
	for _, p := range d.TopicPermissions {
		key := [2]string{p.User, p.VHost}
		x.topics[key] = append(x.topics[key], p.TopicPermission)
	}
	return x
}

// Reverts describes how applying the definitions again would undo changes, such as `recreate user "ann"`. s is the state after the
// changes. Only the names in a change matter.
func (d *Definitions) Reverts(s *access.State, changes ...access.Change) (effects []string) {
	x := d.indexAccess()
	for _, c := range changes {
		if effect := d.reverts(x, s, c); effect != "" {
			effects = append(effects, effect)
		}
	}
	return effects
}

func (d *Definitions) reverts(x *accessIndex, s *access.State, c access.Change) string {
	switch c := c.(type) {
	case access.PutUser:
		return x.revertsUser(s, c.User.Name)
	case access.DeleteUser:
		return x.revertsUser(s, c.Name)
	case access.SetUserLimits:
		if u := x.users[c.User]; u != nil && u.Limits != nil && !maps.Equal(u.Limits, s.UserLimits(c.User)) {
			return fmt.Sprintf("reset the limits of user %.255q", c.User)
		}
	case access.SetPermission:
		return x.revertsPermission(s, c.Permission.User, c.Permission.VHost)
	case access.ClearPermission:
		return x.revertsPermission(s, c.User, c.VHost)
	case access.SetTopicPermission:
		return x.revertsTopics(s, c.Permission.User, c.Permission.VHost)
	case access.ClearTopicPermission:
		return x.revertsTopics(s, c.User, c.VHost)
	case access.ClearTopicPermissions:
		return x.revertsTopics(s, c.User, c.VHost)
	case access.PutVHost:
		return d.revertsVHost(s, c.VHost.Name)
	case access.DeleteVHost:
		return d.revertsVHost(s, c.Name)
	case access.SetVHostLimits:
		if slices.ContainsFunc(d.VHostLimits, func(l VHostLimits) bool { return l.VHost == c.VHost && !maps.Equal(l.Limits, s.VHostLimits(c.VHost)) }) {
			return fmt.Sprintf("reset the limits of virtual host %q", c.VHost)
		}
	case access.SetParameter:
		return d.revertsParameter(s, c.Parameter.Name)
	case access.ClearParameter:
		return d.revertsParameter(s, c.Name)
	case access.SetVHostParameter:
		return d.revertsBridge(s, c.Parameter.VHost, c.Parameter.Component, c.Parameter.Name)
	case access.ClearVHostParameter:
		return d.revertsBridge(s, c.VHost, c.Component, c.Name)
	}
	return ""
}

func (x *accessIndex) revertsUser(s *access.State, name string) string {
	u := x.users[name]
	if u == nil {
		return ""
	}
	present, exists := s.User(name)
	switch password, tags := !u.SamePassword(present), !slices.Equal(u.Tags, present.Tags); {
	case !exists:
		return fmt.Sprintf("recreate user %.255q", name)
	case password && tags:
		return fmt.Sprintf("reset the password and tags of user %.255q", name)
	case password:
		return fmt.Sprintf("reset the password of user %.255q", name)
	case tags:
		return fmt.Sprintf("reset the tags of user %.255q", name)
	}
	return ""
}

func (x *accessIndex) revertsPermission(s *access.State, user, vhost string) string {
	defined, ok := x.permissions[[2]string{user, vhost}]
	if present, _ := s.Permission(user, vhost); !ok || present == defined {
		return ""
	}
	return fmt.Sprintf("reset the permissions of user %.255q in virtual host %q", user, vhost)
}

func (x *accessIndex) revertsTopics(s *access.State, user, vhost string) string {
	for _, defined := range x.topics[[2]string{user, vhost}] {
		if present, _ := s.TopicPermission(user, vhost, defined.Exchange); present != defined {
			return fmt.Sprintf("reset the topic permissions of user %.255q in virtual host %q", user, vhost)
		}
	}
	return ""
}

func (d *Definitions) revertsVHost(s *access.State, name string) string {
	at := slices.IndexFunc(d.VHosts, func(v VHost) bool { return v.Name == name })
	switch present, exists := s.VHost(name); {
	case at < 0:
	case !exists:
		return fmt.Sprintf("recreate virtual host %q", name)
	case d.VHosts[at].Changes(present):
		return fmt.Sprintf("reset the settings of virtual host %q", name)
	}
	return ""
}

func (d *Definitions) revertsParameter(s *access.State, name string) string {
	present, _ := s.Parameter(name)
	if slices.ContainsFunc(d.Parameters, func(p Parameter) bool { return p.Name == name && p.Parameter != present }) {
		return fmt.Sprintf("reset global parameter %q", name)
	}
	return ""
}
