package protocoltest_test

import (
	"net/url"
	"testing"
	"time"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func TestOnlyJMSDestinationsAmongClassicQueuesHaveADeliveryLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		address         string
		byPolicy, ended bool
	}{
		"queue": {"orders", false, true}, "subscription": {"topic://news", false, true},
		"other queue": {"/queues/plain", false, false}, "named by the policy": {"/queues/plain", true, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := setUp(t)
			f.declare("plain", "x-queue-type", "classic")
			definition := object{"delivery-limit": 1, "dead-letter-exchange": "", "dead-letter-routing-key": "q"}
			if c.byPolicy {
				definition["jms-destination"] = true
			}
			f.api("PUT", "policies/%s/poison", object{"pattern": "..", "apply-to": "queues", "definition": definition})
			l := f.session.Receiver(c.address)
			f.publish(c.address, "poison")
			coordinator := f.session.Coordinator()
			for range 2 {
				id := coordinator.Declare()
				l.Take().Settle(wire.State{Code: wire.CodeAccepted, TxnID: id})
				coordinator.Discharge(id, true)
			}
			f.want("the message has left", len(l.Drain(1)) == 0, c.ended)
			if c.ended {
				f.wantContents(q, "poison")
			}
		})
	}
}

func TestPreparedSubscriptionIsNeverReplaced(t *testing.T) { // A1-SUB-06
	t.Parallel()
	for _, name := range []string{"jms.durable::news", "jms.shared::news"} {
		t.Run(name, func(t *testing.T) {
			f := setUp(t)
			address := f.declare(name, "x-queue-type", "quorum")
			f.publish(address, "before")
			subscribe := func(topic string) wire.Attach {
				a := peer.From(topic, "topic", "shared", "global")
				if a.Name = "news"; name == "jms.durable::news" {
					a.Source.Durable = 2
				}
				return a
			}
			f.session.Attach(subscribe("first")).Detach(false)
			f.session.ExpectRefusal(subscribe("second"), wire.PreconditionFailed)
			f.publish("topic://first", "after")
			f.wantContents(address, "before", "after")
		})
	}
}

func TestSubscriptionWithTheSameTopicOutlastsAChangeOfItsBindings(t *testing.T) { // A1-SUB-06
	const name = "jms.durable::news"
	f, a := setUp(t), peer.From("first", "topic", "shared", "global")
	a.Name, a.Source.Durable = "news", 2
	f.session.Attach(a).Detach(false)
	f.publish("topic://first", "before")
	f.api("POST", "bindings/%s/e/amq.topic/q/"+name, object{"routing_key": "second"})
	f.api("DELETE", "bindings/%s/e/amq.topic/q/"+name+"/first", nil)
	f.session.Attach(a).Detach(false)
	f.publish("topic://first", "after")
	f.wantContents(peer.Queue(name), "before", "after")
}

func TestDeadLetterDoesNotLookExpired(t *testing.T) { // A1-MSG-10
	f := setUp(t)
	properties := map[int]any{wire.AbsoluteExpiryTime: wire.Timestamp(time.Now().UnixMilli()), wire.GroupID: "g"}
	f.send(f.deadLettering(), peer.Message{Header: &wire.Header{TTL: wire.Some[uint32](1)}, Properties: properties, Data: "m"}.Encode())
	d := f.wantContents(q, "m")[0]
	f.want("the properties", []any{d.Property(wire.AbsoluteExpiryTime), d.Property(wire.GroupID)}, []any{nil, "g"})
}

func TestPolicyForQuorumQueuesDoesNotShortenASubscription(t *testing.T) {
	f := setUp(t)
	f.api("PUT", "policies/%s/quorum", object{"pattern": "..", "apply-to": "queues", "definition": object{"delivery-limit": 5, "max-length": 1}})
	l := f.session.Receiver("topic://news")
	f.publish("topic://news", "first")
	f.publish("topic://news", "second")
	f.want("messages", len(l.Drain(2)), 2)
}

func TestShovelledDeadLetterDoesNotLookExpired(t *testing.T) {
	f := setUp(t)
	properties := map[int]any{wire.AbsoluteExpiryTime: wire.Timestamp(time.Now().UnixMilli())}
	f.send(f.deadLettering(), peer.Message{Header: &wire.Header{TTL: wire.Some[uint32](1)}, Properties: properties, Data: "m"}.Encode())
	l, uri := f.session.Receiver(f.declare("moved")), "amqp:///"+url.PathEscape(f.vhost)
	f.api("PUT", "parameters/shovel/%s/s", object{"value": object{"src-uri": uri, "src-queue": "q", "dest-uri": uri, "dest-queue": "moved"}})
	f.want("the expiry time", []any{l.Take().Property(wire.AbsoluteExpiryTime)}, []any{nil})
}

func TestExportAndImportKeepJMSDestinations(t *testing.T) {
	f, a := setUp(t), peer.From("first", "topic", "shared", "global")
	a.Name, a.Source.Durable = "news", 2
	f.session.Attach(a).Detach(false)
	f.session.Sender("orders").Detach(true)
	f.api("PUT", "policies/%s/poison", object{"pattern": "..", "definition": object{"delivery-limit": 1}})
	var exported object
	f.API().Call(t, "GET", "/api/definitions/"+url.PathEscape(f.vhost), nil, &exported)
	for _, path := range []string{"policies/%s/poison", "queues/%s/orders", "queues/%s/jms.durable::news"} {
		f.api("DELETE", path, nil)
	}
	f.api("POST", "definitions/%s", exported)
	for _, name := range []string{"orders", "jms.durable::news"} {
		f.API().AwaitText(t, "/api/queues/"+url.PathEscape(f.vhost)+"/"+name, "poison")
	}
	f.publish("topic://first", "kept")
	f.want("the subscription's message", f.session.Attach(a).Take().Body(), "kept")
}
