package e2e_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// EXCH-01: the declarations and bindings that RabbitMQ makes when it federates a Millrace exchange.
func TestExchangeForFederationStopsLoops(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	upstream := c.Exchange("upstream", "topic", brokertest.ExchangeSpec{Durable: true})
	link := c.Exchange("link", "x-federation-upstream", brokertest.ExchangeSpec{Durable: true, AutoDelete: true, Internal: true, Args: amqp.Table{
		"x-max-hops": int64(2), "x-downstream-name": "elsewhere", "x-downstream-vhost": "/", "x-internal-purpose": "federation",
	}})
	q := c.Queue("link", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-internal-purpose": "federation"}})
	c.Bind(q, "", link, nil)
	c.Must(c.ExchangeBind(link, "a.#", upstream, false, nil))
	c.SendAll(upstream, "a.b", "1", "2")
	c.Send(upstream, "b", "not bound")
	from := func(cluster string) amqp.Table { return amqp.Table{"cluster-name": cluster, "vhost": "/"} }
	for body, trail := range map[string][]any{"3": {from("other")}, "returning": {from("elsewhere")}, "too far": {from("other"), from("third")}} {
		c.SendMessage(upstream, "a.b", amqp.Publishing{Body: []byte(body), Headers: amqp.Table{"x-received-from": trail}})
	}
	c.Send(upstream, "a.b", "4")
	c.WantBodies(q, "1", "2", "3", "4")
}

// testFederation makes a real RabbitMQ federate a Millrace exchange.
func testFederation(t *testing.T, r *brokertest.RabbitMQ) {
	const messages = 200
	ctl := func(args ...string) {
		if out, err := exec.Command(r.Ctl, args...).CombinedOutput(); err != nil {
			t.Fatalf("rabbitmqctl %s: %v\n%s", args[0], err, out)
		}
	}
	b := brokertest.Start(t, t.TempDir())
	up, down := b.Connect(t), (&brokertest.Broker{URL: r.URL}).Connect(t)
	c := up.NewChannel()
	c.Must(c.ExchangeDeclare("federated", "topic", true, false, false, false, nil))
	upstream, _ := json.Marshal(map[string]any{"uri": strings.TrimSuffix(b.URL, "/"), "reconnect-delay": 1})
	ctl("set_parameter", "federation-upstream", "millrace", string(upstream))
	ctl("set_policy", "federation", "^federated$", `{"federation-upstream-set":"all"}`, "--apply-to", "exchanges")
	d := down.NewChannel()
	d.Must(d.ExchangeDeclare("federated", "topic", true, false, false, false, nil))
	q := d.Declare("federated", brokertest.QueueSpec{Exclusive: true})
	d.Bind(q, "a.#", "federated", nil)
	arriving := d.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true})
	c.ConfirmMode()
	brokertest.Eventually(t, "link", func() bool { // the link is up and bound once a probe gets through
		c.SendConfirmed("federated", "a.link", amqp.Publishing{Body: []byte("?")})
		select {
		case <-arriving.Deliveries:
			return true
		default:
			return false
		}
	})
	for i := range messages {
		c.SendMessage("federated", fmt.Sprint("a.", i), amqp.Publishing{DeliveryMode: amqp.Persistent, Body: fmt.Append(nil, i)})
	}
	for i := 0; i < messages; {
		switch body := string(arriving.Next().Body); body {
		case "?": // a leftover probe
		case fmt.Sprint(i):
			i++
		default:
			t.Fatalf("%q arrives in place of message %d", body, i)
		}
	}
	ctl("clear_policy", "federation")
	ctl("clear_parameter", "federation-upstream", "millrace")
}
