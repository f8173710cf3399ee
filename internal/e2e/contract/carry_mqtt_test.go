package contract

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// mqttWay is a row of an MQTT bridge.
type mqttWay struct {
	version, direction string
	qos                uint8
	filter             string
}

func mqttWays() (ways []wayAcross) {
	const shared = "$share/g/#"
	for _, m := range []mqttWay{
		{"5", "out", 1, "#"},
		{"5", "out", 2, "#"},
		{"5", "in", 2, "#"},
		{"3.1.1", "out", 2, "#"},
		{"3.1.1", "in", 1, "#"},
		{"5", "out", 2, shared},
		{"5", "in", 1, shared},
	} {
		w := wayAcross{name: fmt.Sprint("mqtt ", m.version, " ", m.direction, " ", m.qos), command: "bridge add mqtt", pulls: m.direction == "in", open: m.open}
		if m.filter == shared {
			w.name += " shared"
		}
		w.notFor = map[string]string{"foreign user": "MQTT messages name no user", "no route": "a topic needs no subscriber"}
		legacy := m.version != "5"
		switch {
		case w.pulls:
		case stockPeers && legacy:
			w.notFor["forbidden topic"] = "Mosquitto acks the message and drops it"
			fallthrough
		case stockPeers:
			w.notFor["full"] = "Mosquitto acks the message and drops it"
		case legacy:
			w.notFor["full"] = "the peer hangs up as for a forbidden topic, so the messages are set aside"
		}
		ways = append(ways, w)
	}
	return ways
}

// mqttEnd is a broker at one end of the bridge.
type mqttEnd struct {
	address    string
	subscribed func() bool
	forbid     func() (undo func())
	resent     func() int // nil for a broker that keeps to its window
}

func (m mqttWay) open(c *crossing) carrier {
	home, peer := c.millraceEnd(c.home), mqttEnd{}
	if stockPeers {
		peer = c.mosquittoEnd()
	} else {
		peer = c.millraceEnd(c.peer)
	}
	from, to := home, peer
	if m.direction == "in" {
		from, to = peer, home
	}
	value := settings{
		"uri":            fmt.Sprintf("mqtt://%s%%3A%[1]s:%[1]s@%s?heartbeat=2", c.vhost, c.via(peer.address)),
		"mqtt-client-id": "link", "mqtt-version": m.version, "mqtt-topics": []string{fmt.Sprint(m.filter, " ", m.direction, " ", m.qos)}, "reconnect-delay": 1,
	}
	k := carrier{forbid: to.forbid, trouble: c.bridgeTrouble, setAside: c.setAsideAtHome, retry: c.retryAtHome}
	k.put = c.mqttPublisher(from.address, m.qos)
	if stockPeers && m.direction == "out" {
		k.arrived = c.mqttSubscriber(to.address)
	} else {
		k.arrived, k.fill = c.topicQueue()
	}
	if m.qos == 1 {
		k.repeats, k.resent = bridgePrefetch, from.resent
	}
	k.start = func() {} // it gets only later messages, so it runs already
	k.change = func() {
		value["reconnect-delay"] = 2
		c.setParameter("shovel", value)
	}
	c.setParameter("shovel", value)
	c.awaitBridge()
	c.await("the subscription", from.subscribed)
	return k
}

