package admin

import (
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// addExchangeLosses adds the steps that delete exchanges. Those other than the named one are auto-deleted, which is what their owners
// have asked for, so only their delayed messages make them a side effect.
func (r *request) addExchangeLosses(p *plan.Plan, vhost string, losses []topology.ExchangeLoss, named string) {
	for _, l := range losses {
		s := exchangeStep(vhost, &l)
		if l.Name != named {
			s.Subject, s.SideEffect = "auto-delete "+s.Subject, l.Delayed > 0
		}
		p.Add(s)
		r.undoOfMessages(p, true)
		if l.Delayed > 0 {
			p.Notef("After an undo, a rescue brings back the delayed messages.")
		}
	}
}

// exchangeID begins the id of an exchange's step. The rest is its declaration, because an exchange has no id of its own.
const exchangeID = "exchange "

func exchangeStep(vhost string, l *topology.ExchangeLoss) api.Step {
	s := api.Step{
		Kind: api.Loses, Subject: fmt.Sprintf("exchange %q", l.Name), Verb: "deleted",
		VHost: vhost, Object: l.Name, ID: fmt.Sprint(exchangeID, l.Type, l.Durable, l.Arguments), Messages: l.Delayed,
	}
	if l.Delayed > 0 {
		s.Detail = "with its " + units.Count(l.Delayed, "message") + " waiting"
	}
	return s
}

func bindingStep(vhost string, b *router.Binding) api.Step {
	return api.Step{
		Kind: api.Loses, Subject: fmt.Sprintf("the binding from %q to %s %q with key %q", b.Source, b.DestinationKind, b.Destination, b.Key), Verb: "deleted",
		VHost: vhost, Object: b.Source, ID: fmt.Sprintf("%s %q %s", b.DestinationKind, b.Destination, propertiesKey(b)),
	}
}

func describeExchangeDeletion(r *request, p *plan.Plan) error {
	_, x, err := r.exchange()
	if err != nil {
		return err
	}
	c, err := r.caller()
	if err != nil {
		return err
	}
	if err := c.MayDeleteExchange(x.Name); err != nil {
		return err
	}
	bindings := r.bindings(func(b *router.Binding) bool {
		return b.Source == x.Name || b.DestinationKind == router.ToExchange && b.Destination == x.Name
	}).all
	if isTrue(r.URL.Query(), "if-unused") && slices.ContainsFunc(bindings, func(b binding) bool { return b.Source == x.Name }) {
		return c.Host.ExchangeInUse(x.Name)
	}
	p.Title = fmt.Sprintf("Delete exchange %q", x.Name)
	r.addExchangeLosses(p, c.Host.Name, c.Host.PredictExchangeLosses(&state.Change{Op: schema.DeleteExchange, Exchange: x}), x.Name)
	for i := range bindings {
		p.Add(bindingStep(c.Host.Name, &bindings[i].Binding))
	}
	return nil
}

func describeUnbind(r *request, p *plan.Plan) error {
	b, err := r.binding()
	if err != nil {
		return err
	}
	c, err := r.caller()
	if err != nil {
		return err
	}
	if err := c.MayUnbind(&b.Binding); err != nil {
		return err
	}
	p.Title = fmt.Sprintf("Unbind %s %q from %q", b.DestinationKind, b.Destination, b.Source)
	p.Add(bindingStep(c.Host.Name, &b.Binding))
	r.undoOfMessages(p, true)
	r.addExchangeLosses(p, c.Host.Name, c.Host.PredictExchangeLosses(&state.Change{Op: schema.Unbind, Binding: b.Binding}), "")
	return nil
}

func describeSuperStream(r *request, p *plan.Plan) error {
	p.Title = fmt.Sprintf("Delete super stream %q", r.names["exchange"])
	c, err := r.caller()
	if err == nil {
		_, err = c.PartitionsToDelete(r.names["exchange"])
	}
	p.Add(api.Step{Kind: api.Loses, Subject: fmt.Sprintf("super stream %q", r.names["exchange"]), Verb: "deleted", VHost: r.names["vhost"], Object: r.names["exchange"]})
	return err
}

// describePartitions adds those of this group.
func describePartitions(r *request, p *plan.Plan) error {
	c, err := r.caller()
	if err != nil {
		return err
	}
	partitions, err := c.PartitionsToDelete(r.names["exchange"])
	seen := make(map[string]bool) // a stream may be bound with several keys
	for _, partition := range partitions {
		if q := c.Host.QueueNamed(partition.Stream); q != nil && q.Stream && !seen[q.Name] {
			seen[q.Name] = true
			r.addQueueLoss(p, c.Host.Name, new(c.Host.LossOf(q)))
		}
	}
	return err
}

// describeHostAccess adds a virtual host with the permissions and the parameters that go with it.
func describeHostAccess(r *request, p *plan.Plan) error {
	v, err := r.deletableHost()
	if err != nil {
		return err
	}
	p.Title = fmt.Sprintf("Delete virtual host %q", v.Name)
	lose := func(subject, object, id string) {
		p.Add(api.Step{Kind: api.Loses, Subject: subject, Verb: "deleted", VHost: v.Name, Object: object, ID: id})
	}
	lose(fmt.Sprintf("virtual host %q", v.Name), v.Name, fmt.Sprint(v.ID))
	directory := r.api.Broker.Access()
	for u := range directory.Users() {
		if _, ok := directory.Permission(u.Name, v.Name); ok {
			lose(fmt.Sprintf("the permissions of user %q", u.Name), u.Name, fmt.Sprint("user ", u.ID))
		}
	}
	for parameter := range directory.SortedParameters(v.Name) {
		lose(fmt.Sprintf("%s %q", parameter.Component, parameter.Name), parameter.Name, parameter.Component)
	}
	r.undoOfMessages(p, true)
	return nil
}

// describeHostContents adds what this group has of a virtual host.
func describeHostContents(r *request, p *plan.Plan) error {
	name := r.names["name"]
	host := r.api.Monitor.Host(name)
	if host == nil {
		return nil
	}
	h := r.api.Broker.In(host)
	loss := h.PredictDeletion()
	for i := range loss.Queues {
		r.addQueueLoss(p, name, &loss.Queues[i])
	}
	if loss.Retained > 0 {
		p.Add(api.Step{Kind: api.Loses, Subject: units.Count(loss.Retained, "retained message"), Verb: "deleted", VHost: name, ID: "retained", Messages: loss.Retained})
	}
	open := r.api.Monitor.Transactions(monitor.TransactionQuery{
		Sets: allBranches &^ broker.DecidedMessages, VHost: func(other string) bool { return other == name }, Match: func(monitor.Transaction) bool { return true }, Count: 1,
	}).Total
	if open > 0 {
		p.Add(api.Step{Kind: api.Loses, Subject: units.Count(open, "prepared transaction"), Verb: "deleted", VHost: name, ID: "transactions", Messages: open})
		p.LimitUndo(api.PartialUndo, "An undo does not bring back prepared transactions.")
	}
	if v, _ := r.api.Broker.Access().VHost(name); v.Shard == 0 { // every shard has these
		for i := range loss.Exchanges {
			p.Add(exchangeStep(name, &loss.Exchanges[i]))
		}
		for _, operator := range []bool{false, true} {
			for _, policy := range h.Policies(operator) {
				p.Add(api.Step{Kind: api.Loses, Subject: fmt.Sprintf("policy %q", policy.Name), Verb: "deleted", VHost: name, Object: policy.Name, ID: fmt.Sprint("policy ", operator)})
			}
		}
	}
	if p.DryRun && slices.ContainsFunc(r.connections(), func(c monitor.Connection) bool { return c.VHost == name }) {
		p.Notef("Its clients would be disconnected.")
	}
	return nil
}
