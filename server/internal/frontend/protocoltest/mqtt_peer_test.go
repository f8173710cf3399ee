package protocoltest_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// eventTimeout is the timeout for an expected event. silence is how long a test waits to check that nothing arrives.
const (
	eventTimeout = 10 * time.Second
	silence      = 300 * time.Millisecond
)

// startMQTT runs a server until the test ends and returns its MQTT address.
func startMQTT(t testing.TB, cfg server.Config) (s *server.Server, address string) {
	t.Helper()
	running := rig.Start(t, rig.Options{Config: cfg})
	return running.Server, running.MQTT
}

// mqttPeer is a scripted client with the notation of these tests.
type mqttPeer struct {
	*mqtttest.Client
	t testing.TB
}

func dial(t testing.TB, address string, v mqtt.Version) *mqttPeer {
	t.Helper()
	return &mqttPeer{mqtttest.DialClient(t, address, v, eventTimeout), t}
}

// hello returns a CONNECT packet whose keep alive is a minute, unless an option changes it.
func hello(v mqtt.Version, id string, options ...mqtttest.Option) []byte {
	defaults := []mqtttest.Option{func(c *mqtt.Connect) { c.KeepAlive = 60 }}
	return mqtttest.ConnectPacket(v, id, append(defaults, options...)...)
}

// Short names for the most common options.
var kept, login = mqtttest.Stored, mqtttest.Login

// subscribe subscribes to filters of the form "a/#:1" and returns the reason codes.
func (p *mqttPeer) subscribe(filters ...string) []mqtt.ReasonCode {
	p.t.Helper()
	parsed := make([]mqtt.Filter, len(filters))
	for i, f := range filters {
		name, qos, _ := strings.Cut(f, ":")
		parsed[i].Name = []byte(name)
		fmt.Sscan(qos, &parsed[i].QoS)
	}
	return p.Subscribe(parsed...)
}

// got receives and acknowledges n messages. It formats each as topic=payload/QoS, followed by r if retained and d if a
// duplicate.
func (p *mqttPeer) got(n int) string {
	p.t.Helper()
	var words []string
	for unreleased := 0; len(words) < n || unreleased > 0; {
		packet, err := p.Read()
		if err != nil {
			p.t.Fatalf("after %q: %v", words, err)
		}
		if packet.Type == mqtt.PUBREL {
			unreleased--
			a, _ := mqtt.ParseAck(packet, p.Version)
			p.Ack(mqtt.PUBCOMP, a.ID)
			continue
		}
		m, err := mqtt.ParsePublish(packet, p.Version)
		if err != nil || packet.Type != mqtt.PUBLISH {
			p.t.Fatalf("after %q: %s, %v", words, packet.Type, err)
		}
		switch m.QoS {
		case 1:
			p.Ack(mqtt.PUBACK, m.ID)
		case 2:
			unreleased++
			p.Ack(mqtt.PUBREC, m.ID)
		}
		words = append(words, described(m))
	}
	return strings.Join(words, " ")
}

func described(m mqtt.Publish) string {
	flags := ""
	if m.Retain {
		flags += "r"
	}
	if m.Dup {
		flags += "d"
	}
	return fmt.Sprintf("%s=%s/%d%s", m.Topic, m.Payload, m.QoS, flags)
}

// reset aborts the connection with a TCP reset, to simulate a network failure.
func (p *mqttPeer) reset() {
	p.Socket.(*net.TCPConn).SetLinger(0)
	p.Close()
}
