package protocoltest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

// send publishes messages of the form "topic=payload/QoS", and fails if one is refused.
func (p *mqttPeer) send(messages ...string) {
	p.t.Helper()
	for _, m := range messages {
		topic, payload, _ := strings.Cut(m[:len(m)-2], "=")
		if code := p.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: m[len(m)-1] - '0'}); code.Failed() {
			p.t.Fatalf("%s: %v", m, code)
		}
	}
}

// wantMessages receives and acknowledges the given messages.
func (p *mqttPeer) wantMessages(want string) {
	p.t.Helper()
	if got := p.got(len(strings.Fields(want))); got != want {
		p.t.Errorf("got %.200s, want %.200s", got, want)
	}
}

// leave disconnects, and waits until the broker has closed the connection.
func (p *mqttPeer) leave() {
	p.t.Helper()
	p.Send([]byte{byte(mqtt.DISCONNECT) << 4, 0})
	p.ExpectClose()
}

func TestOverlappingSubscriptionsGetACopyEach(t *testing.T) {
	const once, each = "t/a=x/1 t/a=y/2 t/b/c=z/1", "t/a=x/0 t/a=x/1 t/a=x/1 t/a=y/0 t/a=y/1 t/a=y/2 t/b/c=z/1"
	for copies, want := range map[string][2]string{"none": {once, once}, "5.0": {once, each}, "all": {each, each}} {
		_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{OverlapCopies: copies}})
		for i, v := range []mqtt.Version{mqtt.V311, mqtt.V5} {
			c := connectMQTT(t, address, v, "c")
			c.subscribe("t/#:2", "t/a:0", "t/+:1")
			connectMQTT(t, address, v, "p").send("t/a=x/1", "t/a=y/2", "t/b/c=z/1")
			c.wantMessages(want[i])
		}
	}
}

func TestABridgeGetsOneCopy(t *testing.T) {
	_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{OverlapCopies: "all"}})
	c := connectMQTT(t, address, mqtt.V311, "c", func(c *mqtt.Connect) { c.Bridge = true })
	c.subscribe("a/+:1", "+/b:1")
	connectMQTT(t, address, mqtt.V311, "p").send("a/b=x/1", "a/c=y/1")
	c.wantMessages("a/b=x/1 a/c=y/1")
}

func TestEachCopyHasTheOptionsOfItsSubscription(t *testing.T) {
	_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{OverlapCopies: "5.0"}})
	c := connectMQTT(t, address, mqtt.V5, "c", number(mqtt.TopicAliasMaximum, 4))
	for i, f := range []mqtt.Filter{
		{Name: []byte("t/a"), RetainAsPublished: true},
		{Name: []byte("t/+"), NoLocal: true},
		{Name: []byte("t/#")},
	} {
		c.SubscribeWith(mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{f}, Properties: mqtt.Properties(nil).AppendNumber(mqtt.SubscriptionID, uint32(i+1))})
	}
	c.Publish(mqtt.Publish{Topic: []byte("t/a"), Payload: []byte("x"), Retain: true})
	for _, want := range []string{"[1] true", "[3] false"} {
		m := c.Message()
		var ids []uint32
		for p := range m.Properties.All() {
			if p.ID == mqtt.SubscriptionID {
				ids = append(ids, p.Number)
			}
		}
		if got := fmt.Sprint(ids, " ", m.Retain); got != want {
			t.Errorf("identifiers and retain flag are %s, want %s", got, want)
		}
	}
}

func TestCopiesWaitForTheWindowAndTheSocket(t *testing.T) {
	_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{OverlapCopies: "5.0"}})
	for _, payload := range []string{"x", strings.Repeat("x", 100_000)} {
		for window, levels := range map[uint32]string{1: "01112", 2: "01122", 4: "01222"} {
			c := connectMQTT(t, address, mqtt.V5, "c", number(mqtt.ReceiveMaximum, window))
			c.subscribe("t/a:0", "t/+:1", "t/#:2", "+/a:2", "#:2")
			connectMQTT(t, address, mqtt.V5, "p").send("t/a="+payload+"/2", "t/a="+payload+"/2")
			var want []string
			for _, qos := range levels + levels {
				want = append(want, fmt.Sprintf("t/a=%s/%c", payload, qos))
			}
			c.wantMessages(strings.Join(want, " "))
		}
	}
}

