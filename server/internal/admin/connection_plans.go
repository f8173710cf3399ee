package admin

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

func describeClose(r *request, p *plan.Plan) error {
	c, err := r.closableConnection()
	if err == nil {
		p.Title = fmt.Sprintf("Close connection %q", c.Name)
		r.addClosings(p, c)
	}
	return err
}

func describeCloseAll(r *request, p *plan.Plan) error {
	p.Title = fmt.Sprintf("Close the connections of user %q", r.names["user"])
	r.addClosings(p, r.connections()...)
	return nil
}

// addClosings adds connections, and the exclusive and auto-delete queues whose messages would go with them.
func (r *request) addClosings(p *plan.Plan, connections ...monitor.Connection) {
	type queueName struct{ vhost, name string }
	closed, vhosts, cancelled := make(map[*broker.Connection]bool), make(map[string]bool), make(map[queueName]int)
	for _, c := range connections {
		closed[c.Connection], vhosts[c.VHost] = true, true
		p.Add(api.Step{
			Kind: api.Loses, Subject: fmt.Sprintf("connection %q of user %q", c.Name, c.User), Verb: "closed", VHost: c.VHost, Object: c.Name, ID: fmt.Sprint(c.Since.UnixNano()),
		})
	}
	for _, c := range monitor.Consumers(monitor.Channels(connections)) {
		cancelled[queueName{c.Of.Of.VHost, c.Queue}]++
		if c.Unsettled > 0 && p.DryRun {
			p.Notef("Unacked messages would be requeued.")
		}
	}
	for _, q := range r.api.Monitor.Queues(func(vhost string) bool { return vhosts[vhost] }) {
		owner, owned := q.OwnedBy()
		orphaned := q.AutoDelete && q.Consumers > 0 && cancelled[queueName{q.VHost, q.Name}] == q.Consumers
		if n := q.Messages(); n > 0 && (orphaned || owned && closed[owner.Connection]) {
			p.Add(api.Step{
				Kind: api.Loses, Subject: fmt.Sprintf("temporary queue %q", q.Name), Verb: "deleted", Detail: "with its " + units.Count(n, "message"),
				VHost: q.VHost, Object: q.Name, ID: fmt.Sprint(q.ID), Messages: n, Bytes: q.Bytes, SideEffect: true,
			})
			r.undoOfMessages(p, false)
		}
	}
}
