package modeltest

import (
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// There are few names of each kind, so that a deleted one is soon used again.
var (
	hostNames = []string{"/", "shop", "plant"}
	userNames = []string{"ann", "bob"}
	passwords = []string{"first", "second"}
)

func putHost(r *run) {
	r.putHost(pick(r, hostNames...), pick(r, model.Classic, model.Classic, model.Quorum))
}

func (r *run) putHost(name string, defaultType model.Type) {
	isNew, settings := r.m.Hosts[name] == nil, object{"default_queue_type": defaultType}
	r.m.PutHost(name, defaultType)
	if isNew && r.groups != nil {
		r.place(r.m.Hosts[name], settings)
	}
	r.sendHost(r.m.Hosts[name], settings, isNew)
}

func (r *run) sendHost(h *model.Host, settings object, isNew bool) {
	r.plan("put vhost %s of group %d with %v", h.Name, h.Group, settings)
	r.call("PUT", path("vhosts", h.Name), settings, nil)
	if isNew {
		r.putPermission(h.Name, model.Admin, h.Permissions[model.Admin])
	}
}

func deleteHost(r *run) { r.deleteHost(pick(r, keys(r.m.Hosts)...)) }

func (r *run) deleteHost(name string) {
	r.m.DeleteHost(name)
	r.plan("delete vhost %s", name)
	r.call("DELETE", path("vhosts", name), nil, nil)
}

func deleteHostAndUndo(r *run) {
	h := pickIf(r, model.Sorted(r.m.Hosts), func(h *model.Host) bool { return len(h.Queues) > 0 && len(h.Sessions)+len(h.Branches) == 0 })
	want := h.DeleteAndUndo()
	r.plan("delete vhost %s and undo that", h.Name)
	r.call("DELETE", path("vhosts", h.Name), nil, nil)
	r.m.DeleteHost(h.Name)
	r.dropObsoleteClients()
	r.m.Hosts[h.Name] = h
	var reply struct {
		Messages int
		Missing  int `json:"messages_missing"`
	}
	r.call("POST", path("vhosts", h.Name, "undo"), object{}, &reply)
	r.expect("messages of the undo", reply.Messages, want)
	r.expect("missing messages", reply.Missing, 0)
}

func putUser(r *run) {
	name, u := pick(r, userNames...), model.User{Password: pick(r, passwords...), Tag: pick(r, "management", "administrator")}
	r.m.Users[name] = u
	r.plan("put user %s %v", name, u)
	r.call("PUT", path("users", name), object{"password": u.Password, "tags": u.Tag}, nil)
}

func (r *run) user() string {
	return pickIf(r, keys(r.m.Users), func(name string) bool { return name != model.Admin })
}

func deleteUser(r *run) {
	name := r.user()
	r.m.DeleteUser(name)
	r.plan("delete user %s", name)
	r.call("DELETE", path("users", name), nil, nil)
}

func setPermission(r *run) {
	h, user := r.host(), r.user()
	if _, has := h.Permissions[user]; has && r.oneIn(3) {
		delete(h.Permissions, user)
		r.plan("%s: clear the permission of %s", h.Name, user)
		r.call("DELETE", path("permissions", h.Name, user), nil, nil)
		return
	}
	p := model.Permission{Configure: pick(r, "", ".*"), Write: pick(r, "", ".*", "^amq"), Read: pick(r, "", ".*", "^q[01]")}
	h.Permissions[user] = p
	r.plan("%s: permit %s %q", h.Name, user, p)
	r.putPermission(h.Name, user, p)
}

func (r *run) putPermission(host, user string, p model.Permission) {
	r.call("PUT", path("permissions", host, user), object{"configure": p.Configure, "write": p.Write, "read": p.Read}, nil)
}

// actAsUser logs in as another user, and publishes or gets a message. It tries no wrong password, because that takes a second.
func actAsUser(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return readable(q) && !q.Exclusive })
	user := r.user()
	p, mayEnter := h.Permissions[user]
	var act func(*connection)
	switch m := r.message(h); {
	case !mayEnter:
		r.plan("%s: %s may not connect", h.Name, user)
	case r.oneIn(2):
		act = r.planPublishAs(h, user, m, model.Permits(p.Write, m.Exchange))
	default:
		act = r.planTakeAs(h, user, q, model.Permits(p.Read, q.Name))
	}
	c, err := r.dial(h.Name, user, r.m.Users[user].Password)
	r.expectAccepted(r.refusal(err, amqp.NotAllowed), mayEnter)
	if mayEnter {
		act(c)
		r.must(c.Close())
	}
}

func (r *run) planPublishAs(h *model.Host, user string, m model.Message, permitted bool) func(*connection) {
	if permitted {
		want := h.Publish(m)
		r.plan("%s: %s publishes %s", h.Name, user, describeNew(&m))
		return func(c *connection) { r.publishConfirmed(c, &m, want) }
	}
	r.plan("%s: %s may not publish %s", h.Name, user, describeNew(&m))
	return func(c *connection) {
		ch := r.newChannel(c)
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		r.must(ch.Publish(m.Exchange, m.Key, false, false, publishing(&m)))
		r.expect("reply code", await(r, "a refusal", closed).Code, amqp.AccessRefused)
	}
}

func (r *run) planTakeAs(h *model.Host, user string, q *model.Queue, permitted bool) func(*connection) {
	if permitted {
		want, found := q.Take()
		r.plan("%s: %s gets from %s without an ack", h.Name, user, q.Name)
		return func(c *connection) { r.getOne(r.newChannel(c), q.Name, true, want, found) }
	}
	r.plan("%s: %s may not get from %s", h.Name, user, q.Name)
	return func(c *connection) {
		_, _, err := r.newChannel(c).Get(q.Name, true)
		r.expectAccepted(r.refusal(err, amqp.AccessRefused), false)
	}
}
