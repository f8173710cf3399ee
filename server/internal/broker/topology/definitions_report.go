package topology

import (
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// userChanges summarises changes user by user. before is the state that they were applied to.
func userChanges(before *access.State, changes []access.Change) []definitions.UserChange {
	var all []definitions.UserChange
	index := make(map[string]int)
	add := func(user string, details ...string) *definitions.UserChange {
		at, ok := index[user]
		if !ok {
			at, index[user] = len(all), len(all)
			all = append(all, definitions.UserChange{User: user, Action: "changed"})
		}
		for _, detail := range details {
			if !slices.Contains(all[at].Details, detail) {
				all[at].Details = append(all[at].Details, detail)
			}
		}
		return &all[at]
	}
	for _, c := range changes {
		switch c := c.(type) {
		case access.PutUser:
			present, exists := before.User(c.User.Name)
			if !exists {
				add(c.User.Name).Action = "created"
			} else if present.PasswordHash != c.User.PasswordHash {
				add(c.User.Name, "password")
			}
			if !slices.Equal(present.Tags, c.User.Tags) {
				add(c.User.Name, fmt.Sprintf("tags %v", c.User.Tags))
			}
		case access.DeleteUser:
			deleted := add(c.Name)
			deleted.Action, deleted.Details = "deleted", nil
		case access.SetUserLimits:
			add(c.User, "limits")
		case access.SetPermission:
			add(c.Permission.User, "permissions in "+c.Permission.VHost)
		case access.ClearPermission:
			add(c.User, "permissions in "+c.VHost)
		case access.SetTopicPermission:
			add(c.Permission.User, "topic permissions in "+c.Permission.VHost)
		case access.ClearTopicPermission:
			add(c.User, "topic permissions in "+c.VHost)
		}
	}
	return all
}

// reportAccess logs what definitions have changed about users, virtual hosts and global parameters. expected is true if the operator
// has just asked for these changes, and false if they may undo the operator's work.
func (r *Registry) reportAccess(d *definitions.Definitions, before *access.State, changes []access.Change, expected bool) {
	users := userChanges(before, changes)
	for i := range users {
		users[i].Expected = expected
	}
	definitions.LogUserChanges(r.cfg.Logger, users)
	if d.Report != nil {
		d.Report(users)
	}
	for _, c := range changes {
		switch c := c.(type) {
		case access.PutVHost:
			r.cfg.Logger.Info("definitions: virtual host set", "vhost", c.VHost.Name)
		case access.SetVHostLimits:
			r.cfg.Logger.Info("definitions: virtual host limits set", "vhost", c.VHost)
		case access.SetParameter:
			r.cfg.Logger.Info("definitions: global parameter set", "name", c.Parameter.Name)
		case access.ClearParameter:
			r.cfg.Logger.Info("definitions: global parameter deleted", "name", c.Name)
		}
	}
}
