package e2e_test

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// mqttPeer is a synchronous MQTT 5.0 client. It subscribes with QoS 0, so it never has to acknowledge.
type mqttPeer struct {
	t        *testing.T
	conn     net.Conn
	input    []byte
	received []mqttMessage
}

type mqttMessage struct{ topic, payload string }

// peerPassword is the password of every user that an mqttPeer logs in as.
const peerPassword = "secret"

// dialPeer connects with a clean session. It returns nil if the broker refuses. will may be nil.
func dialPeer(t *testing.T, address, user, id string, will *mqtt.Will) *mqttPeer {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, brokertest.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	return connectPeer(t, conn, user, id, will)
}

// connectPeer is dialPeer for an open connection. An empty user sends neither a user name nor a password.
func connectPeer(t *testing.T, conn net.Conn, user, id string, will *mqtt.Will) *mqttPeer {
	t.Helper()
	t.Cleanup(func() { _ = conn.Close() })
	p := &mqttPeer{t: t, conn: conn}
	p.send(mqtt.AppendConnect(nil, &mqtt.Connect{
		Version: mqtt.V5, Clean: true, ClientID: []byte(id), Will: will,
		HasUser: user != "", User: []byte(user), HasPassword: user != "", Password: []byte(peerPassword),
	}))
	ack, err := mqtt.ParseConnack(p.await(mqtt.CONNACK), mqtt.V5)
	if p.must(err); ack.Code.Failed() {
		return nil
	}
	return p
}

func (p *mqttPeer) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *mqttPeer) send(packet []byte) {
	p.t.Helper()
	_ = p.conn.SetDeadline(time.Now().Add(brokertest.Timeout))
	_, err := p.conn.Write(packet)
	p.must(err)
}

// next reads one packet. It appends a message to p.received.
func (p *mqttPeer) next() mqtt.Packet {
	p.t.Helper()
	_ = p.conn.SetDeadline(time.Now().Add(brokertest.Timeout))
	for {
		packet, n, err := mqtt.ParsePacket(p.input, mqtt.V5, mqtt.MaxPacket)
		if p.must(err); n == 0 {
			var buf [4096]byte
			n, err = p.conn.Read(buf[:])
			p.must(err)
			p.input = append(p.input, buf[:n]...)
			continue
		}
		if p.input = p.input[n:]; packet.Type == mqtt.PUBLISH {
			m, err := mqtt.ParsePublish(packet, mqtt.V5)
			p.must(err)
			p.received = append(p.received, mqttMessage{string(m.Topic), string(m.Payload)})
		}
		return packet
	}
}

// await reads up to the next packet that is no message, which must have the given type.
func (p *mqttPeer) await(want mqtt.Type) mqtt.Packet {
	p.t.Helper()
	packet := p.next()
	for packet.Type == mqtt.PUBLISH {
		packet = p.next()
	}
	if packet.Type != want {
		p.t.Fatalf("got %v % x, want %v", packet.Type, packet.Body, want)
	}
	return packet
}

// subscribe reports whether the broker granted the first filter.
func (p *mqttPeer) subscribe(filters ...string) bool {
	p.t.Helper()
	request := &mqtt.Subscribe{ID: 1}
	for _, f := range filters {
		request.Filters = append(request.Filters, mqtt.Filter{Name: []byte(f)})
	}
	p.send(mqtt.AppendSubscribe(nil, mqtt.V5, mqtt.SUBSCRIBE, request))
	ack, err := mqtt.ParseSuback(p.await(mqtt.SUBACK), mqtt.V5)
	p.must(err)
	return !ack.Codes[0].Failed()
}

// publish sends a message with QoS 1, and reports whether the broker accepted it.
func (p *mqttPeer) publish(topic, payload string, retain bool) bool {
	p.t.Helper()
	p.send(mqtt.AppendPublish(nil, mqtt.V5, &mqtt.Publish{QoS: 1, ID: 1, Retain: retain, Topic: []byte(topic), Payload: []byte(payload)}))
	ack, err := mqtt.ParseAck(p.await(mqtt.PUBACK), mqtt.V5)
	p.must(err)
	return !ack.Code.Failed()
}

// receivedBefore waits for a message with the marker as its topic, and returns the messages before it.
func (p *mqttPeer) receivedBefore(marker string) []mqttMessage {
	p.t.Helper()
	for i := 0; ; i++ {
		for i == len(p.received) {
			p.next()
		}
		if all := p.received; all[i].topic == marker {
			p.received = all[i+1:]
			return all[:i]
		}
	}
}

// awaitAll waits until each of the messages has arrived, in any order. It ignores other messages.
func (p *mqttPeer) awaitAll(want ...mqttMessage) {
	p.t.Helper()
	missing := make(map[mqttMessage]bool)
	for _, m := range want {
		missing[m] = true
	}
	defer func() {
		if len(missing) > 0 {
			p.t.Logf("%d messages are missing: %.500s", len(missing), fmt.Sprint(missing))
		}
	}()
	for len(missing) > 0 {
		for len(p.received) == 0 {
			p.next()
		}
		delete(missing, p.received[0])
		p.received = p.received[1:]
	}
}

// leaveWithWill disconnects so that the broker publishes the will, and waits until the broker has closed the connection.
func (p *mqttPeer) leaveWithWill() {
	p.t.Helper()
	p.send(mqtt.AppendDisconnect(nil, mqtt.V5, &mqtt.Disconnect{Code: mqtt.DisconnectWithWill}))
	_, _ = io.Copy(io.Discard, p.conn)
	_ = p.conn.Close()
}
