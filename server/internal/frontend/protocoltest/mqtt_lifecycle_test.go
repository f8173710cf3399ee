package protocoltest_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// site is a server that a test manages through the API, and can restart.
type site struct {
	t       *testing.T
	server  *rig.Server
	address string // of MQTT
}

func newSite(t *testing.T, cfg server.Config) *site {
	cfg.RetainBytes = 8 << 20
	s := rig.Start(t, rig.Options{Config: cfg})
	return &site{t, s, s.MQTT}
}

func (s *site) restart() {
	s.t.Helper()
	s.server = s.server.Restart(s.t)
	s.address = s.server.MQTT
}

// api makes a request that must succeed, and returns the response.
func (s *site) api(method, path, body string) string {
	s.t.Helper()
	return strings.TrimSpace(s.server.API().WithHeader("X-Requested-With", "millrace").Must(s.t, method, "/api/"+path, body))
}

// lists checks one column of a list.
func (s *site) lists(path, column string, want ...string) {
	s.t.Helper()
	var rows []string
	for _, value := range want {
		rows = append(rows, fmt.Sprintf("{%q:%q}", column, value))
	}
	if got, want := s.api("GET", path+"?columns="+column, ""), "["+strings.Join(rows, ",")+"]"; got != want {
		s.t.Errorf("%s: got %s, want %s", path, got, want)
	}
}

func (s *site) deleteQueue(name string) {
	s.t.Helper()
	s.api("DELETE", "queues/%2F/"+url.PathEscape(name), "")
}

func (s *site) addVHost(name string) {
	s.t.Helper()
	s.api("PUT", "vhosts/"+name, "{}")
	s.api("PUT", "permissions/"+name+"/guest", `{"configure":".*","write":".*","read":".*"}`)
}

// resume connects a client that keeps its session, and checks whether the server has one.
func (s *site) resume(id string, present bool, options ...func(*mqtt.Connect)) *mqttPeer {
	s.t.Helper()
	c := dial(s.t, s.address, mqtt.V5)
	if got := c.ConnectWith(hello(mqtt.V5, id, append(options, kept)...)); got != present {
		s.t.Fatalf("%s: session present is %v", id, got)
	}
	return c
}

// send publishes a message with QoS 1 to each topic.
func (s *site) send(topics ...string) {
	s.t.Helper()
	c := connectMQTT(s.t, s.address, mqtt.V5, "sender")
	for _, topic := range topics {
		c.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: 1})
	}
	c.Disconnect()
}

// expect receives messages as [peer.got] describes them, and ignores whether they are duplicates.
func (p *mqttPeer) expect(want string) {
	p.t.Helper()
	got := strings.Fields(p.got(len(strings.Fields(want))))
	for i := range got {
		got[i] = strings.TrimSuffix(got[i], "d")
	}
	if got := strings.Join(got, " "); got != want {
		p.t.Errorf("got %q, want %q", got, want)
	}
}

// retainedWill leaves the retained message "gone" after a delay in seconds.
func retainedWill(topic string, delay uint32) func(*mqtt.Connect) {
	return func(c *mqtt.Connect) {
		c.Will = &mqtt.Will{Topic: []byte(topic), Payload: []byte("gone"), QoS: 1, Retain: true}
		c.Will.Properties = c.Will.Properties.AppendNumber(mqtt.WillDelay, delay)
	}
}

func TestExportedSessionsAreAdopted(t *testing.T) {
	old, s := newSite(t, server.Config{}), newSite(t, server.Config{})
	c := old.resume("meter", false)
	c.subscribe("cmd/#:2", "v1.5/+:1", "$share/g/jobs:1")
	c.Disconnect()
	s.api("POST", "definitions", old.api("GET", "definitions", ""))
	s.lists("mqtt-sessions", "client_id", "meter")
	s.send("cmd/reset", "v1.5/x", "jobs")
	s.restart()
	s.restart()
	s.lists("mqtt-subscriptions", "filter", "cmd/#", "v1.5/+")
	c = s.resume("meter", true)
	c.expect("cmd/reset=x/1 v1.5/x=x/1")
	c.subscribe("cmd/#:1", "v1.5/+:1")
	c.Unsubscribe("cmd/#")
	s.lists("mqtt-subscriptions", "filter", "v1.5/+")
	c.Send(c.SubscribePacket(mqtttest.Filter("$share/g/jobs", 0)))
	for packet := (mqtt.Packet{}); packet.Type != mqtt.PUBLISH; { // the backlog may overtake the SUBACK
		var err error
		if packet, err = c.Read(); err != nil {
			t.Fatal("the imported group has no backlog")
		}
	}
}

