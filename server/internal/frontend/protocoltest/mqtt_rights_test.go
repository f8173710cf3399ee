package protocoltest_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

var asAnn, asEve = login("ann", "ann"), login("eve", "eve")

// newSharedSite returns a site on which ann and eve may do everything.
func newSharedSite(t *testing.T, cfg server.Config) *site {
	t.Parallel()
	s := newSite(t, cfg)
	for _, user := range []string{"ann", "eve"} {
		s.api("PUT", "users/"+user, fmt.Sprintf(`{"password":%q,"tags":"monitoring"}`, user))
		s.permit(user, ".*")
	}
	return s
}

// permit sets all three patterns of a user's permission.
func (s *site) permit(user, names string) {
	s.t.Helper()
	s.api("PUT", "permissions/%2F/"+user, fmt.Sprintf(`{"configure":%[1]q,"write":%[1]q,"read":%[1]q}`, names))
}

func (s *site) permitTopics(user, read string) {
	s.t.Helper()
	s.api("PUT", "topic-permissions/%2F/"+user, fmt.Sprintf(`{"exchange":"amq.topic","write":".*","read":%q}`, read))
}

// refuses checks that a user gets neither the session of a client identifier nor a new one.
func (s *site) refuses(id string, user func(*mqtt.Connect)) {
	s.t.Helper()
	for _, packet := range [][]byte{hello(mqtt.V5, id, user, kept), hello(mqtt.V5, id, user)} {
		c := dial(s.t, s.address, mqtt.V5)
		c.Send(packet)
		if code := c.Connack().Code; code != mqtt.NotAuthorized {
			s.t.Fatalf("%s: CONNACK has %v", id, code)
		}
	}
}

func TestASubscriberGetsOnlyTopicsThatItMayReadNow(t *testing.T) {
	s := newSharedSite(t, server.Config{})
	var live []*mqttPeer
	for qos := range 3 {
		live = append(live, connectMQTT(t, s.address, mqtt.V5, fmt.Sprint("live", qos), asAnn))
		live[qos].subscribe(fmt.Sprint("t/#:", qos))
	}
	away := s.resume("away", false, asAnn)
	away.subscribe("t/#:1")
	s.send("t/secret")
	away.Message() // stays in flight
	away.Disconnect()
	for _, c := range live {
		c.got(1)
	}

	s.permitTopics("ann", "^t/public$")
	s.send("t/secret", "t/public")
	for qos, c := range live {
		c.expect(fmt.Sprint("t/public=x/", min(qos, 1)))
	}
	if codes := live[1].subscribe("t/#:1"); codes[0] != mqtt.NotAuthorized {
		t.Errorf("subscribing again gives %v", codes)
	}
	s.restart()
	away = s.resume("away", true, asAnn)
	away.expect("t/public=x/1")
	s.permitTopics("ann", ".*")
	s.send("t/again")
	away.expect("t/again=x/1")
}

func TestAWideFilterGetsOnlyPermittedRetainedMessages(t *testing.T) {
	s := newSharedSite(t, server.Config{})
	sender := connectMQTT(t, s.address, mqtt.V5, "sender")
	for _, topic := range []string{"a", "secret", "z"} {
		sender.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: 1, Retain: true})
	}
	s.permitTopics("ann", "^(?!secret)")
	c := connectMQTT(t, s.address, mqtt.V5, "c", asAnn)
	c.subscribe("#:1")
	c.expect("a=x/1r z=x/1r")
}

func TestLosingTheQueueEndsTheConnectionAndKeepsTheMessages(t *testing.T) {
	s := newSharedSite(t, server.Config{})
	c := s.resume("c", false, asAnn)
	c.subscribe("t:1")
	s.permit("ann", "^$")
	s.send("t")
	if d, err := mqtt.ParseDisconnect(c.Expect(mqtt.DISCONNECT), mqtt.V5); err != nil || d.Code != mqtt.NotAuthorized {
		t.Fatalf("DISCONNECT has %v, %v", d.Code, err)
	}
	s.refuses("c", asAnn)
	s.permit("ann", ".*")
	s.resume("c", true, asAnn).expect("t=x/1")
}

func TestAGroupKeepsAMessageForTheMembersThatMayReadIt(t *testing.T) {
	s := newSharedSite(t, server.Config{MQTT: server.MQTTConfig{Prefetch: 1}})
	ann, eve := s.resume("a", false, asAnn), s.resume("e", false, asEve)
	ann.subscribe("$share/g/t/#:1")
	eve.subscribe("$share/g/t/#:1")
	s.permitTopics("eve", "^t/public")
	s.send("t/1", "t/1", "t/1", "t/1")
	ann.expect("t/1=x/1 t/1=x/1 t/1=x/1 t/1=x/1")
	ann.Disconnect()
	s.send("t/2", "t/2", "t/public")
	eve.expect("t/public=x/1")
	s.resume("a", true, asAnn).expect("t/2=x/1 t/2=x/1")
}

func TestAClaimedMessageIsNotResentWithoutPermission(t *testing.T) {
	s := newSharedSite(t, server.Config{})
	c, sender := s.resume("c", false, asAnn), connectMQTT(t, s.address, mqtt.V5, "sender")
	c.subscribe("$share/g/t/#:2")
	for _, topic := range []string{"t/secret", "t/public"} {
		sender.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: 2})
		c.Message()
	}
	c.Disconnect()
	s.permitTopics("ann", "^t/public")
	s.resume("c", true, asAnn).expect("t/public=x/2")
}

