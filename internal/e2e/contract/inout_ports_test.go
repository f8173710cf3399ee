package contract

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/stomptest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	sn "github.com/millrace-mq/millrace/internal/wire/snwire"
)

// port is a way in and out. Its name is that of its front end.
type port struct {
	name   string
	fields string // that the protocol can express

	// send returns nil once the broker has confirmed the message. It does not run in the test's goroutine.
	send func(*trip, letter) error
	// subscribe makes a session that collects the trip's messages. If it is nil, they wait in the trip's queue.
	subscribe func(*trip)
	receive   func(*trip) (next func() letter)

	onlyStreams, readsStreams bool
}

const (
	textFields = "ttl content-type correlation-id text empty integer boolean"
	flatFields = textFields + " content-encoding priority timestamp"
	allFields  = flatFields + " amqp-message-id float list table"
)

var ports = []port{
	{name: "amqp091", fields: allFields, send: send091, receive: receive091, readsStreams: true},
	{name: "amqp1", fields: flatFields + " amqp-message-id float", send: send1, receive: receive1, readsStreams: true},
	{name: "amqp010", fields: flatFields + " float list table", send: send010, receive: receive010},
	{name: "streams", fields: flatFields + " amqp-message-id float", send: sendToStream, receive: receiveFromStream, readsStreams: true, onlyStreams: true},
	{name: "stomp", fields: flatFields + " amqp-message-id", send: sendSTOMP, receive: receiveSTOMP, readsStreams: true},
	{name: "http", fields: allFields, send: sendHTTP, receive: receiveHTTP},
	mqttPort("mqtt", mqtt.V5, textFields),
	mqttPort("mqtt 3.1.1", mqtt.V311, ""),
	{name: "mqttsn", send: sendSN, subscribe: subscribeSN, receive: receiveSN},
}

// dial connects to a listener until the test ends.
func (r *trip) dial(network, flag string) (net.Conn, error) {
	socket, err := net.Dial(network, r.addresses[flag])
	if err == nil {
		r.t.Cleanup(func() { socket.Close() })
	}
	return socket, err
}

func (r *trip) dialSTOMP() (*stomptest.Conn, error) {
	socket, err := r.dial("tcp", "stomp")
	if err != nil {
		return nil, err
	}
	c := stomptest.New(socket, brokertest.Timeout)
	return c, c.LogIn("guest", "guest", "/")
}

func sendSTOMP(r *trip, l letter) error {
	c, err := r.dialSTOMP()
	if err != nil {
		return err
	}
	headers := []string{"destination", "/topic/" + r.name, "persistent", "true"}
	for _, fields := range []map[string]any{l.properties, l.headers} {
		for name, value := range fields {
			headers = append(headers, name, fmt.Sprint(value))
		}
	}
	if l.ttl > 0 {
		headers = append(headers, "expiration", fmt.Sprint(l.ttl.Milliseconds()))
	}
	return c.Call("SEND", l.body, headers...)
}

func receiveSTOMP(r *trip) func() letter {
	c, err := r.dialSTOMP()
	r.check(err)
	headers := []string{"destination", "/amq/queue/" + r.name, "id", "s", "ack", "client", "prefetch-count", "10"}
	if r.stream {
		headers = append(headers, "x-stream-offset", "first")
	}
	r.check(c.Call("SUBSCRIBE", "", headers...))
	return func() letter {
		f, err := c.Receive()
		r.check(err)
		fields := map[string]any{}
		for name, value := range f.Headers {
			fields[name] = value
		}
		ack := func() { r.check(c.Call("ACK", "", "id", f.Headers["ack"])) }
		return letter{body: f.Body, ack: ack, properties: fields, headers: fields}
	}
}

var jsonName = strings.NewReplacer("amqp-", "", "-", "_")

func sendHTTP(r *trip, l letter) error {
	headers := map[string]any{}
	maps.Copy(headers, l.headers)
	properties := map[string]any{"delivery_mode": 2, "headers": headers}
	for name, value := range l.properties {
		properties[jsonName.Replace(name)] = value
	}
	if l.ttl > 0 {
		properties["expiration"] = fmt.Sprint(l.ttl.Milliseconds())
	}
	body, _ := json.Marshal(map[string]any{ // these types cannot fail
		"routing_key": r.name, "properties": properties, "payload": base64.StdEncoding.EncodeToString([]byte(l.body)), "payload_encoding": "base64",
	})
	_, err := r.request("POST /api/exchanges/%2F/amq.topic/publish " + string(body))
	return err
}

func receiveHTTP(r *trip) func() letter {
	return func() letter {
		answer, err := r.request("POST /api/queues/%2F/" + r.name + `/get {"count":1,"ackmode":"ack_requeue_false","encoding":"base64"}`)
		var got [1]struct {
			Payload    []byte
			Properties map[string]any
		}
		decoder := json.NewDecoder(strings.NewReader(answer))
		decoder.UseNumber()
		r.check(cmp.Or(err, decoder.Decode(&got)))
		l := letter{body: string(got[0].Payload), properties: map[string]any{}}
		for name := range richLetter.properties {
			l.properties[name] = got[0].Properties[jsonName.Replace(name)]
		}
		l.headers, _ = got[0].Properties["headers"].(map[string]any)
		return l
	}
}

