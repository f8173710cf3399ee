package e2e_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	sn "github.com/millrace-mq/millrace/internal/wire/snwire"
)

var withMQTTSN = []string{"--mqtt-sn", "127.0.0.1:0", "--mqtt-sn-user", "guest", "--mqtt-sn-pass", "guest", "--mqtt-sn-topics", "7=plant/door"}

// sensor is an MQTT-SN client.
type sensor struct {
	t      *testing.T
	socket net.Conn
	id     string     // unless empty, it is sent with each PINGREQ
	noise  *rand.Rand // unless nil, loses, repeats and delays datagrams
	late   []sn.Packet
}

func newSensor(t *testing.T, b *brokertest.Broker) *sensor {
	socket, err := net.Dial("udp", b.MQTTSNAddress(t))
	check(t, err)
	t.Cleanup(func() { socket.Close() })
	return &sensor{t: t, socket: socket}
}

// startGateway returns a broker, and an MQTT client that has subscribed to all topics.
func startGateway(t *testing.T) (*brokertest.Broker, *mqttPeer) {
	t.Parallel()
	address := brokertest.FreeAddress(t, "127.0.0.1")
	b := brokertest.Start(t, t.TempDir(), append([]string{"--mqtt", address}, withMQTTSN...)...)
	hub := dialPeer(t, address, "", "hub", nil)
	hub.subscribe("#")
	return b, hub
}

func (s *sensor) unlucky() bool { return s.noise != nil && s.noise.IntN(4) == 0 }

func (s *sensor) send(p sn.Packet) {
	if !s.unlucky() {
		_, err := s.socket.Write(p.Append(nil))
		check(s.t, err)
	}
	if s.late = append(s.late[max(len(s.late)-4, 0):], p); s.unlucky() {
		s.send(s.late[0])
	}
}

// read returns the zero packet if none comes in time.
func (s *sensor) read() (p sn.Packet) {
	patience, buffer := brokertest.Timeout, make([]byte, 1000)
	if s.noise != nil {
		patience = 20 * time.Millisecond
	}
	check(s.t, s.socket.SetReadDeadline(time.Now().Add(patience)))
	if n, err := s.socket.Read(buffer); err == nil && !s.unlucky() {
		p, _ = sn.Parse(buffer[:n])
	}
	return p
}

// ask sends a packet until it gets an answer of a type.
func (s *sensor) ask(p sn.Packet, want sn.Type) (answer sn.Packet) {
	s.t.Helper()
	s.send(p)
	brokertest.Eventually(s.t, fmt.Sprintf("an answer to %+v", p), func() bool {
		if answer = s.read(); answer.Type == 0 {
			s.send(p)
		}
		return answer.Type == want && answer.ID == p.ID
	})
	return answer
}

func (s *sensor) connect(id string, flags sn.Flags) *sensor {
	if a := s.ask(sn.Packet{Type: sn.Connect, Flags: flags, Code: sn.ProtocolID, Duration: 600, Data: id}, sn.ConnAck); a.Code != sn.Accepted {
		s.t.Fatalf("got %+v", a)
	}
	return s
}

// fetch wakes the sensor until it has a number of messages, and the gateway has no more.
func (s *sensor) fetch(count int) (got []mqttMessage) {
	topics, open := map[uint16]string{7: "plant/door"}, map[uint16]bool{}
	s.send(sn.Packet{Type: sn.PingReq, Data: s.id})
	for deadline := time.Now().Add(brokertest.Timeout); time.Now().Before(deadline); {
		switch p := s.read(); {
		case p.Type == sn.Register:
			topics[p.Topic] = p.Data
			s.send(sn.Packet{Type: sn.RegAck, Topic: p.Topic, ID: p.ID})
		case p.Type == sn.Publish:
			if !open[p.ID] {
				got = append(got, mqttMessage{topics[p.Topic], p.Data})
			}
			open[p.ID] = p.Flags.QoS() == 2
			s.send(sn.Packet{Type: map[bool]sn.Type{false: sn.PubAck, true: sn.PubRec}[open[p.ID]], Topic: p.Topic, ID: p.ID})
		case p.Type == sn.PubRel:
			delete(open, p.ID)
			s.send(sn.Packet{Type: sn.PubComp, ID: p.ID})
		case p.Type == sn.PingResp && len(got) >= count:
			return got
		case p.Type == sn.PingResp, p.Type == 0:
			s.send(sn.Packet{Type: sn.PingReq, Data: s.id})
		}
	}
	return got
}

func (s *sensor) subscribeAndSleep(filter string) {
	s.ask(sn.Packet{Type: sn.Subscribe, Flags: sn.QoS2, ID: 1, Data: filter}, sn.SubAck)
	s.ask(sn.Packet{Type: sn.Disconnect, Duration: 600}, sn.Disconnect)
}