func TestAnotherUserNeedsTheRightsOfASessionToTakeIt(t *testing.T) {
	s := newSharedSite(t, server.Config{})
	for id, filter := range map[string]string{"own": "pay/#:1", "member": "$share/g/pay/#:1"} {
		c := s.resume(id, false, asAnn)
		c.subscribe(filter)
		c.Disconnect()
	}
	s.send("pay/1")
	s.restart()
	publisher := connectMQTT(t, s.address, mqtt.V5, "publisher", asAnn)
	s.permitTopics("eve", "^weather/")
	s.refuses("own", asEve)
	s.refuses("member", asEve)
	s.permit("eve", "^$")
	s.refuses("member", asEve)
	s.refuses("publisher", asEve)
	publisher.Publish(mqtt.Publish{Topic: []byte("other"), QoS: 1})
	s.resume("own", true, asAnn).expect("pay/1=x/1")

	s.permit("eve", ".*")
	s.permitTopics("eve", "^pay/")
	s.resume("member", true, asEve).expect("pay/1=x/1")
}

func TestSysTopicsFollowTagsAndTopicPermissions(t *testing.T) {
	const version, uptime, clients = "$SYS/broker/version", "$SYS/broker/uptime", "$SYS/broker/clients/connected"
	s := newSharedSite(t, server.Config{MQTT: server.MQTTConfig{SysInterval: 20 * time.Millisecond}})
	s.permitTopics("ann", "^(?!.*uptime)")
	ann, guest := connectMQTT(t, s.address, mqtt.V5, "a", asAnn), connectMQTT(t, s.address, mqtt.V5, "g")
	ann.subscribe("$SYS/broker/+:0")
	if got := ann.Message(); string(got.Topic) != version { // values are sent in the order of their topics
		t.Fatalf("got %s; %s is forbidden", got.Topic, uptime)
	}
	for _, c := range []*mqttPeer{ann, guest} {
		c.subscribe(clients + ":0")
		c.got(1)
	}
	s.api("PUT", "users/ann", `{"password":"ann","tags":""}`)
	for _, n := range []string{"3", "4"} { // the second update starts after the first has been sent to all
		connectMQTT(t, s.address, mqtt.V5, n)
		guest.expect(clients + "=" + n + "/0")
	}
	ann.Send(mqtt.AppendPing(nil, mqtt.PINGREQ))
	ann.Expect(mqtt.PINGRESP)
}

func TestASilentLoginServiceLosesNoMessage(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch key := r.FormValue("routing_key"); {
		case down.Load() && key != "":
			w.WriteHeader(http.StatusServiceUnavailable)
		case key == "t.secret":
			io.WriteString(w, "deny")
		default:
			io.WriteString(w, "allow")
		}
	}))
	t.Cleanup(service.Close)
	s := newSite(t, server.Config{Logins: server.LoginConfig{
		Backends: []string{"internal", "http"}, HTTP: server.HTTPLogin{UserURL: service.URL + "/user", Timeout: time.Minute},
	}})
	c := s.resume("c", false, asAnn)
	c.subscribe("t/#:1")
	s.send("t/secret", "t/1")
	c.expect("t/1=x/1")
	c.Send(mqtt.AppendPing(nil, mqtt.PINGREQ))
	c.Expect(mqtt.PINGRESP)
	down.Store(true)
	s.send("t/2")
	c.ExpectClose(mqtt.NotAuthorized)
	down.Store(false)
	s.resume("c", true, asAnn).expect("t/2=x/1")
}

func TestQueuesOfMQTTNeedAllTopicsOverAMQP(t *testing.T) {
	const own, group = "mqtt-subscription-cqos1", "mqtt-shared-g/secret"
	s := newSharedSite(t, server.Config{})
	c := s.resume("c", false, asAnn)
	c.subscribe("secret:1", "$share/g/secret:1")
	c.Disconnect()
	s.permitTopics("eve", ".*")
	conn, err := amqp091.Dial("amqp://eve:eve@" + s.server.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	open := func() *amqp091.Channel {
		ch, err := conn.Channel()
		if err != nil {
			t.Fatal(err)
		}
		return ch
	}
	deliveries, err := open().Consume(own, "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	s.permitTopics("eve", "^(?!secret)")
	s.send("secret")
	if _, open := <-deliveries; open {
		t.Error("an existing consumer gets the message")
	}
	for _, name := range []string{own, group} {
		_, _, get := open().Get(name, true)
		_, purge := open().QueuePurge(name, false)
		_, remove := open().QueueDelete(name, false, false, false)
		for what, err := range map[string]error{"get": get, "purge": purge, "delete": remove, "bind": open().QueueBind(name, "", "amq.fanout", false, nil)} {
			if !strings.Contains(fmt.Sprint(err), "it needs access to all topics") {
				t.Errorf("%s of %s: %v", what, name, err)
			}
		}
	}
	s.resume("c", true, asAnn).expect("secret=x/1 secret=x/1")
}
