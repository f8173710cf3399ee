package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// describeAccess describes the changes of users, permissions, limits, virtual hosts and parameters.
func (r *request) describeAccess(p *plan.Plan, c *proposal) {
	for _, change := range c.Access {
		switch change := change.(type) {
		case access.PutUser:
			c.describeUser(p, change.User.Name)
		case access.DeleteUser:
			c.describeUser(p, change.Name)
			for v := range c.before.VHosts() {
				c.describePermission(p, change.Name, v.Name)
			}
		case access.SetPermission:
			c.describePermission(p, change.Permission.User, change.Permission.VHost)
		case access.ClearPermission:
			c.describePermission(p, change.User, change.VHost)
		case access.SetTopicPermission:
			c.describeTopicPermission(p, change.Permission)
		case access.ClearTopicPermission:
			c.describeTopicPermission(p, access.TopicPermission{User: change.User, VHost: change.VHost, Exchange: change.Exchange})
		case access.ClearTopicPermissions:
			for t := range c.before.TopicPermissions() {
				if t.User == change.User && t.VHost == change.VHost {
					c.describeTopicPermission(p, t)
				}
			}
		case access.SetUserLimits:
			s := setting{subject: fmt.Sprintf("the limits of user %q", change.User), name: change.User}
			c.compare(p, s, func(s *access.State) values { return valuesOf(s.UserLimits(change.User)) })
		case access.SetVHostLimits:
			s := setting{subject: fmt.Sprintf("the limits of virtual host %q", change.VHost), vhost: change.VHost, name: change.VHost}
			c.compare(p, s, func(s *access.State) values { return valuesOf(s.VHostLimits(change.VHost)) })
		case access.PutVHost:
			c.describeHost(p, change.VHost.Name)
		case access.SetParameter:
			c.describeGlobal(p, change.Parameter.Name)
		case access.ClearParameter:
			c.describeGlobal(p, change.Name)
		case access.SetVHostParameter:
			r.describeBridge(p, c, change.Parameter.VHost, change.Parameter.Component, change.Parameter.Name)
		case access.ClearVHostParameter:
			r.describeBridge(p, c, change.VHost, change.Component, change.Name)
		}
	}
	if users := c.changedUsers(); len(users) > 0 {
		c.describeLastAdministrator(p)
		c.noteStoppedBridges(p, users)
	}
}

func (c *proposal) compare(p *plan.Plan, s setting, in func(*access.State) values) {
	s.describe(p, in(c.before), in(c.after))
}

// changedUsers returns the existing users whose accounts a proposal changes.
func (c *proposal) changedUsers() map[string]bool {
	users := make(map[string]bool)
	if len(c.Access) > 0 {
		for u := range c.before.Users() {
			if !c.after.SameAccount(c.before, u.Name) {
				users[u.Name] = true
			}
		}
	}
	return users
}

func (c *proposal) describeUser(p *plan.Plan, name string) {
	present, _ := c.before.User(name)
	c.compare(p, setting{subject: fmt.Sprintf("user %q", name), name: name, id: present.ID}, func(s *access.State) values {
		u, ok := s.User(name)
		if !ok {
			return nil
		}
		all := values{}
		for _, tag := range u.Tags {
			all["tag "+tag] = ""
		}
		if u.PasswordHash != "" {
			all["password"] = secret + u.PasswordHash
		}
		return all
	})
}

func (c *proposal) describePermission(p *plan.Plan, user, vhost string) {
	c.compare(p, setting{subject: fmt.Sprintf("the permissions of user %q", user), vhost: vhost, name: user}, func(s *access.State) values {
		if one, ok := s.Permission(user, vhost); ok {
			return valuesOf(object{"configure": one.Configure, "write": one.Write, "read": one.Read})
		}
		return nil
	})
}

func (c *proposal) describeTopicPermission(p *plan.Plan, of access.TopicPermission) {
	subject := fmt.Sprintf("the topic permissions of user %q for exchange %q", of.User, of.Exchange)
	c.compare(p, setting{subject: subject, vhost: of.VHost, name: of.User}, func(s *access.State) values {
		if one, ok := s.TopicPermission(of.User, of.VHost, of.Exchange); ok {
			return valuesOf(object{"write": one.Write, "read": one.Read})
		}
		return nil
	})
}

func (c *proposal) describeHost(p *plan.Plan, name string) {
	present, _ := c.before.VHost(name)
	c.compare(p, setting{fmt.Sprintf("virtual host %q", name), name, name, uint64(present.ID)}, func(s *access.State) values {
		if v, ok := s.VHost(name); ok {
			return hostValues(v)
		}
		return nil
	})
}

// hostValues leaves out the settings that are not set.
func hostValues(v access.VHost) values {
	all := valuesOf(object{"description": v.Description, "default_queue_type": v.DefaultQueueType})
	maps.DeleteFunc(all, func(_, value string) bool { return value == valueText("") })
	for _, tag := range v.Tags {
		all["tag "+tag] = ""
	}
	for name, on := range map[string]bool{"tracing": v.Tracing, "deletion protection": v.Protected} {
		if on {
			all[name] = ""
		}
	}
	for name, use := range map[string]access.HeaderUse{"ignore_transaction_id": v.Headers.TransactionID, "ignore_sequence": v.Headers.Sequence} {
		if use != access.HeaderUnset {
			all[name] = valueText(use == access.HeaderOff)
		}
	}
	return all
}

func (c *proposal) describeGlobal(p *plan.Plan, name string) {
	c.compare(p, setting{subject: fmt.Sprintf("global parameter %q", name), name: name}, func(s *access.State) values {
		if one, ok := s.Parameter(name); ok {
			return valuesOf(object{"value": json.RawMessage(one.Value)})
		}
		return nil
	})
}