// rabbitSession is what RabbitMQ exports for a client of MQTT 3.1.1 with subscriptions of QoS 0 and 1.
const rabbitSession = `{
	"queues": [
		{"name": "mqtt-subscription-valveqos0", "vhost": "/", "durable": true, "arguments": {"x-expires": 86400000}},
		{"name": "mqtt-subscription-valveqos1", "vhost": "/", "durable": true, "arguments": {"x-expires": 86400000}}],
	"bindings": [
		{"source": "amq.topic", "vhost": "/", "destination": "mqtt-subscription-valveqos0", "destination_type": "queue", "routing_key": "news"},
		{"source": "amq.topic", "vhost": "/", "destination": "mqtt-subscription-valveqos1", "destination_type": "queue", "routing_key": "cmd.*"}]}`

func TestSessionsOfRabbitMQAreAdopted(t *testing.T) {
	s := newSite(t, server.Config{})
	s.api("POST", "definitions", rabbitSession)
	s.send("cmd/open")
	c := s.resume("valve", true)
	c.expect("cmd/open=x/1")
	s.send("news")
	c.expect("news=x/0")
	if codes := c.subscribe("cmd/+:2", "more:1"); fmt.Sprintf("%d", codes) != "[2 1]" {
		t.Errorf("SUBACK has %v", codes)
	}
	c.Disconnect()

	s.api("POST", "definitions", rabbitSession) // brings the first binding back beside the client's own
	c = s.resume("valve", true)
	c.Unsubscribe("cmd/+")
	c.Unsubscribe("news")
	s.lists("mqtt-subscriptions", "filter", "more")
	c.Disconnect()

	c = connectMQTT(t, s.address, mqtt.V311, "valve")
	s.lists("queues", "name")
	if codes := c.subscribe("news:0"); codes[0].Failed() {
		t.Errorf("after a clean start SUBACK has %v", codes)
	}
}

func TestClientOfAQueueWithoutBindingsMustSubscribe(t *testing.T) {
	s := newSite(t, server.Config{})
	connected := s.resume("early", false)
	for _, id := range []string{"early", "late"} {
		s.api("PUT", "queues/%2F/mqtt-subscription-"+id+"qos1", `{"durable": true, "arguments": {"x-max-length": 5}}`)
	}
	for _, c := range []*mqttPeer{connected, s.resume("late", false)} {
		c.subscribe("t:1")
		s.send("t")
		c.expect("t=x/1")
	}
	if got := s.api("GET", "queues?columns=arguments", ""); strings.Count(got, "x-max-length") != 2 {
		t.Errorf("queues have %s", got)
	}
}

func TestUndoBringsASessionBack(t *testing.T) {
	const queue = "mqtt-subscription-meterqos1"
	for _, filters := range [][]string{{"own:1"}, {"own:1", "$share/g/jobs:1"}} {
		s := newSite(t, server.Config{})
		c := s.resume("meter", false, retainedWill("state", 3000))
		c.subscribe(filters...)
		c.DisconnectWithWill()
		s.send("own")

		s.deleteQueue(queue)
		s.lists("mqtt-sessions", "client_id")
		s.lists("mqtt-retained", "topic", "state")
		s.lists("queues", "name")
		s.restart()
		s.lists("mqtt-sessions", "client_id")

		s.api("POST", "undo/%2F", `{"queue": "`+queue+`"}`)
		s.lists("mqtt-sessions", "client_id", "meter")
		s.restart()
		c = s.resume("meter", true)
		c.expect("own=x/1")
		if len(filters) > 1 {
			s.send("jobs")
			c.expect("jobs=x/1")
		}
	}
}

func TestConnectedSessionEndsWithItsQueue(t *testing.T) {
	s := newSite(t, server.Config{})
	c := s.resume("meter", false)
	c.subscribe("own:1", "$share/g/jobs:1")
	s.deleteQueue("mqtt-subscription-meterqos1")
	c.ExpectClose(mqtt.AdministrativeAction)
	s.lists("mqtt-sessions", "client_id")
	s.lists("queues", "name")
	s.resume("meter", false).Disconnect()
	s.restart()
	s.lists("mqtt-subscriptions", "filter")
}

func TestRemovedBindingEndsItsSubscription(t *testing.T) {
	s := newSite(t, server.Config{})
	unbind := func() {
		options := amqp091.Table{"x-mqtt-subscription-opts": amqp091.Table{"qos": int32(1), "no-local": false, "retain-as-published": false}}
		if err := channel(t, s.server.Server).QueueUnbind("mqtt-subscription-meterqos1", "t", "amq.topic", options); err != nil {
			t.Fatal(err)
		}
		s.lists("mqtt-subscriptions", "filter")
	}
	c := s.resume("meter", false)
	c.subscribe("t:1")
	for _, away := range []bool{false, true} {
		if away {
			c.Disconnect()
		}
		unbind()
		if away {
			c = s.resume("meter", true)
		}
		c.subscribe("t:1")
		s.send("t")
		c.expect("t=x/1")
	}
}

