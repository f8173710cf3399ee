package modeltest

import (
	"net/url"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// bridge is a shovel or a federation link between the two brokers, with a publisher before it and a consumer behind it. Its queues and
// exchanges all have its name.
type bridge struct {
	*outside
	id       string
	from, to site
	exchange string // to which its publisher sends
	rereads  bool   // its source is a stream, and it runs at the destination
	inbox    *inbox
}

var amqpBridges = []string{"queue", "queue", "queue over AMQP 1.0", "stream", "exchange", "federated exchange", "federated queue"}

func (o *outside) newBridge(id string, kinds ...string) *bridge {
	b := &bridge{outside: o, id: id, from: o.near, to: o.far, inbox: o.newInbox("the consumer of " + id)}
	if o.oneIn(2) {
		b.from, b.to = b.to, b.from
	}
	owner := pick(o.run, b.from, b.to)
	kind := pick(o.run, kinds...)
	o.plan("%s: %s, from %s to %s; a shovel would run at %s", id, kind, b.from.Name, b.to.Name, owner.Name)
	b.to.declare(id, model.Classic)
	switch kind {
	case "queue":
		b.from.declare(id, pick(o.run, model.Classic, model.Quorum))
		o.shovel(id, owner, b.from, b.to, object{"src-queue": id, "dest-queue": id})
	case "queue over AMQP 1.0":
		b.from.declare(id, model.Classic)
		if address := "/queues/" + id; owner == b.to {
			o.shovel(id, owner, b.from, b.to, object{"src-protocol": "amqp10", "src-address": address, "dest-queue": id})
		} else {
			o.shovel(id, owner, b.from, b.to, object{"src-queue": id, "dest-protocol": "amqp10", "dest-address": address})
		}
	case "stream":
		b.from.declare(id, model.Stream)
		b.rereads = owner == b.to
		o.shovel(id, owner, b.from, b.to, object{"src-queue": id, "src-consumer-args": object{"x-stream-offset": "first"}, "dest-queue": id})
	case "exchange":
		b.declareExchange(b.from)
		o.shovel(id, owner, b.from, b.to, object{"src-exchange": id, "dest-queue": id})
		b.from.awaitBindingFrom(b.from.Name, id)
	case "federated exchange":
		b.declareExchange(b.from)
		b.declareExchange(b.to)
		o.must(b.to.channel(b.to.Host).QueueBind(id, "", id, false, nil))
		b.federate("exchanges")
		b.from.awaitBindingFrom(b.from.Name, id)
	case "MQTT":
		b.joinTopics()
	case "federated queue":
		b.from.declare(id, model.Classic)
		b.federate("queues")
	}
	return b
}

// joinTopics starts an MQTT bridge at the near broker.
func (b *bridge) joinTopics() {
	b.exchange = model.TopicExchange
	b.must(b.to.channel(b.to.Host).QueueBind(b.id, b.id, b.exchange, false, nil))
	line := pick(b.run, "", "$share/g/") + b.id + map[site]string{b.near: " out 2", b.far: " in 2"}[b.from]
	far := url.URL{Scheme: "mqtt", User: url.UserPassword(b.far.Name+":"+model.Admin, model.Admin), Host: b.far.entry().mqtt}
	value := object{"uri": far.String(), "mqtt-client-id": b.id, "mqtt-topics": []string{line}, "reconnect-delay": 1}
	b.near.call("PUT", path("parameters", "shovel", b.near.Name, b.id), object{"value": value}, nil)
	b.within(b.timeout, func() string {
		var bindings []struct {
			Key string `json:"routing_key"`
		}
		b.from.call("GET", path("bindings", b.from.Name), nil, &bindings)
		for _, binding := range bindings {
			if binding.Key == b.id {
				return ""
			}
		}
		return "the MQTT bridge has not subscribed"
	})
}

// shovel starts a shovel at one of its two ends.
func (o *outside) shovel(name string, owner, from, to site, value object) {
	value["src-uri"], value["dest-uri"] = from.uri, "amqp:///"+path(to.Name)
	if owner == from {
		value["src-uri"], value["dest-uri"] = "amqp:///"+path(from.Name), to.uri
	}
	if value["src-queue"] != nil {
		value["src-predeclared"] = true
	}
	value["reconnect-delay"], value["src-prefetch-count"] = 1, pick(o.run, 1, 100)
	owner.call("PUT", path("parameters", "shovel", owner.Name, name), object{"value": value}, nil)
}

func (b *bridge) declareExchange(at site) {
	b.exchange = b.id
	b.must(at.channel(at.Host).ExchangeDeclare(b.id, "fanout", true, false, false, false, nil))
}

func (b *bridge) federate(what string) {
	b.to.call("PUT", path("parameters", "federation-upstream", b.to.Name, b.id), object{"value": object{"uri": b.from.uri, "reconnect-delay": 1}}, nil)
	policy := object{"pattern": "^" + b.id + "$", "apply-to": what, "definition": object{"federation-upstream": b.id}}
	b.to.call("PUT", path("policies", b.to.Name, b.id), policy, nil)
}

func (b *bridge) work() {
	step := len(b.log) - 1
	switch {
	case b.from == b.far && b.rereads: // its position goes back with the restore
		step = noBackup
	case b.from == b.far: // it removes them when the near broker has them, which may be after any backup
		step = anyBackup
	}
	b.inbox.expect(step, b.send(b.from, b.exchange, b.id)...)
}

func (b *bridge) catchUp() {
	b.to.consume(b.id, nil, b.inbox, func(d amqp.Delivery) { b.ledger.Consume(string(d.Body)) })
}
