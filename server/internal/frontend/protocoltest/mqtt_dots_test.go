package protocoltest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

// program is an AMQP client that publishes to the MQTT exchange and waits for each confirm.
type program struct {
	t *testing.T
	*amqp091.Channel
}

func (s *site) program(user string) program {
	s.t.Helper()
	conn, err := amqp091.Dial(fmt.Sprintf("amqp://%[1]s:%[1]s@%s/", user, s.server.Addr()))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return program{s.t, ch}
}

func (p program) send(key, body string, headers amqp091.Table) {
	p.t.Helper()
	confirm, err := p.PublishWithDeferredConfirm("amq.topic", key, false, false, amqp091.Publishing{Body: []byte(body), DeliveryMode: 2, Headers: headers})
	if err != nil || !confirm.Wait() {
		p.t.Fatalf("%s is not confirmed: %v", key, err)
	}
}

// declare declares a queue with bindings to the MQTT exchange.
func (p program) declare(queue string, keys ...string) {
	p.t.Helper()
	_, err := p.QueueDeclare(queue, true, false, false, false, nil)
	for _, key := range keys {
		if err == nil {
			err = p.QueueBind(queue, key, "amq.topic", false, nil)
		}
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

// drains empties a queue and checks the routing keys of its messages.
func (p program) drains(queue, want string) {
	p.t.Helper()
	var keys []string
	for {
		m, ok, err := p.Get(queue, true)
		if err != nil {
			p.t.Fatal(err)
		}
		if !ok {
			break
		}
		keys = append(keys, m.RoutingKey)
	}
	if got := strings.Join(keys, " "); got != want {
		p.t.Errorf("queue %s has %q, want %q", queue, got, want)
	}
}

// hears checks a client's next messages.
func (p *mqttPeer) hears(want ...string) {
	p.t.Helper()
	if got := p.got(len(want)); got != strings.Join(want, " ") {
		p.t.Errorf("got %s, want %s", got, want)
	}
}

func TestAMQPPublishesToTopicsWithDots(t *testing.T) {
	t.Parallel()
	const command = "spBv1.0/plant/NCMD/edge"
	s := newSite(t, server.Config{})
	filters := []string{command, "spBv1.0/+/NCMD/#", "+/plant/#", "#", "$share/g/spBv1.0/#"}
	for i, filter := range filters {
		c := connectMQTT(t, s.address, mqtt.V5, fmt.Sprint(i), kept)
		c.subscribe(filter + ":1")
		c.Disconnect()
	}
	other := connectMQTT(t, s.address, mqtt.V311, "other")
	other.subscribe("spBv1/0/plant/NCMD/edge:1", "one.level:1", "files/#:1")
	p := s.program("guest")
	p.send(command, "slashes", nil)
	p.send("spBv1.0.plant.NCMD.edge", "header", amqp091.Table{"x-mqtt-topic": command})
	p.send("one.level", "header", amqp091.Table{"x-mqtt-topic": "one.level"})
	p.send("spBv1.0.plant.NCMD.edge", "dots", amqp091.Table{"x-mqtt-topic": "of/another/message"})
	p.send("files.home/ann", "mixed", nil)
	other.hears("one.level=header/1", "spBv1/0/plant/NCMD/edge=dots/1", "files/home/ann=mixed/1")

	s.restart()
	for i := range filters {
		s.resume(fmt.Sprint(i), true).hears(command+"=slashes/1", command+"=header/1")
	}
}

func TestSlashesMeanNothingBetweenAMQPClients(t *testing.T) {
	t.Parallel()
	p := newSite(t, server.Config{}).program("guest")
	p.declare("literal", "a/b")
	p.declare("word", "*")
	p.declare("dots", "a.b", "a.*")
	p.send("a/b", "", nil)
	p.send("a.b", "", nil)
	p.drains("literal", "a/b")
	p.drains("word", "a/b")
	p.drains("dots", "a.b")
}

func TestAKeyWithSlashesNeedsPermissionForTheTopic(t *testing.T) {
	s := newSharedSite(t, server.Config{})
	s.api("PUT", "topic-permissions/%2F/eve", `{"exchange":"amq.topic","write":"^(?!secret\\.)","read":".*"}`)
	s.api("PUT", "topic-permissions/%2F/ann", `{"exchange":"amq.topic","write":"^v1\\.5/","read":".*"}`)
	c := connectMQTT(t, s.address, mqtt.V5, "device")
	c.subscribe("secret/x:1", "v1.5/x:1")
	s.program("eve").send("secret/x", "eve", nil)
	s.program("ann").send("v1.5/x", "ann", nil)
	c.hears("v1.5/x=ann/1")
}

func TestAReplyFindsAResponseTopicWithADot(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	p, c := s.program("guest"), connectMQTT(t, s.address, mqtt.V5, "device")
	p.declare("service", "ask")
	c.subscribe("10.0.0.7/reply:1")
	c.Publish(mqtt.Publish{Topic: []byte("ask"), QoS: 1, Properties: mqtt.Properties(nil).AppendText(mqtt.ResponseTopic, []byte("10.0.0.7/reply"))})
	request, _, err := p.Get("service", true)
	if err != nil {
		t.Fatal(err)
	}
	p.send(fmt.Sprint(request.Headers["x-reply-to-topic"]), "answer", request.Headers)
	m := c.Message()
	if response, _ := m.Properties.Text(mqtt.ResponseTopic); string(m.Topic) != "10.0.0.7/reply" || string(response) != "10.0.0.7/reply" {
		t.Errorf("got topic %s with response topic %s", m.Topic, response)
	}
}

func TestTheAPITakesTopicsWithSlashes(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	p, c := s.program("guest"), connectMQTT(t, s.address, mqtt.V5, "device")
	p.declare("typed")
	p.declare("dots", "spBv1.0.plant.#")
	const bindings = "bindings/%2F/e/amq.topic/q/typed"
	s.api("POST", bindings, `{"routing_key":"spBv1.0/+/NDATA/#"}`)
	s.api("POST", bindings, `{"routing_key":"a/b"}`)
	c.subscribe("spBv1/0/#:1", "spBv1.0/plant/NDATA/api:1")

	s.api("POST", "exchanges/%2F/amq.topic/publish", `{"routing_key":"spBv1.0/plant/NDATA/api","payload":"x","payload_encoding":"string","properties":{}}`)
	c.Publish(mqtt.Publish{Topic: []byte("spBv1.0/plant/NDATA/edge"), QoS: 1})
	c.Publish(mqtt.Publish{Topic: []byte("spBv1/0/plant/NDATA/other"), QoS: 1})
	c.Publish(mqtt.Publish{Topic: []byte("a/b"), QoS: 1})
	p.send("a/b", "", nil)
	c.hears("spBv1.0/plant/NDATA/api=x/0", "spBv1/0/plant/NDATA/other=/1")
	p.drains("typed", "spBv1.0/plant/NDATA/api spBv1.0.plant.NDATA.edge a.b a/b")
	p.drains("dots", "spBv1.0/plant/NDATA/api spBv1.0.plant.NDATA.edge spBv1.0.plant.NDATA.other")

	if route := s.api("GET", "exchanges/%2F/amq.topic/route?routing_key=spBv1.0/hall/NDATA/x", ""); !strings.Contains(route, `"typed"]`) {
		t.Errorf("the route is %s", route)
	}
	s.api("DELETE", bindings+"/a%2Fb", "")
	s.api("DELETE", bindings+"/spBv1.0%2F+%2FNDATA%2F%23", "")
	s.lists(bindings, "routing_key")
}

func TestTheTopicHeaderDoesNotBypassPermissions(t *testing.T) {
	s := newSharedSite(t, server.Config{})
	s.api("PUT", "topic-permissions/%2F/eve", `{"exchange":"amq.topic","write":"^(?!secret\\.|secret/)","read":".*"}`)
	s.api("PUT", "topic-permissions/%2F/ann", `{"exchange":"amq.topic","write":"^v1\\.5/","read":".*"}`)
	for _, test := range []struct {
		user, key, topic string
		allowed          bool
	}{
		{"eve", "secret.x", "secret.x", false},
		{"eve", "secret.x", "secret/x", false},
		{"ann", "v1.5.x", "v1.5/x", true},
	} {
		m := amqp091.Publishing{Headers: amqp091.Table{"x-mqtt-topic": test.topic}}
		confirm, err := s.program(test.user).PublishWithDeferredConfirm("amq.topic", test.key, false, false, m)
		if allowed := err == nil && confirm.Wait(); allowed != test.allowed {
			t.Errorf("%s may publish to %s: %v", test.user, test.topic, allowed)
		}
	}
}