func TestSessionsEndWithTheirVHost(t *testing.T) {
	s, plant := newSite(t, server.Config{}), login("plant:guest", "guest")
	s.addVHost("plant")
	m := mqtt.Publish{Topic: []byte("t"), Payload: []byte("old"), QoS: 2, ID: 7, Retain: true}
	away := s.resume("away", false, plant, retainedWill("away", 3000))
	away.Send(away.PublishPacket(m))
	away.ExpectAck(mqtt.PUBREC, m.ID) // and no PUBREL follows
	away.subscribe("$share/g/jobs:1")
	away.DisconnectWithWill()
	here := s.resume("here", false, plant, retainedWill("here", 0))

	s.api("DELETE", "vhosts/plant", "")
	s.addVHost("plant")
	here.ExpectClose(mqtt.AdministrativeAction)
	s.lists("mqtt-sessions", "client_id")
	watcher := connectMQTT(t, s.address, mqtt.V5, "watcher", plant)
	watcher.subscribe("#:0", "$share/g/jobs:1")
	m.Payload, m.Retain = []byte("new"), false
	s.resume("away", false, plant).Publish(m)
	watcher.expect("t=new/0")
	watcher.Disconnect()
	s.lists("queues", "name")
	s.restart()
	s.lists("mqtt-sessions", "client_id", "away")
	s.lists("mqtt-retained", "topic")
}

func TestLostSharedQueueIsDeclaredAgain(t *testing.T) {
	s := newSite(t, server.Config{})
	c := s.resume("worker", false)
	c.subscribe("$share/g/jobs:1", "own:1")
	for _, restarts := range []bool{false, true} {
		c.Disconnect()
		s.deleteQueue("mqtt-shared-g/jobs")
		s.send("own")
		if restarts {
			s.restart()
		}
		c = s.resume("worker", true)
		c.expect("own=x/1")
		s.send("jobs")
		c.expect("jobs=x/1")
	}

	// A member that may not declare it still gets its own messages.
	c.Disconnect()
	s.deleteQueue("mqtt-shared-g/jobs")
	s.api("PUT", "permissions/%2F/guest", `{"configure":"^mqtt-subscription","write":".*","read":".*"}`)
	s.send("own")
	c = s.resume("worker", true)
	c.expect("own=x/1")
	s.api("PUT", "permissions/%2F/guest", `{"configure":".*","write":".*","read":".*"}`)
	c.subscribe("$share/g/jobs:1")
	s.send("jobs")
	c.expect("jobs=x/1")
}

func TestReconnectsUseUpNoDeliveryLimit(t *testing.T) {
	s := newSite(t, server.Config{NackCounts: true})
	s.api("PUT", "vhosts/%2F", `{"default_queue_type": "quorum"}`)
	s.api("PUT", "policies/%2F/limit", `{"pattern": ".*", "apply-to": "queues", "definition": {"delivery-limit": 1}}`)
	s.api("PUT", "queues/%2F/mqtt-subscription-importedqos1", `{"durable": true}`)
	s.api("PUT", "queues/%2F/mqtt-shared-imported%2Fd", `{"durable": true}`)
	for _, test := range []struct{ id, group, topic string }{
		{"new", "", "a"}, {"imported", "", "b"}, {"member", "$share/new/", "c"}, {"other", "$share/imported/", "d"},
	} {
		c := s.resume(test.id, false)
		c.subscribe(test.group + test.topic + ":1")
		s.send(test.topic)
		for range 3 {
			c.Message()
			c.reset()
			c = s.resume(test.id, true)
		}
		c.expect(test.topic + "=x/1")
	}
	s.lists("queues", "type", "quorum", "classic", "quorum", "classic")
}

func TestSharedSubscriptionGetsOnlyMatchingTopics(t *testing.T) {
	s := newSite(t, server.Config{})
	for i, test := range []struct{ filter, other, matching string }{
		{"a/b", "a.b", "a/b"}, {"net/+/+/up", "net/10.1/up", "net/10.1/2/up"}, {"#", "$internal/x", "v1.5"},
	} {
		c := connectMQTT(t, s.address, mqtt.V5, "member")
		c.subscribe(fmt.Sprint("$share/g", i, "/", test.filter, ":1"))
		s.send(test.other, test.matching)
		c.expect(test.matching + "=x/1")
		c.Disconnect()
	}
}

func TestWillOfAnAbsentClientNeedsPermissionButNoConnection(t *testing.T) {
	s := newSite(t, server.Config{})
	for _, user := range []string{"limited", "deleted"} {
		s.api("PUT", "users/"+user, `{"password": "secret", "tags": ""}`)
		s.api("PUT", "permissions/%2F/"+user, `{"configure":".*","write":".*","read":".*"}`)
		c := s.resume(user, false, login(user, "secret"), retainedWill(user, 3000))
		c.subscribe("t:1")
		c.DisconnectWithWill()
	}
	s.api("PUT", "user-limits/limited/max-connections", `{"value": 0}`)
	s.api("DELETE", "users/deleted", "")
	s.deleteQueue("mqtt-subscription-limitedqos1")
	s.deleteQueue("mqtt-subscription-deletedqos1")
	s.lists("mqtt-sessions", "client_id")
	s.lists("mqtt-retained", "topic", "limited")
}
