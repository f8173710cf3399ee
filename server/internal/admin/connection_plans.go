package admin

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// closeNamed needs only the group that has the connection, so another group's outage does not refuse it.
func closeNamed(r *request, p *plan.Plan) error {
	err := byGroups(described(describeClose, closeConnection))(r, p)
	if f, ok := errors.AsType[*failure](err); ok && f.kind == "no_leader" && len(p.Steps) > 0 {
		r.header.Del(api.MissingHeader)
		return nil
	}
	return err
}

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

func (r *request) addClosings(p *plan.Plan, connections ...monitor.Connection) {
	for _, c := range connections {
		p.Add(api.Step{
			Kind: api.Loses, Subject: fmt.Sprintf("connection %q of user %q", c.Name, c.User), Verb: "closed", VHost: c.VHost, Object: c.Name, ID: fmt.Sprint(c.Since.UnixNano()),
		})
	}
	r.addLossesOfClosing(p, connections)
}

// addLossesOfClosing adds the exclusive and auto-delete queues whose messages would go with some connections. That needs no consent:
// their clients have declared them to end with any disconnect.
func (r *request) addLossesOfClosing(p *plan.Plan, connections []monitor.Connection) {
	type queueName struct{ vhost, name string }
	closed, vhosts := make(map[*broker.Connection]bool), make(map[string]bool)
	cancelled, unacked := make(map[queueName]int), make(map[queueName]int)
	for _, c := range connections {
		closed[c.Connection], vhosts[c.VHost] = true, true
	}
	for _, c := range monitor.Consumers(monitor.Channels(connections)) {
		name := queueName{c.Of.Of.VHost, c.Queue}
		cancelled[name]++
		unacked[name] += c.Unsettled
	}
	for _, q := range r.api.Monitor.Queues(func(vhost string) bool { return vhosts[vhost] }) {
		name, n := queueName{q.VHost, q.Name}, q.Messages()
		owner, owned := q.OwnedBy()
		step := api.Step{
			Kind: api.Loses, Subject: fmt.Sprintf("queue %q", q.Name), Verb: "deleted", Detail: "with its " + units.Count(n, "message"),
			VHost: q.VHost, Object: q.Name, ID: fmt.Sprint(q.ID), Messages: n, Bytes: q.Bytes, SideEffect: true, Harmless: true,
		}
		switch {
		case n == 0:
		case owned && closed[owner.Connection]:
			step.Subject = "exclusive " + step.Subject
			p.Add(step)
			p.LimitUndo(api.NoUndo, "The messages of an exclusive queue cannot be restored.")
		case q.AutoDelete && q.Consumers > 0 && cancelled[name] == q.Consumers:
			step.Subject = "auto-delete " + step.Subject
			p.Add(step)
			p.LimitUndo(api.PartialUndo, "'millrace undo --queue' restores an auto-delete queue, but only while the history has its messages.")
		case unacked[name] > 0 && q.DeliveryLimit >= 0:
			p.Notef("Queue %q gets its unacked messages back, which counts towards its delivery limit of %d.", q.Name, q.DeliveryLimit)
		}
	}
}
