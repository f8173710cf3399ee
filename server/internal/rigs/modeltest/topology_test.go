package modeltest

import (
	"maps"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

var (
	queueNames    = []string{"q0", "q1", "q2", "q3", "q4", "q5"}
	exchangeNames = []string{"x0", "x1", "x2"}
	routingKeys   = []string{"a.b", "a.c", "b", "a.b.c"}
	bindingKeys   = []string{"a.b", "a.c", "b", "a.*", "a.#", "#", "*.b"}
	colors        = []string{"", "red", "blue"}
)

// ofAMQP reports whether a queue was declared by an AMQP client.
func ofAMQP(q *model.Queue) bool { return !q.OfMQTT() }

// readable reports whether basic.get can take messages from a queue.
func readable(q *model.Queue) bool { return ofAMQP(q) && q.Type != model.Stream }

func declareQueue(r *run) {
	h := r.host()
	r.declareQueue(h, pickIf(r, queueNames, func(name string) bool { return h.Queues[name] == nil }))
}

func (r *run) declareQueue(h *model.Host, name string) {
	d := model.Declaration{Name: name, Durable: true, Arguments: model.Table{}}
	switch pick(r, "default", "default", "classic", "priority", "quorum", "quorum", "stream", "stream", "transient", "auto-delete", "exclusive") {
	case "classic":
		d.Type = model.Classic
	case "priority":
		d.Type, d.Arguments["x-max-priority"] = model.Classic, 5
	case "quorum":
		if d.Type = model.Quorum; !r.oneIn(3) {
			d.Arguments["x-delivery-limit"] = pick(r, 0, 1, 2)
		}
	case "stream":
		d.Type, d.Arguments["x-stream-max-segment-size-bytes"] = model.Stream, 1
		if r.oneIn(2) {
			d.Arguments["x-max-length-bytes"] = pick(r, 1, 50_000)
		}
	case "transient":
		d.Durable = false
	case "auto-delete":
		d.AutoDelete = true
	case "exclusive":
		d.Durable, d.Exclusive = false, true
	}
	if d.Type != model.Stream && !d.Exclusive {
		r.addLimits(d.Arguments, "x-", d.Type)
		if r.oneIn(2) {
			r.addWorkSettings(d.Arguments, "x-", d.Type)
		}
		if r.oneIn(8) {
			d.Arguments[model.Backfill] = "first"
		}
	}
	r.addDeduplication(&d)
	r.declareAs(h, d)
}

func (r *run) declareAs(h *model.Host, d model.Declaration) *model.Queue {
	q := h.DeclareQueue(d)
	r.plan("%s: declare %+v", h.Name, d)
	arguments := amqp.Table(maps.Clone(d.Arguments))
	if d.Type != "" {
		arguments["x-queue-type"] = string(d.Type)
	}
	_, err := r.channel(h).QueueDeclare(d.Name, d.Durable, d.AutoDelete, d.Exclusive, false, arguments)
	r.must(err)
	return q
}

// addLimits adds some of the settings that both arguments and policies can have.
func (r *run) addLimits(to model.Table, prefix string, t model.Type) {
	if r.oneIn(3) {
		to[prefix+"max-length"] = pick(r, 1, 3, 6)
		if !r.oneIn(3) {
			to[prefix+"overflow"] = r.overflowOf(t)
		}
	} else if r.oneIn(6) {
		to[prefix+"message-ttl"] = pick(r, 1, day)
	}
	switch pick(r, "none", "none", "queue", "queue", "exchange", "topic") {
	case "queue":
		to[prefix+"dead-letter-exchange"], to[prefix+"dead-letter-routing-key"] = "", pick(r, queueNames...)
	case "exchange":
		to[prefix+"dead-letter-exchange"] = pick(r, exchangeNames...)
	case "topic":
		to[prefix+"dead-letter-exchange"], to[prefix+"dead-letter-routing-key"] = model.TopicExchange, pick(r, routingKeys...)
	}
}

func deleteQueue(r *run) {
	r.deleteQueue(r.queue(func(q *model.Queue) bool { return ofAMQP(q) || !q.Exclusive }))
}

func (r *run) deleteQueue(h *model.Host, q *model.Queue) {
	want, byAPI := len(q.Ready())+len(q.Waiting), !q.Exclusive && r.oneIn(3)
	q.Delete()
	r.plan("%s: delete queue %s", h.Name, q.Name)
	if byAPI {
		r.call("DELETE", path("queues", h.Name, q.Name), nil, nil)
		return
	}
	r.ledger.Ask(h.Name, q.Name, conservation.Deletion)
	n, err := r.channel(h).QueueDelete(q.Name, false, false, false)
	r.must(err)
	r.expect("deleted messages", n, want)
}

func declareExchange(r *run) {
	h := r.host()
	name := pickIf(r, exchangeNames, func(name string) bool { return h.Exchanges[name].Type == "" })
	x := model.Exchange{Type: pick(r, "direct", "fanout", "topic", "headers", "x-selector"), Durable: !r.chooseTransient(4)}
	arguments := amqp.Table{}
	if r.oneIn(4) {
		x.Alternate = pick(r, exchangeNames...)
		arguments["alternate-exchange"] = x.Alternate
	}
	h.DeclareExchange(name, x)
	r.plan("%s: declare exchange %s %+v", h.Name, name, x)
	r.must(r.channel(h).ExchangeDeclare(name, x.Type, x.Durable, false, false, false, arguments))
}

// ownExchange picks an exchange that a client has declared.
func (r *run) ownExchange(h *model.Host) string {
	return pickIf(r, keys(h.Exchanges), func(name string) bool { return slices.Contains(exchangeNames, name) })
}

// exchange picks any exchange but the default one. It prefers the one that MQTT uses.
func (r *run) exchange(h *model.Host) string {
	return pick(r, append(keys(h.Exchanges), model.TopicExchange)...)
}

func deleteExchange(r *run) {
	h := r.host()
	name := r.ownExchange(h)
	h.DeleteExchange(name)
	r.plan("%s: delete exchange %s", h.Name, name)
	r.must(r.channel(h).ExchangeDelete(name, false, false))
}

func (r *run) binding(h *model.Host, destination string) model.Binding {
	b := model.Binding{Source: r.exchange(h), Destination: destination, Key: pick(r, bindingKeys...)}
	switch h.Exchanges[b.Source].Type {
	case "direct":
		b.Key = pick(r, routingKeys...)
	case "headers":
		b.Color = pick(r, colors...)
	case "x-selector":
		b.Selector = pick(r, keys(model.Selectors)...)
	}
	return b
}

func bindingArguments(b model.Binding) amqp.Table {
	switch {
	case b.Color != "":
		return amqp.Table{"color": b.Color}
	case b.Selector != "":
		return amqp.Table{"x-selector": b.Selector}
	}
	return amqp.Table{}
}

func bindQueue(r *run) {
	h, q := r.queue(ofAMQP)
	r.bind(h, r.binding(h, q.Name))
}

func (r *run) bind(h *model.Host, b model.Binding) {
	accepted := h.Bind(b, 0)
	r.plan("%s: bind %+v", h.Name, b)
	r.sendBind(h, b, bindingArguments(b), accepted)
}

func (r *run) sendBind(h *model.Host, b model.Binding, arguments amqp.Table, accepted bool) {
	err := r.channel(h).QueueBind(b.Destination, b.Key, b.Source, false, arguments)
	r.expectAccepted(r.refusal(err, amqp.PreconditionFailed), accepted)
}

func bindExchange(r *run) {
	h := r.host()
	b := r.binding(h, r.ownExchange(h))
	b.ToExchange = true
	h.Bind(b, 0)
	r.plan("%s: bind %+v", h.Name, b)
	r.must(r.channel(h).ExchangeBind(b.Destination, b.Key, b.Source, false, bindingArguments(b)))
}

func unbind(r *run) {
	h := r.host()
	r.unbind(h, pickIf(r, h.Bindings, func(b model.Binding) bool { return b.Marker == "" }))
}

func (r *run) unbind(h *model.Host, b model.Binding) {
	h.Unbind(b)
	r.plan("%s: unbind %+v", h.Name, b)
	if b.ToExchange {
		r.must(r.channel(h).ExchangeUnbind(b.Destination, b.Key, b.Source, false, bindingArguments(b)))
	} else {
		r.must(r.channel(h).QueueUnbind(b.Destination, b.Key, b.Source, bindingArguments(b)))
	}
}
