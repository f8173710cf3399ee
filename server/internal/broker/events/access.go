package events

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// ChangedAccess tells of changes of users, virtual hosts and permissions. before is what there was.
func (p *Publisher) ChangedAccess(before *access.State, changes []access.Change, by access.Author) {
	if !p.Heard() {
		return
	}
	for _, c := range changes {
		p.Tell(p.ofAccess(before, c, by)...)
	}
}

func (p *Publisher) ofAccess(before *access.State, change access.Change, by access.Author) []Event {
	one := func(key string, headers amqp.Table) []Event { return []Event{p.event(key, by, headers)} }
	switch c := change.(type) {
	case access.PutVHost:
		if _, known := before.VHost(c.VHost.Name); known {
			return nil
		}
		return one("vhost.created", amqp.Table{
			"name": c.VHost.Name, "description": c.VHost.Description, "tags": access.EncodeTags(c.VHost.Tags), "tracing": c.VHost.Tracing,
			"default_queue_type": cmp.Or(c.VHost.DefaultQueueType, "undefined"), "cluster_state": amqp.Table{p.node: "running"},
			"protected_from_deletion": c.VHost.Protected,
		})
	case access.DeleteVHost:
		return one("vhost.deleted", amqp.Table{"name": c.Name})
	case access.SetVHostLimits:
		return one(limitsKey("vhost", c.Limits), limits(c.Limits, amqp.Table{"vhost": c.VHost}))
	case access.PutUser:
		return p.ofUser(before, &c.User, by)
	case access.DeleteUser:
		return one("user.deleted", amqp.Table{"name": c.Name})
	case access.SetUserLimits:
		return one(limitsKey("user", c.Limits), limits(c.Limits, amqp.Table{"username": c.User}))
	case access.SetPermission:
		return one("permission.created", amqp.Table{
			"user": c.Permission.User, "vhost": c.Permission.VHost,
			"configure": c.Permission.Configure, "write": c.Permission.Write, "read": c.Permission.Read,
		})
	case access.ClearPermission:
		return one("permission.deleted", amqp.Table{"user": c.User, "vhost": c.VHost})
	case access.SetTopicPermission:
		return one("topic.permission.created", amqp.Table{
			"user": c.Permission.User, "vhost": c.Permission.VHost, "exchange": c.Permission.Exchange,
			"write": c.Permission.Write, "read": c.Permission.Read,
		})
	case access.ClearTopicPermission:
		return one("topic.permission.deleted", amqp.Table{"user": c.User, "vhost": c.VHost, "exchange": c.Exchange})
	case access.ClearTopicPermissions:
		return one("topic.permission.deleted", amqp.Table{"user": c.User, "vhost": c.VHost})
	case access.SetParameter:
		if access.IsNote(c.Parameter.Name) {
			return nil
		}
		return one("parameter.set", amqp.Table{"component": "global", "name": c.Parameter.Name, "value": withoutSecrets(c.Parameter.Name, c.Parameter.Value)})
	case access.ClearParameter:
		if access.IsNote(c.Name) {
			return nil
		}
		return one("parameter.cleared", amqp.Table{"component": "global", "name": c.Name})
	case access.SetVHostParameter:
		p := c.Parameter
		return one("parameter.set", amqp.Table{"vhost": p.VHost, "component": p.Component, "name": p.Name, "value": spec.Redact(p.Value)})
	case access.ClearVHostParameter:
		return one("parameter.cleared", amqp.Table{"vhost": c.VHost, "component": c.Component, "name": c.Name})
	}
	return nil
}

// ofUser finds out what is new of a user.
func (p *Publisher) ofUser(before *access.State, u *access.User, by access.Author) (all []Event) {
	tell := func(key string, headers amqp.Table) {
		headers["name"] = u.Name
		all = append(all, p.event(key, by, headers))
	}
	present, known := before.User(u.Name)
	switch {
	case !known:
		tell("user.created", amqp.Table{})
	case u.PasswordHash == "" && present.PasswordHash != "":
		tell("user.password.cleared", amqp.Table{})
	case u.PasswordHash != present.PasswordHash:
		tell("user.password.changed", amqp.Table{})
	}
	if !slices.Equal(u.Tags, present.Tags) {
		tell("user.tags.set", amqp.Table{"tags": access.EncodeTags(u.Tags)})
	}
	return all
}

func limitsKey(whose string, l access.Limits) string {
	if len(l) == 0 {
		return whose + ".limits.cleared"
	}
	return whose + ".limits.set"
}

// limits adds limits to headers, each with its name.
func limits(l access.Limits, headers amqp.Table) amqp.Table {
	headers["name"] = "limits"
	for name, n := range l {
		headers[string(name)] = n
	}
	return headers
}
