package events

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Changing is changes of a virtual host's topology that are about to be made. What is deleted takes bindings along, and
// auto-delete exchanges with these; afterwards they cannot be identified.
type Changing struct {
	of      *Publisher
	host    *state.Host
	changes []*state.Change

	bindings  []router.Binding // may go
	exchanges []string         // of them, that may delete themselves
}

// mostBindings is how many bindings are told of that go with one queue or exchange. There may be 100,000.
const mostBindings = 1000

// Changing looks at changes that are about to be made; nil if events have no subscriber. The topology lock is held, until after
// [Changing.Done].
func (p *Publisher) Changing(h *state.Host, changes []*state.Change) *Changing {
	if !p.Heard() {
		return nil
	}
	c := &Changing{of: p, host: h, changes: changes}
	for _, change := range changes {
		switch change.Op {
		case schema.DeleteQueue:
			c.take(router.ToQueue, change.Queue.Name)
		case schema.DeleteExchange:
			c.take(router.ToExchange, change.Exchange.Name)
		case schema.Unbind:
			c.bindings = append(c.bindings, change.Binding)
			c.loses(change.Binding.Source)
		}
	}
	return c
}

// take notes what may go with a queue or exchange.
func (c *Changing) take(kind router.Kind, name string) {
	some := c.host.Topology.Router.SomeBindings(kind, name, mostBindings)
	c.bindings = append(c.bindings, some...)
	for i := range some {
		c.loses(some[i].Source)
	}
}

// loses notes that an exchange loses a binding, with which it may delete itself (EXCH-10).
func (c *Changing) loses(exchange string) {
	x, _ := c.host.Topology.Router.Exchange(exchange)
	if x.AutoDelete && !slices.Contains(c.exchanges, exchange) {
		c.exchanges = append(c.exchanges, exchange)
		c.take(router.ToExchange, exchange)
	}
}

// Done tells of the changes, which have been made.
func (c *Changing) Done() {
	if c == nil {
		return
	}
	var by access.Author
	var all []Event
	for _, change := range c.changes {
		by = change.By
		if e := c.event(change); e.Key != "" {
			all = append(all, e)
		}
	}
	told := make(map[string]bool) // one whose ends both go was noted twice
	for i := range c.bindings {
		headers := c.binding(&c.bindings[i])
		id := string(headers.Raw())
		if !told[id] && !c.host.Topology.Router.HasBinding(c.bindings[i]) {
			told[id] = true
			all = append(all, c.of.event("binding.deleted", by, headers))
		}
	}
	for _, name := range c.exchanges {
		if _, there := c.host.Topology.Router.Exchange(name); !there {
			all = append(all, c.of.event("exchange.deleted", access.Author{}, amqp.Table{"name": name, "vhost": c.host.Name}))
		}
	}
	c.of.Tell(all...)
}

// event is what a change is called, and says; one without a key is not told of.
func (c *Changing) event(change *state.Change) Event {
	vhost := c.host.Name
	switch change.Op {
	case schema.DeclareExchange:
		x := &change.Exchange
		return c.of.event("exchange.created", change.By, amqp.Table{
			"name": x.Name, "vhost": vhost, "type": x.Type, "durable": x.Durable, "auto_delete": x.AutoDelete, "internal": x.Internal,
			"arguments": table(x.Arguments), "policy": "",
		})
	case schema.DeleteExchange:
		return c.of.event("exchange.deleted", change.By, amqp.Table{"name": change.Exchange.Name, "vhost": vhost})
	case schema.DeclareQueue:
		return c.of.event("queue.created", change.By, c.queue(&change.Queue))
	case schema.DeleteQueue:
		return c.of.event("queue.deleted", change.By, amqp.Table{"name": change.Queue.Name, "vhost": vhost, "type": queueType(&change.Queue)})
	case schema.RestoreQueue:
		if r := change.Restore; r.Seek != nil {
			key := "queue.seek.applied"
			if r.Cause == state.Undo {
				key = "queue.seek.undone"
			}
			return c.of.event(key, change.By, amqp.Table{
				"name": change.Queue.Name, "vhost": vhost, "to": r.Seek.To,
				"messages_restored": int64(r.Messages.Count), "messages_removed": int64(r.Seek.Removed),
			})
		}
	case schema.Bind:
		return c.of.event("binding.created", change.By, c.binding(&change.Binding))
	case schema.PutPolicy:
		p := &change.Policy
		return c.of.event("policy.set", change.By, amqp.Table{
			"name": p.Name, "vhost": vhost, "pattern": p.Pattern, "apply-to": string(p.ApplyTo), "priority": p.Priority, "definition": table(p.Definition),
		})
	case schema.DeletePolicy:
		key := "policy.cleared"
		if change.Policy.Operator {
			key = "operator.policy.cleared"
		}
		return c.of.event(key, change.By, amqp.Table{"name": change.Policy.Name, "vhost": vhost})
	}
	return Event{}
}

func queueType(q *queue.Declaration) string {
	kind, _ := q.Arguments["x-queue-type"].(string)
	return cmp.Or(kind, "classic")
}

func (c *Changing) queue(q *queue.Declaration) amqp.Table {
	owner := ""
	if o, ok := q.Owner.(interface{ Name() string }); ok {
		owner = o.Name()
	}
	return amqp.Table{
		"name": q.Name, "vhost": c.host.Name, "durable": q.Durable, "auto_delete": q.AutoDelete, "exclusive": q.Exclusive,
		"arguments": table(q.Arguments), "type": queueType(q), "owner_pid": owner, "leader": c.of.node,
	}
}

func (c *Changing) binding(b *router.Binding) amqp.Table {
	return amqp.Table{
		"source_name": b.Source, "source_kind": "exchange", "destination_name": b.Destination, "destination_kind": b.DestinationKind.String(),
		"routing_key": b.Key, "arguments": table(b.Arguments), "vhost": c.host.Name,
	}
}

// table is a table that may be nil, as a header has it.
func table(t map[string]any) amqp.Table {
	if t == nil {
		return amqp.Table{}
	}
	return t
}

// event is an event that a user caused.
func (p *Publisher) event(key string, by access.Author, headers amqp.Table) Event {
	headers["user_who_performed_action"] = cmp.Or(by.User, Internal)
	return Event{Key: key, Headers: headers}
}
