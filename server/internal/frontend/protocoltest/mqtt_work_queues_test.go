package protocoltest_test

import (
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

// userProperties encodes pairs of the form "name=value", separated by spaces.
func userProperties(pairs string) (p mqtt.Properties) {
	for pair := range strings.FieldsSeq(pairs) {
		name, value, _ := strings.Cut(pair, "=")
		p = p.AppendPair([]byte(name), []byte(value))
	}
	return p
}

// boundQueue declares a durable queue and binds it.
func boundQueue(t *testing.T, ch *amqp091.Channel, name, exchange, key string, arguments, bindingArguments amqp091.Table) {
	t.Helper()
	if _, err := ch.QueueDeclare(name, true, false, false, false, arguments); err != nil {
		t.Fatal(err)
	}
	if err := ch.QueueBind(name, key, exchange, false, bindingArguments); err != nil {
		t.Fatal(err)
	}
}

// wantBodies empties a queue and checks the bodies of its messages.
func wantBodies(t *testing.T, ch *amqp091.Channel, queue, want string) {
	t.Helper()
	var bodies []string
	for {
		d, found, err := ch.Get(queue, true)
		if err != nil {
			t.Fatal(err)
		}
		if !found {
			break
		}
		bodies = append(bodies, string(d.Body))
	}
	if got := strings.Join(bodies, " "); got != want {
		t.Errorf("queue %s has %q, want %q", queue, got, want)
	}
}

// startDeduplicating starts a server whose virtual host has turned x-sequence on.
func startDeduplicating(t *testing.T) (_ *server.Server, address string) {
	s := newSite(t, server.Config{})
	s.api("PUT", "vhosts/%2F", `{"ignore_sequence":false}`)
	return s.server.Server, s.address
}

func TestQueuesDeduplicateByUserProperties(t *testing.T) {
	t.Parallel()
	s, address := startDeduplicating(t)
	ch := channel(t, s)
	boundQueue(t, ch, "by header", "amq.topic", "orders.*", amqp091.Table{"x-message-deduplication": true, "x-cache-size": 10}, nil)
	boundQueue(t, ch, "plain", "amq.topic", "orders.*", nil, nil)
	c := dial(t, address, mqtt.V5)
	c.ConnectWith(hello(mqtt.V5, "till", kept))
	for _, m := range []struct {
		qos              uint8
		body, properties string
		code             mqtt.ReasonCode
	}{
		{1, "a", "x-deduplication-header=a", mqtt.Success},
		{0, "a0", "x-deduplication-header=a", mqtt.Success},
		{1, "a1", "x-deduplication-header=a", mqtt.Success},
		{2, "a2", "x-deduplication-header=a", mqtt.Success},
		{0, "b0", "x-deduplication-header=b", mqtt.Success},
		{1, "b1", "x-deduplication-header=b", mqtt.Success}, // a restart would lose b0
		{2, "first", "x-producer=till x-sequence=1", mqtt.Success},
		{2, "again", "x-producer=till x-sequence=1", mqtt.Success}, // no queue stores it
		{2, "second", "x-producer=till x-sequence=2", mqtt.Success},
		{1, "nonsense", "x-producer=till x-sequence=third", mqtt.ImplementationError},
		{1, "keyless", "", mqtt.Success},
	} {
		p := mqtt.Publish{Topic: []byte("orders/7"), QoS: m.qos, Payload: []byte(m.body), Properties: userProperties(m.properties)}
		if code := c.Publish(p); code != m.code {
			t.Errorf("%s: %v, want %v", m.body, code, m.code)
		}
	}
	wantBodies(t, ch, "by header", "a b0 b1 first second keyless")
	wantBodies(t, ch, "plain", "a a0 a1 a2 b0 b1 first second keyless")

	// The keys are the same for all protocols, although MQTT has only text.
	if err := ch.Publish("amq.topic", "orders.7", false, false, amqp091.Publishing{
		Body: []byte("from AMQP"), DeliveryMode: amqp091.Persistent, Headers: amqp091.Table{"x-producer": "till", "x-sequence": 2},
	}); err != nil {
		t.Fatal(err)
	}
	wantBodies(t, ch, "plain", "")
}

func TestSubscriberGetsARepeatedSequenceNumberOnce(t *testing.T) {
	t.Parallel()
	_, address := startDeduplicating(t)
	subscriber, publisher := dial(t, address, mqtt.V311), dial(t, address, mqtt.V5)
	subscriber.ConnectWith(hello(mqtt.V311, "subscriber", kept))
	subscriber.subscribe("t:1")
	publisher.ConnectWith(hello(mqtt.V5, "publisher"))
	for _, n := range []string{"1", "1", "2"} {
		publisher.Publish(mqtt.Publish{Topic: []byte("t"), QoS: 1, Payload: []byte(n), Properties: userProperties("x-producer=p x-sequence=" + n)})
	}
	if got, want := subscriber.got(2), "t=1/1 t=2/1"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSelectorExchangeRoutesByPayloadAndProperties(t *testing.T) {
	t.Parallel()
	s, address := startMQTT(t, server.Config{})
	ch := channel(t, s)
	if err := ch.ExchangeDeclare("readings", "x-selector", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := ch.ExchangeBind("readings", "plant.#", "amq.topic", false, nil); err != nil {
		t.Fatal(err)
	}
	for queue, selector := range map[string]string{"hot": "body.t > 30", "north": "site = 'north' AND routing_key = 'plant.7'"} {
		boundQueue(t, ch, queue, "readings", "", nil, amqp091.Table{"x-selector": selector})
	}
	versions(t, func(t *testing.T, v mqtt.Version) {
		c := dial(t, address, v)
		c.ConnectWith(hello(v, "sensor"))
		// Messages of one topic go different ways, so a route that was cached by topic would be wrong.
		for _, m := range []struct {
			qos                     uint8
			topic, body, properties string
			routed                  bool
		}{
			{0, "plant/7", `{"t":31}`, "", true},
			{1, "plant/7", `{"t":20}`, "", false},
			{2, "plant/7", `{"t":32}`, "site=north", true},
			{1, "plant/7", "text", "site=north", true},
			{1, "plant/v1.0", `{"t":33}`, "site=north", true},
			{1, "office/7", `{"t":34}`, "", false},
		} {
			p, want := mqtt.Publish{Topic: []byte(m.topic), QoS: m.qos, Payload: []byte(m.body)}, mqtt.Success
			if v == mqtt.V5 {
				if p.Properties = userProperties(m.properties); !m.routed {
					want = mqtt.NoMatchingSubscribers
				}
			}
			if code := c.Publish(p); code != want {
				t.Errorf("%s: %v, want %v", m.body, code, want)
			}
		}
		wantBodies(t, ch, "hot", `{"t":31} {"t":32} {"t":33}`)
		wantBodies(t, ch, "north", map[bool]string{true: `{"t":32} text`}[v == mqtt.V5])
	})
}
