package permtest

import (
	"io"
	"net"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	sn "github.com/millrace-mq/millrace/internal/wire/snwire"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqttsn"
)

func mqttGatewayRows() []row {
	return []row{
		{name: "MQTT-SN: publish", needs: write | topics, effect: changes, play: publishOverUDP},
		{name: "shovel: reads MQTT topics", needs: makePolicies | subscribe, effect: shows(secretBody), readOnly: true, play: bridgeOut},
	}
}

// publishOverUDP starts a gateway of its own, because a port has only one user.
func publishOverUDP(c *cell) {
	port, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(c.t, err)
	gateway := mqttsn.New(port, mqttsn.Config{User: c.vhost + ":" + c.name, Password: c.password, Topics: map[uint16]string{1: deviceTopic}})
	defer gateway.Close()
	broker := c.dial(c.t, "mqtt")
	defer broker.Close()
	go func() {
		if link, err := gateway.Accept(); err == nil {
			defer link.Close()
			go io.Copy(broker, link)
			io.Copy(link, broker)
		}
	}()
	sensor, err := net.Dial("udp", port.LocalAddr().String())
	check(c.t, err)
	defer sensor.Close()
	ask := func(p sn.Packet) {
		buffer := make([]byte, 100)
		sensor.SetDeadline(time.Now().Add(brokertest.Timeout))
		sensor.Write(p.Append(nil))
		n, err := sensor.Read(buffer)
		check(c.t, err)
		if answer, _ := sn.Parse(buffer[:n]); answer.Type == sn.Disconnect || answer.Code != sn.Accepted {
			c.refuse("refused by the gateway")
		}
	}
	c.connect(func() {
		ask(sn.Packet{Type: sn.Connect, Flags: sn.Clean, Code: sn.ProtocolID, Data: string(c.ownClientID())})
	})
	c.begin()
	ask(sn.Packet{Type: sn.Publish, Flags: sn.QoS1 | sn.Predefined, Topic: 1, ID: 1, Data: "forged"})
}

// bridgeOut sets a bridge to a stand-in for a broker, which gets the tenant's retained message. As with other shovels, any policymaker may set it.
func bridgeOut(c *cell) {
	defer c.changed()
	far, err := net.Listen("tcp", "127.0.0.1:0")
	check(c.t, err)
	defer far.Close()
	var got brokertest.LockedBuffer
	go func() {
		if conn, err := far.Accept(); err == nil {
			defer conn.Close()
			conn.Write(mqtt.AppendConnack(nil, mqtt.V5, &mqtt.Connack{}))
			io.Copy(&got, conn)
		}
	}()
	c.begin()
	set := c.fetch("http", c.expand("PUT /api/parameters/shovel/{vhost}/played"),
		`{"value": {"uri": "mqtt://far:x@`+far.Addr().String()+`", "mqtt-client-id": "c", "mqtt-topics": ["plant/#"]}}`, c.basicAuth)
	brokertest.Eventually(c.t, "the message, or the bridge's failure", func() bool {
		return strings.Contains(got.String(), secretBody) || set.StatusCode >= 300 || c.shovelHasFailed()
	})
	c.received = append(c.received, got.String()...)
}
