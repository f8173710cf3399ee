package modeltest

import (
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// routeByContent binds a queue to an exchange of type x-selector, which it declares if necessary, and publishes to it.
func routeByContent(r *run) {
	h, q := r.queue(ofAMQP)
	name := pickIf(r, exchangeNames, func(name string) bool { return h.Exchanges[name].Type == "" || h.Exchanges[name].Type == "x-selector" })
	isNew := h.Exchanges[name].Type == ""
	if isNew {
		h.DeclareExchange(name, model.Exchange{Type: "x-selector", Durable: true})
	}
	b := model.Binding{Source: name, Destination: q.Name, Selector: pick(r, keys(model.Selectors)...)}
	accepted := h.Bind(b, 0)
	m := r.message(h)
	m.Exchange, m.Key, m.CC = name, pick(r, routingKeys...), ""
	want := h.Publish(m)
	r.plan("%s: bind %+v and publish %s", h.Name, b, describeNew(&m))
	if isNew {
		r.must(r.channel(h).ExchangeDeclare(name, "x-selector", true, false, false, false, amqp.Table{}))
	}
	r.sendBind(h, b, bindingArguments(b), accepted)
	r.publishConfirmed(r.connection(h), &m, want)
}