var mqttProperties = map[string]mqtt.PropertyID{"content-type": mqtt.ContentType, "correlation-id": mqtt.CorrelationData}

func mqttPort(name string, v mqtt.Version, fields string) port {
	resume := func(r *trip) *mqtttest.Client {
		socket, err := r.dial("tcp", "mqtt")
		r.check(err)
		c := mqtttest.NewClient(r.t, socket, v, brokertest.Timeout)
		c.Connect(r.name, mqtttest.Stored)
		return c
	}
	return port{
		name: name, fields: fields,
		send: func(r *trip, l letter) error { return sendMQTT(r, v, l) },
		subscribe: func(r *trip) {
			c := resume(r)
			c.Subscribe(mqtttest.Filter(r.name, 1))
			c.Disconnect()
		},
		receive: func(r *trip) func() letter {
			c := resume(r)
			return func() letter {
				m := c.Message()
				l := letterOfMQTT(m)
				l.ack = func() { c.Ack(mqtt.PUBACK, m.ID) }
				return l
			}
		},
	}
}

func sendMQTT(r *trip, v mqtt.Version, l letter) error {
	m := mqtt.Publish{Topic: []byte(r.name), QoS: 1, ID: 1, Payload: []byte(l.body)}
	for name, value := range l.properties {
		m.Properties = m.Properties.AppendText(mqttProperties[name], fmt.Append(nil, value))
	}
	for name, value := range l.headers {
		m.Properties = m.Properties.AppendPair([]byte(name), fmt.Append(nil, value))
	}
	if l.ttl > 0 && v == mqtt.V5 {
		m.Properties = m.Properties.AppendNumber(mqtt.MessageExpiry, uint32(l.ttl/time.Second))
	}
	socket, err := r.dial("tcp", "mqtt")
	if err != nil {
		return err
	}
	c := mqtttest.New(socket, v, brokertest.Timeout)
	_, err = c.Handshake("sender " + r.name)
	if err = cmp.Or(err, c.Write(c.PublishPacket(m))); err != nil {
		return err
	}
	answer, err := c.Read()
	if err != nil {
		return err
	}
	if code, _, err := c.Reason(answer); err != nil || code != 0 {
		return cmp.Or(err, fmt.Errorf("refused with %v", code))
	}
	return nil
}

func letterOfMQTT(m mqtt.Publish) letter {
	l := letter{body: string(m.Payload), properties: map[string]any{}, headers: map[string]any{}}
	for name, id := range mqttProperties {
		l.properties[name], _ = m.Properties.Text(id)
	}
	for p := range m.Properties.All() {
		if p.ID == mqtt.UserProperty {
			l.headers[string(p.Text)] = p.Value
		}
	}
	return l
}

// sensor is an MQTT-SN client.
type sensor struct{ net.Conn }

// sensors take turns, because a burst of large datagrams would overflow the broker's socket.
var sensors = make(chan struct{}, 1)

func (r *trip) dialSN(id string, flags sn.Flags) (s sensor, err error) {
	if s.Conn, err = r.dial("udp", "mqtt-sn"); err == nil {
		err = s.ask(sn.Packet{Type: sn.Connect, Flags: flags, Code: sn.ProtocolID, Duration: 600, Data: id}, sn.ConnAck)
	}
	return s, err
}

func (s sensor) write(p sn.Packet) error {
	_, err := s.Write(p.Append(nil))
	return err
}

func (s sensor) read() (sn.Packet, error) {
	buffer := make([]byte, 64<<10)
	_ = s.SetReadDeadline(time.Now().Add(brokertest.Timeout)) // Read reports a closed socket
	n, err := s.Read(buffer)
	p, _ := sn.Parse(buffer[:n])
	return p, err
}

func (s sensor) ask(p sn.Packet, want sn.Type) error {
	if err := s.write(p); err != nil {
		return err
	}
	got, err := s.read()
	if err == nil && (got.Type != want || got.Code != sn.Accepted) {
		err = fmt.Errorf("the answer is %+v", got)
	}
	return err
}

func sendSN(r *trip, l letter) error {
	sensors <- struct{}{}
	defer func() { <-sensors }()
	s, err := r.dialSN("sender "+r.name, sn.Clean)
	if err != nil {
		return err
	}
	return s.ask(sn.Packet{Type: sn.Publish, Flags: sn.QoS1 | sn.Short, Topic: uint16(r.name[0])<<8 | uint16(r.name[1]), ID: 1, Data: l.body}, sn.PubAck)
}

func subscribeSN(r *trip) {
	s, err := r.dialSN(r.name, 0)
	r.check(err)
	r.check(s.ask(sn.Packet{Type: sn.Subscribe, Flags: sn.QoS1 | sn.Short, ID: 1, Data: r.name}, sn.SubAck))
	r.check(s.ask(sn.Packet{Type: sn.Disconnect}, sn.Disconnect))
}

func receiveSN(r *trip) func() letter {
	s, err := r.dialSN(r.name, 0)
	r.check(err)
	return func() letter {
		p, err := s.read()
		r.check(cmp.Or(err, s.write(sn.Packet{Type: sn.PubAck, Topic: p.Topic, ID: p.ID})))
		return letter{body: p.Data}
	}
}