func TestMQTTSNDeliversQoS2OnceOverABadNetwork(t *testing.T) {
	b, _ := startGateway(t)
	publisher, subscriber := newSensor(t, b).connect("publisher", sn.Clean), newSensor(t, b).connect("subscriber", sn.Clean)
	subscriber.subscribeAndSleep("plant/#")
	publisher.noise, subscriber.noise, publisher.late, subscriber.late = rand.New(rand.NewPCG(1, 1)), rand.New(rand.NewPCG(2, 2)), nil, nil
	topic := publisher.ask(sn.Packet{Type: sn.Register, ID: 1, Data: "plant/meter"}, sn.RegAck).Topic
	var want []mqttMessage
	for id := uint16(2); id < 60; id++ {
		want = append(want, mqttMessage{"plant/meter", fmt.Sprint(id)})
		publisher.ask(sn.Packet{Type: sn.Publish, Flags: sn.QoS2, Topic: topic, ID: id, Data: fmt.Sprint(id)}, sn.PubRec)
		publisher.ask(sn.Packet{Type: sn.PubRel, ID: id}, sn.PubComp)
	}
	if got := subscriber.fetch(len(want)); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestSmokeSleepingSensorKeepsItsMessagesThroughAKill(t *testing.T) {
	b, hub := startGateway(t)
	hub.publish("plant/state", "retained", true)
	newSensor(t, b).connect("sleeper", sn.Clean).subscribeAndSleep("plant/door")
	hub.publish("plant/door", "open", false)
	b.Kill()
	s := newSensor(t, brokertest.Start(t, b.Dir, withMQTTSN...))
	s.ask(sn.Packet{Type: sn.PingReq}, sn.Disconnect)
	s.connect("sleeper", 0)
	got := s.fetch(1)
	s.subscribeAndSleep("+/state")
	if got = append(got, s.fetch(1)...); !slices.Equal(got, []mqttMessage{{"plant/door", "open"}, {"plant/state", "retained"}}) {
		t.Errorf("got %q", got)
	}
}

func TestSilentSensorLeavesItsLatestWill(t *testing.T) {
	b, hub := startGateway(t)
	s := newSensor(t, b)
	s.ask(sn.Packet{Type: sn.Connect, Flags: sn.Clean | sn.Will, Code: sn.ProtocolID, Duration: 600, Data: "s"}, sn.WillTopicReq)
	s.ask(sn.Packet{Type: sn.WillTopic, Data: "old"}, sn.WillMsgReq)
	s.ask(sn.Packet{Type: sn.WillMsg, Data: "gone"}, sn.ConnAck)
	s.ask(sn.Packet{Type: sn.WillTopicUpd, Data: "new"}, sn.WillTopicResp)
	s.ask(sn.Packet{Type: sn.Disconnect, Duration: 1}, sn.Disconnect)
	if before := hub.receivedBefore("new"); len(before) > 0 {
		t.Errorf("got %q", before)
	}
}

func TestMQTTSNWorksThroughAFollower(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, withMQTTSN...)
	hub, s := dialPeer(t, c.Leader(t).MQTT, "", "hub", nil), newSensor(t, c.Follower(t).Broker)
	hub.subscribe("#")
	s.send(sn.Packet{Type: sn.Publish, Flags: sn.QoS1 | sn.QoS2 | sn.Predefined, Topic: 7, Data: "without a connection"})
	s.connect("s", sn.Clean).ask(sn.Packet{Type: sn.Publish, Flags: sn.QoS1 | sn.Short, Topic: 'a'<<8 | 'b', ID: 1, Data: "short"}, sn.PubAck)
	hub.awaitAll(mqttMessage{"plant/door", "without a connection"}, mqttMessage{"ab", "short"})
}

func TestMQTTSNHasThePermissionsOfItsUser(t *testing.T) {
	b, _ := startGateway(t)
	s := newSensor(t, b).connect("s", sn.Clean)
	b.Operate(t, "permission", "set", "guest", "^$", "^$", "^$")
	for request, answer := range map[sn.Type]sn.Type{sn.Publish: sn.PubAck, sn.Subscribe: sn.SubAck} {
		if a := s.ask(sn.Packet{Type: request, Flags: sn.QoS2 | sn.Predefined, Topic: 7, ID: 1, Data: "\x00\x07"}, answer); a.Code != sn.NotSupported {
			t.Errorf("got %+v", a)
		}
	}
	brokertest.Run(t, "serve", "--data", t.TempDir(), "--mqtt-sn", "127.0.0.1:0").WantRefusal(t, 2, "mqtt-sn-user")
}