func (c *proposal) describeLastAdministrator(p *plan.Plan) {
	hasOne := func(s *access.State) bool {
		return slices.ContainsFunc(slices.Collect(s.Users()), access.User.MayAdminister)
	}
	if hasOne(c.before) && !hasOne(c.after) {
		p.Add(api.Step{Kind: api.Loses, Subject: "the last administrator", Verb: "removed", ID: "administrator", SideEffect: true})
		p.Notef("Without an administrator, only a login service or 'millrace user' on the broker's machine can give that right again.")
	}
}

// noteStoppedBridges names the bridges whose owners could no longer run them.
func (c *proposal) noteStoppedBridges(p *plan.Plan, users map[string]bool) {
	var names []string
	for b := range c.after.VHostParameters() {
		runsIn := func(s *access.State) bool {
			u, _ := s.User(b.Owner.Name)
			return u.MaySetPolicies() && s.MayEnter(u.Name, b.VHost)
		}
		if _, own := c.before.UserOf(b.Owner.Identity); own && users[b.Owner.Name] && runsIn(c.before) && !runsIn(c.after) {
			names = append(names, fmt.Sprintf("%s %q in vhost %q", componentNoun(b.Component), b.Name, b.VHost))
		}
	}
	const most = 10
	if len(names) > most {
		names = append(names[:most], fmt.Sprintf("and %d more", len(names)-most))
	}
	if names != nil {
		p.Notef("A bridge acts as the user who set it, so these stop until another user sets them again: %s.", strings.Join(names, ", "))
	}
}

// describeClients describes the connections, consumers and bindings of this group that end with their users' rights.
// They are how a right is used, and so no side effect: a revocation must not wait for consent, unless messages go with a connection.
func (r *request) describeClients(p *plan.Plan, c *proposal) {
	users := c.changedUsers()
	if len(users) == 0 {
		return
	}
	type ending struct{ user, vhost, noun, verb string }
	counts, closed := make(map[ending]int), make(map[*broker.Connection]bool)
	for _, conn := range r.api.Broker.Connections() {
		u, own := c.before.UserOf(conn.User().Identity())
		if !own || !users[u.Name] {
			continue
		}
		who := access.Subject{User: u.Name, VHost: conn.VHost().Name}
		if _, stays := c.after.User(u.Name); !stays {
			counts[ending{u.Name, who.VHost, "connection", "closed"}]++
			closed[conn] = true
			continue
		}
		for _, session := range conn.Sessions() {
			for _, consumer := range session.Consumers {
				if q := access.Queue(consumer.Queue); c.before.Check(who, access.Read, q) == nil && c.after.Check(who, access.Read, q) != nil {
					counts[ending{u.Name, who.VHost, "consumer", "cancelled"}]++
				}
			}
		}
	}
	for _, e := range slices.SortedFunc(maps.Keys(counts), func(a, b ending) int { return cmp.Or(cmp.Compare(a.user, b.user), cmp.Compare(a.vhost, b.vhost)) }) {
		p.Add(api.Step{Kind: api.Loses, Subject: fmt.Sprintf("%s of user %q", units.Count(counts[e], e.noun), e.user), Verb: e.verb, VHost: e.vhost, Object: e.user})
	}
	if len(closed) > 0 {
		r.addLossesOfClosing(p, slices.DeleteFunc(r.api.Monitor.Connections(), func(conn monitor.Connection) bool { return !closed[conn.Connection] }))
	}
	for _, h := range r.api.Broker.Hosts() {
		host := r.api.Broker.In(h)
		for _, b := range host.PredictSuspensions(c.before, c.after) {
			subject := fmt.Sprintf("the binding from exchange %q to %s %q with key %q", b.Source, b.DestinationKind, b.Destination, b.Key)
			verb, detail := "suspended", ", until its user may read those messages again"
			if host.MustDelete(&b) {
				verb, detail = "deleted", ", because not all nodes can suspend it yet"
			}
			p.Add(api.Step{Kind: api.Loses, Subject: subject, Verb: verb, Detail: detail, VHost: h.Name, Object: b.Destination, ID: subject})
		}
	}
}

// describeMemberRemoval refuses only in a dry run, because the cluster knows better when it acts.
func describeMemberRemoval(r *request, p *plan.Plan) error {
	if r.api.Cluster == nil {
		return errSingleNode
	}
	name, status := strings.TrimPrefix(r.names["node"], monitor.NodePrefix), r.cluster()
	p.Title = fmt.Sprintf("Remove node %q from the cluster", name)
	var id, why string
	if at := slices.IndexFunc(status.Members, func(m api.MemberStatus) bool { return m.Name == name }); at >= 0 {
		id = status.Members[at].ID
	} else {
		why = name + " is not a member of the cluster"
	}
	voters, up := 0, 0
	for _, m := range r.replicas().Members {
		if m.Votes() && m.Name != name {
			if voters++; m.Up {
				up++
			}
		}
	}
	if name == status.Node {
		why = name + " is the leader; hand over first, with 'millrace cluster transfer'"
	} else if why == "" && 2*up <= voters {
		why = fmt.Sprintf("without %s, the nodes that are up would be no majority", name)
	}
	if why != "" && p.DryRun {
		return &failure{http.StatusConflict, "refused", why}
	}
	p.Add(api.Step{Kind: api.Loses, Subject: fmt.Sprintf("node %q", name), Verb: "removed", Detail: "from the cluster, with its replicas and its clients' connections", Object: name, ID: id})
	if spare := up - voters/2 - 1; !r.api.hasGroups() && spare == 0 {
		p.Notef("Without this node, the cluster stops if one more fails.")
	}
	p.LimitUndo(api.NoUndo, "The node can rejoin only with an empty data folder.")
	return nil
}