// putUntil makes a setting at a broker, and returns how to remove it.
func (c *crossing) putUntil(s *brokertest.Site, path string, value settings) (undo func()) {
	s.Put(c.t, path, value)
	return func() {
		if err := s.Request("DELETE", path, nil, nil); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *crossing) millraceEnd(s *brokertest.Site) mqttEnd {
	c.addUser(s)
	return mqttEnd{
		address: s.Millrace.Announced(c.t, "^MQTT "),
		subscribed: func() bool {
			var bindings []settings
			return s.Request("GET", "/api/exchanges/"+c.vhost+"/amq.topic/bindings/source", nil, &bindings) == nil && len(bindings) > 0
		},
		forbid: func() func() {
			return c.putUntil(s, "/api/topic-permissions/"+c.vhost+"/"+c.vhost, settings{"exchange": "amq.topic", "write": usualTopic, "read": ".*"})
		},
	}
}

// mosquittoEnd starts a Mosquitto for the cell, because it has no virtual hosts.
func (c *crossing) mosquittoEnd() mqttEnd {
	program, err := exec.LookPath("mosquitto")
	if err != nil {
		program = "/usr/sbin/mosquitto"
	}
	folder, port := c.t.TempDir(), brokertest.FreePort(c.t)
	write := func(name, text string) (path string) {
		path = filepath.Join(folder, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			c.t.Fatal(err)
		}
		return path
	}
	conf := fmt.Sprintf("listener %d 127.0.0.1\nuser root\nallow_anonymous true\nset_tcp_nodelay true\nlog_type all\nmax_packet_size %d\nacl_file %s\n",
		port, peerLimit, write("acl", "pattern #\n"))
	p := brokertest.StartProcess(c.t, exec.Command(program, "-c", write("mosquitto.conf", conf)))
	logged := func(text string) int { return strings.Count(p.Output.String(), text) }
	c.await("the start of Mosquitto", func() bool { return logged(" running") > 0 })
	allow := func(filter string) {
		before := logged("Reloading")
		write("acl", "pattern "+filter+"\n")
		p.Signal(syscall.SIGHUP)
		c.await("the new ACL", func() bool { return logged("Reloading") > before })
	}
	return mqttEnd{
		address:    fmt.Sprint("127.0.0.1:", port),
		subscribed: func() bool { return logged("SUBACK to link") > 0 },
		forbid: func() func() {
			allow(usualTopic)
			return func() { allow("#") }
		},
		// Mosquitto 2.0.11 exceeds its window of 20 when it has a backlog, and resends every message whose ack was lost. "d1" is the DUP flag.
		resent: func() int { return logged("Sending PUBLISH to link (d1") },
	}
}

func (c *crossing) mqttClient(address, id string) *mqtttest.Client {
	client := mqtttest.DialClient(c.t, address, mqtt.V5, *carryTimeout)
	client.Connect(id, mqtttest.Login(c.vhost+":"+c.vhost, c.vhost))
	return client
}

func (c *crossing) mqttPublisher(address string, qos uint8) func(...parcel) {
	client := c.mqttClient(address, "publisher")
	return func(parcels ...parcel) {
		for _, p := range parcels {
			m := mqtt.Publish{QoS: qos, ID: 1, Topic: []byte(usualTopic), Payload: []byte(p.body())}
			if p.odd {
				m.Topic = []byte(oddTopic)
			}
			for name, value := range p.properties.Headers {
				m.Properties = m.Properties.AppendPair([]byte(name), fmt.Appendf(nil, "%.65535s", value))
			}
			if code := client.Publish(m); code.Failed() {
				c.t.Fatalf("message %d: %s", p.number, code)
			}
		}
	}
}

func (c *crossing) mqttSubscriber(address string) (arrived func() []string) {
	client := c.mqttClient(address, "subscriber")
	client.Subscribe(mqtttest.Filter("#", 0))
	return func() (bodies []string) {
		client.OnOther = func(p mqtt.Packet) bool {
			m, err := mqtt.ParsePublish(p, mqtt.V5)
			bodies = append(bodies, string(m.Payload))
			return err == nil
		}
		client.Send(mqtt.AppendPing(nil, mqtt.PINGREQ))
		client.Expect(mqtt.PINGRESP)
		return bodies
	}
}

// topicQueue collects all topics at the destination, which is a Millrace.
func (c *crossing) topicQueue() (arrived func() []string, fill func() (undo func())) {
	client := c.to.Connect(c.t, c.vhost)
	client.Declare("to", brokertest.QueueSpec{Durable: true})
	client.Bind("to", "#", "amq.topic", nil)
	return func() []string { return bodiesIn(client.Chan, "to", true) }, func() func() {
		return c.putUntil(c.to, "/api/operator-policies/"+c.vhost+"/full", settings{
			"pattern": "^to$", "apply-to": "queues", "definition": settings{"max-length": 5, "overflow": "reject-publish"},
		})
	}
}