func TestACopyWithQoS2KeepsItsIdentifierUntilTheLastCopyHasArrived(t *testing.T) {
	_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{OverlapCopies: "all"}})
	c := connectMQTT(t, address, mqtt.V311, "c", kept)
	c.subscribe("t:2", "#:2")
	connectMQTT(t, address, mqtt.V311, "p").send("t=x/2")
	ids := []uint16{c.Message().ID, c.Message().ID}
	c.Ack(mqtt.PUBREC, ids[0])
	c.subscribe("other:1") // a PUBREL would come before the SUBACK
	c.leave()

	c = connectMQTT(t, address, mqtt.V311, "c", kept)
	if again := []uint16{c.Message().ID, c.Message().ID}; !slices.Equal(again, ids) || ids[0] == ids[1] {
		t.Fatalf("the identifiers were %v, and are now %v", ids, again)
	}
	for _, id := range ids {
		c.Ack(mqtt.PUBREC, id)
	}
	for _, id := range ids {
		c.ExpectAck(mqtt.PUBREL, id)
	}
}

func TestAMessageIsUpgradedToTheQoSOfItsSubscription(t *testing.T) {
	_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{UpgradeQoS: true, SkipOfflineQoS0: true}})
	c, p := connectMQTT(t, address, mqtt.V311, "c", kept), connectMQTT(t, address, mqtt.V311, "p")
	c.subscribe("zero:0", "one:1")
	c.leave()
	p.Publish(mqtt.Publish{Topic: []byte("two"), Payload: []byte("kept"), Retain: true})
	p.send("zero=x/0", "one=x/0", "other=x/1")
	c = connectMQTT(t, address, mqtt.V311, "c", kept)
	c.wantMessages("one=x/1")
	c.subscribe("two:2")
	c.wantMessages("two=kept/2r")
	p.send("two=x/0")
	c.wantMessages("two=x/2")
}

func TestAFullSessionKeepsItsOldestMessagesAndRefusesNoPublisher(t *testing.T) {
	for _, limit := range []string{`"max-length": 2`, `"max-length-bytes": 3`} {
		definitions := filepath.Join(t.TempDir(), "definitions.json")
		if err := os.WriteFile(definitions, []byte(`{
			"users": [{"name": "guest", "password": "guest", "tags": ""}], "vhosts": [{"name": "/"}],
			"permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
			"policies": [{"vhost": "/", "name": "p", "pattern": "^mqtt-", "definition": {"overflow": "reject-publish", `+limit+`}}]
		}`), 0o600); err != nil {
			t.Fatal(err)
		}
		_, address := startMQTT(t, server.Config{Definitions: definitions, MQTT: server.MQTTConfig{SkipFullSessions: true, SkipOfflineQoS0: true, Prefetch: 1}})
		for _, v := range []mqtt.Version{mqtt.V311, mqtt.V5} {
			away, present, p := connectMQTT(t, address, v, "away", kept), connectMQTT(t, address, v, "present"), connectMQTT(t, address, v, "p")
			away.subscribe("t:1", "news:0")
			present.subscribe("t:1")
			away.leave()
			p.send("news=n1/1", "news=n2/1", "t=m1/1", "t=m2/2", "t=m3/1", "t=m4/2", "t=m5/1")
			present.wantMessages("t=m1/1 t=m2/1 t=m3/1 t=m4/1 t=m5/1")
			away = connectMQTT(t, address, v, "away", kept)
			away.wantMessages("t=m1/1 t=m2/1")
			p.send("t=m6/1")
			away.wantMessages("t=m6/1")
			away.leave()
		}
	}
}
