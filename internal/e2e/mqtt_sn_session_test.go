package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	sn "github.com/millrace-mq/millrace/internal/wire/snwire"
)

// connectWithWill leaves the client ID as a retained will on lost/ID.
func (s *sensor) connectWithWill(id string) *sensor {
	s.ask(sn.Packet{Type: sn.Connect, Flags: sn.Will, Code: sn.ProtocolID, Duration: 600, Data: id}, sn.WillTopicReq)
	s.ask(sn.Packet{Type: sn.WillTopic, Flags: sn.QoS1 | sn.Retain, Data: "lost/" + id}, sn.WillMsgReq)
	s.ask(sn.Packet{Type: sn.WillMsg, Data: id}, sn.ConnAck)
	return s
}

func (s *sensor) sleep(seconds uint16) {
	s.ask(sn.Packet{Type: sn.Disconnect, Duration: seconds}, sn.Disconnect)
}

func (s *sensor) wantOnWaking(id string, want ...mqttMessage) {
	s.t.Helper()
	s.id = id
	if got := s.fetch(len(want)); !slices.Equal(got, want) {
		s.t.Errorf("%s got %q, want %q", id, got, want)
	}
}

// checkSensorsSurvive interrupts a broker that has a sleeper, a disconnected sensor, and a sleeper that never wakes. interrupt returns
// the next gateway and an MQTT address.
func checkSensorsSurvive(t *testing.T, b *brokertest.Broker, interrupt func() (*brokertest.Broker, string)) {
	topics := map[string]uint16{}
	for id, sleep := range map[string]uint16{"asleep": 600, "away": 0} {
		s := newSensor(t, b).connectWithWill(id)
		topics[id] = s.ask(sn.Packet{Type: sn.Register, ID: 1, Data: "meter/" + id}, sn.RegAck).Topic
		s.ask(sn.Packet{Type: sn.Subscribe, Flags: sn.QoS1, ID: 2, Data: "set/+"}, sn.SubAck)
		s.sleep(sleep)
	}
	newSensor(t, b).connectWithWill("dead").sleep(2)
	b, address := interrupt()
	hub := dialPeer(t, address, "", "hub", nil)
	hub.subscribe("lost/#", "meter/#")
	if early := hub.receivedBefore("lost/dead"); len(early) > 0 {
		t.Errorf("got the wills %q", early)
	}
	hub.publish("set/all", "on", false)
	for id, topic := range topics {
		s := newSensor(t, b)
		if id == "away" {
			s.connect(id, 0).sleep(600)
		}
		s.wantOnWaking(id, mqttMessage{"set/all", "on"})
		s.ask(sn.Packet{Type: sn.Publish, Flags: sn.QoS1, Topic: topic, ID: 3, Data: "7"}, sn.PubAck)
		s.sleep(1)
		if got := hub.receivedBefore("lost/" + id); !slices.Equal(got, []mqttMessage{{"meter/" + id, "7"}}) {
			t.Errorf("got %q before the will of %s", got, id)
		}
	}
}

func TestSensorSessionsSurviveARestartAndAKill(t *testing.T) {
	t.Parallel()
	for _, kill := range []bool{false, true} {
		t.Run(fmt.Sprint("kill=", kill), func(t *testing.T) {
			b, _ := startGateway(t)
			checkSensorsSurvive(t, b, func() (*brokertest.Broker, string) {
				if kill {
					b.Kill()
				} else {
					b.Stop()
				}
				address := brokertest.FreeAddress(t, "127.0.0.1")
				return brokertest.Start(t, b.Dir, append([]string{"--mqtt", address}, withMQTTSN...)...), address
			})
		})
	}
}

func TestClusterKeepsSensorSessionsThroughAFailover(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, append([]string{"--mqtt-will-grace", "1s"}, withMQTTSN...)...)
	checkSensorsSurvive(t, c.Follower(t).Broker, func() (*brokertest.Broker, string) {
		c.Leader(t).Kill()
		address := c.Leader(t).MQTT
		return c.Follower(t).Broker, address
	})
}

func TestSleepersAtOneAddressGetTheirOwnMessages(t *testing.T) {
	b, hub := startGateway(t)
	s, ids := newSensor(t, b), []string{"east", "west"}
	for _, id := range ids {
		s.connect(id, 0).subscribeAndSleep(id + "/#")
		hub.publish(id+"/set", "open", false)
	}
	for _, id := range ids {
		s.wantOnWaking(id, mqttMessage{id + "/set", "open"})
	}
	s.ask(sn.Packet{Type: sn.PingReq, Data: "stranger"}, sn.Disconnect)
	if sessions := b.Operate(t, "mqtt", "sessions"); strings.Contains(sessions, "stranger") {
		t.Errorf("a PINGREQ has made a session:\n%s", sessions)
	}
}

func TestMessagesExpireWhileTheirSensorSleeps(t *testing.T) {
	b, hub := startGateway(t)
	b.Operate(t, "policy", "set", "brief", "^mqtt-subscription-valve", "message-ttl=100")
	s := newSensor(t, b).connect("valve", 0)
	s.ask(sn.Packet{Type: sn.Subscribe, Flags: sn.QoS1, ID: 1, Data: "set/+"}, sn.SubAck)
	hub.publish("set/a", "on its way", false)
	s.sleep(600)
	hub.publish("set/a", "during the sleep", false)
	awaitBridge(t, b, "queue show mqtt-subscription-valveqos1 --json", `"messages":0`)
	s.wantOnWaking("valve")
}

func TestSensorMayRegisterMoreThanAMessageHolds(t *testing.T) {
	t.Parallel()
	flags := append([]string{"--max-message-size", "1024"}, withMQTTSN...)
	b := brokertest.Start(t, t.TempDir(), flags...)
	s, last := newSensor(t, b).connect("many", 0), uint16(0)
	for n := range 256 {
		last = s.ask(sn.Packet{Type: sn.Register, ID: 1, Data: fmt.Sprintf("%0255d", n)}, sn.RegAck).Topic
	}
	b.Kill()
	s = newSensor(t, brokertest.Start(t, b.Dir, flags...)).connect("many", 0)
	if a := s.ask(sn.Packet{Type: sn.Publish, Flags: sn.QoS1, Topic: last, ID: 1}, sn.PubAck); a.Code != sn.Accepted {
		t.Errorf("got %+v", a)
	}
}
