package modeltest

import (
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// takeQueueName deletes a queue, and has another user declare one of that name. Mostly an operation on the history follows.
func takeQueueName(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return ofAMQP(q) && !q.Exclusive })
	host, name := h.Name, q.Name
	q.Delete()
	r.plan("%s: delete queue %s", host, name)
	r.call("DELETE", path("queues", host, name), nil, nil)
	r.check()
	if r.oneIn(2) {
		r.attempt(func(r *run) { r.publish(r.m.Hosts[host], model.Message{Key: name, Body: r.body(), Persistent: true}) })
	}
	r.m.Hosts[host].DeclareQueue(model.Declaration{Name: name, Durable: true, Tenant: r.m.NewTenant()})
	r.plan("%s: another user declares queue %s", host, name)
	r.asTenant(host, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, nil)
		return err
	})
	r.check()
	switch h := r.m.Hosts[host]; pick(r, "undo", "rescue", "nothing") {
	case "undo":
		r.undo(h, name, model.Deletion)
	case "rescue":
		r.rescue(h, "", name)
	}
}

// takeExchangeName deletes an exchange, sometimes after a queue that was bound to it, and has another user declare one of that name.
func takeExchangeName(r *run) {
	h := r.host()
	name := r.ownExchange(h)
	host, x, deleted := h.Name, model.Exchange{Type: h.Exchanges[name].Type, Durable: true}, ""
	for _, b := range h.Bindings {
		if b.Source == name && !b.ToExchange && !h.Queues[b.Destination].Exclusive && r.oneIn(2) {
			deleted = b.Destination
		}
	}
	if deleted != "" {
		h.Queues[deleted].Delete()
		r.plan("%s: delete queue %s", host, deleted)
		r.call("DELETE", path("queues", host, deleted), nil, nil)
		r.check()
	}
	h.DeleteExchange(name)
	h.DeclareExchangeAs(r.m.NewTenant(), name, x)
	r.plan("%s: another user deletes exchange %s and declares it again", host, name)
	r.asTenant(host, func(ch *amqp.Channel) error {
		r.must(ch.ExchangeDelete(name, false, false))
		return ch.ExchangeDeclare(name, x.Type, true, false, false, false, nil)
	})
	r.check()
	if deleted != "" {
		r.undo(h, deleted, model.Deletion)
		return
	}
	b := model.Binding{Source: name, Destination: pickIf(r, model.Sorted(h.Queues), ofAMQP).Name, Key: pick(r, bindingKeys...), Marker: model.Backfill}
	accepted := h.Bind(b, 0)
	r.plan("%s: bind %+v", host, b)
	r.sendBind(h, b, amqp.Table{model.Backfill: "first"}, accepted)
}

// asTenant acts as a user who exists only meanwhile. The name is always the same, but it is another user each time.
func (r *run) asTenant(host string, act func(*amqp.Channel) error) {
	const name = "tenant"
	r.call("PUT", path("users", name), object{"password": name, "tags": ""}, nil)
	r.putPermission(host, name, model.Permission{Configure: ".*", Write: ".*", Read: ".*"})
	c, err := r.dial(host, name, name)
	r.must(err)
	r.must(act(r.newChannel(c)))
	r.must(c.Close())
	r.call("DELETE", path("users", name), nil, nil)
}
