package protocoltest_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

// run is one case with one protocol version. It has its own clients and topics on a server shared by all cases.
type run struct {
	testing.TB
	v       mqtt.Version
	address string
	topic   string // prefix of all topics in the case
	clients int
}

// peer dials without sending CONNECT.
func (r *run) peer() *mqttPeer { return dial(r.TB, r.address, r.v) }

// id returns a client identifier that is unique to the case.
func (r *run) id(name string) string { return strings.ReplaceAll(r.topic, "/", "-") + name }

// client connects with a new client identifier.
func (r *run) client(options ...func(*mqtt.Connect)) *mqttPeer {
	r.Helper()
	r.clients++
	return r.named(fmt.Sprint("c", r.clients), options...)
}

func (r *run) named(name string, options ...func(*mqtt.Connect)) *mqttPeer {
	r.Helper()
	p := r.peer()
	p.ConnectWith(hello(r.v, r.id(name), options...))
	return p
}

// watcher returns a client subscribed to all topics of the case.
func (r *run) watcher() *mqttPeer {
	r.Helper()
	w := r.client()
	w.subscribe(r.topic + "/#:2")
	return w
}

func (r *run) message(topic, payload string, qos uint8) mqtt.Publish {
	return mqtt.Publish{Topic: []byte(r.topic + topic), Payload: []byte(payload), QoS: qos}
}

// want compares got with want, after removing the case's topic prefix from got.
func (r *run) want(got, want string) {
	r.Helper()
	if got = strings.ReplaceAll(got, r.topic, ""); got != want {
		r.Errorf("got %q, want %q", got, want)
	}
}

func (r *run) will(retain bool, properties mqtt.Properties) func(*mqtt.Connect) {
	return func(c *mqtt.Connect) {
		c.Will = &mqtt.Will{Topic: []byte(r.topic + "/will"), Payload: []byte("lost"), QoS: 1, Retain: retain, Properties: properties}
	}
}

func number(id mqtt.PropertyID, value uint32) func(*mqtt.Connect) {
	return func(c *mqtt.Connect) { c.Properties = c.Properties.AppendNumber(id, value) }
}

func unclean(c *mqtt.Connect) { c.Clean = false }

// raw returns a copy of packet with one byte changed.
func raw(packet []byte, at int, b byte) []byte {
	packet = bytes.Clone(packet)
	packet[at] = b
	return packet
}

// cases are the black-box MQTT cases, each with the versions it applies to: 3 is 3.1, 4 is 3.1.1.
var cases = []struct {
	id, versions, what string
	run                func(*run)
}{
	{"T-01", "345", "a length of five bytes ends the connection", func(r *run) {
		p := r.peer()
		p.Send([]byte{0x10, 0xff, 0xff, 0xff, 0xff, 0x7f})
		p.ExpectClose()
	}},
	{"T-02", "345", "a first packet that is no CONNECT is not answered", func(r *run) {
		p := r.peer()
		p.Send(mqtt.AppendPing(nil, mqtt.PINGREQ))
		if _, err := p.Read(); !errors.Is(err, mqtttest.ErrClosed) {
			r.Errorf("answered, %v", err)
		}
	}},
	{"T-03", "345", "a second CONNECT ends the connection", func(r *run) {
		p := r.client()
		p.Send(hello(r.v, r.id("other")))
		p.ExpectClose(mqtt.ProtocolError)
	}},
	{"T-04", "45", "the reserved connect flag ends the connection", func(r *run) {
		p := r.peer()
		p.Send(raw(hello(r.v, r.id("a")), 9, 3))
		p.ExpectClose(mqtt.MalformedPacket)
	}},
	{"T-05", "45", "a SUBSCRIBE with wrong flags ends the connection", func(r *run) {
		p := r.client()
		p.Send(raw(p.SubscribePacket(mqtttest.Filter("a", 0)), 0, 0x80))
		p.ExpectClose(mqtt.MalformedPacket)
	}},
	{"T-06", "345", "QoS 3 ends the connection", func(r *run) {
		p := r.client()
		m := r.message("/a", "x", 1)
		m.ID = 1
		p.Send(raw(p.PublishPacket(m), 0, 0x36))
		p.ExpectClose(mqtt.MalformedPacket)
	}},
	{"T-07", "345", "topics that are no text end the connection", func(r *run) {
		for _, topic := range []string{"a\x00b", "\xed\xa0\x80"} {
			p := r.client()
			p.Send(p.PublishPacket(mqtt.Publish{Topic: []byte(topic)}))
			p.ExpectClose(mqtt.MalformedPacket)
		}
	}},
	{"T-08", "5", "a property that stands there twice ends the connection", func(r *run) {
		p, m := r.client(), r.message("/a", "x", 0)
		m.Properties = m.Properties.AppendText(mqtt.ContentType, nil).AppendText(mqtt.ContentType, nil)
		p.Send(p.PublishPacket(m))
		p.ExpectClose(mqtt.ProtocolError)
	}},
	{"T-09", "5", "a property of another packet ends the connection", func(r *run) {
		p, m := r.client(), r.message("/a", "x", 0)
		m.Properties = m.Properties.AppendNumber(mqtt.ReceiveMaximum, 1)
		p.Send(p.PublishPacket(m))
		p.ExpectClose(mqtt.MalformedPacket)
	}},
	{"T-10", "345", "packets may come in any pieces", func(r *run) {
		p := r.peer()
		for _, b := range append(hello(r.v, r.id("slow")), mqtt.AppendPing(nil, mqtt.PINGREQ)...) {
			p.Send([]byte{b})
		}
		p.Connack()
		p.Expect(mqtt.PINGRESP)
		p = r.peer()
		subscribe := mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{{Name: []byte(r.topic + "/a")}}}
		p.Send(hello(r.v, r.id("fast")), mqtt.AppendSubscribe(nil, r.v, mqtt.SUBSCRIBE, &subscribe), p.PublishPacket(r.message("/a", "x", 0)), mqtt.AppendPing(nil, mqtt.PINGREQ))
		p.Connack()
		seen := map[mqtt.Type]bool{}
		for range 3 {
			packet, _ := p.Read()
			seen[packet.Type] = true
		}
		if !seen[mqtt.SUBACK] || !seen[mqtt.PUBLISH] || !seen[mqtt.PINGRESP] {
			r.Errorf("got %v", seen)
		}
	}},
	{"T-11", "45", "a SUBSCRIBE without identifier or filter ends the connection", func(r *run) {
		for _, s := range []mqtt.Subscribe{{Filters: []mqtt.Filter{{Name: []byte("a")}}}, {ID: 1}} {
			p := r.client()
			p.Send(mqtt.AppendSubscribe(nil, r.v, mqtt.SUBSCRIBE, &s))
			p.ExpectClose(mqtt.MalformedPacket, mqtt.ProtocolError)
		}
	}},
	{"T-12", "45", "options that there are not end the connection", func(r *run) {
		for _, options := range []byte{3, 0x40} {
			p := r.client()
			packet := mqtt.AppendSubscribe(nil, r.v, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{{Name: []byte("a")}}})
			p.Send(raw(packet, len(packet)-1, options))
			p.ExpectClose()
		}
	}},
	{"T-13", "345", "unknown versions are told so, other protocols nothing", func(r *run) {
		w := r.watcher()
		for level, answer := range map[byte]string{9: "\x20\x03\x00\x84\x00", 3: "\x20\x02\x00\x01"} {
			p := r.peer()
			p.Send(raw(hello(mqtt.V311, "a"), 8, level), p.PublishPacket(r.message("/a", "x", 0)))
			p.Socket.SetReadDeadline(time.Now().Add(eventTimeout))
			got := make([]byte, 16)
			n, _ := p.Socket.Read(got)
			if string(got[:n]) != answer {
				r.Errorf("level %d: answered % X, want % X", level, got[:n], answer)
			}
		}
		p := r.peer()
		p.Send([]byte("\x10\x0c\x00\x04MQXX\x04\x02\x00\x00\x00\x00"))
		p.ExpectClose()
		w.ExpectSilence(silence)
	}},
	{"T-14", "45", "an empty client identifier is made up for", func(r *run) {
		p := r.peer()
		p.Send(hello(r.v, ""))
		a := p.Connack()
		if id, ok := a.Properties.Text(mqtt.AssignedClientID); a.Code != mqtt.Success || r.v == mqtt.V5 && (!ok || len(id) == 0) {
			r.Errorf("%v, identifier %q", a.Code, id)
		}
	}},
	{"T-15", "4", "an empty client identifier cannot keep a session", func(r *run) {
		p := r.peer()
		p.Send(hello(r.v, "", unclean))
		p.ExpectClose(mqtt.ClientIDNotValid)
	}},
	{"T-16", "5", "a client may come back with the identifier that it was given", func(r *run) {
		p := r.peer()
		p.Send(hello(r.v, "", number(mqtt.SessionExpiry, 60)))
		id, _ := p.Connack().Properties.Text(mqtt.AssignedClientID)
		name := string(id)
		p.Disconnect()
		if !r.peer().ConnectWith(hello(r.v, name, unclean)) {
			r.Error("the session is not present")
		}
	}},
	{"T-17", "345", "session present tells whether there was one", func(r *run) {
		for i, c := range []struct {
			clean, present bool
		}{{false, false}, {false, true}, {true, false}, {false, false}} {
			p := r.peer()
			options := kept
			if c.clean {
				options = func(*mqtt.Connect) {}
			}
			if got := p.ConnectWith(hello(r.v, r.id("a"), options)); got != (c.present && r.v != mqtt.V31) {
				r.Errorf("connection %d: session present %v", i, got)
			}
			p.Disconnect()
		}
	}},
	{"T-18", "45", "a session needs no subscription", func(r *run) {
		r.named("a", kept).Disconnect()
		if p := r.peer(); !p.ConnectWith(hello(r.v, r.id("a"), kept)) {
			r.Error("the session is not present")
		}
	}},
	{"T-19", "5", "a session ends when its time is over", func(r *run) {
		r.named("a", unclean, number(mqtt.SessionExpiry, 1)).Disconnect()
		r.client().ExpectSilence(2500 * time.Millisecond)
		if p := r.peer(); p.ConnectWith(hello(r.v, r.id("a"), unclean)) {
			r.Error("the session is present")
		}
	}},
	{"T-20", "5", "DISCONNECT changes how long a session is kept, unless it ends with the connection", func(r *run) {
		p := r.named("a", kept)
		p.Send(mqtt.AppendDisconnect(nil, r.v, &mqtt.Disconnect{Properties: mqtt.Properties(nil).AppendNumber(mqtt.SessionExpiry, 0)}))
		p.ExpectClose()
		if p := r.peer(); p.ConnectWith(hello(r.v, r.id("a"), unclean)) {
			r.Error("the session is present")
		}
		p = r.client()
		p.Send(mqtt.AppendDisconnect(nil, r.v, &mqtt.Disconnect{Properties: mqtt.Properties(nil).AppendNumber(mqtt.SessionExpiry, 5)}))
		p.ExpectClose(mqtt.ProtocolError)
	}},
	{"T-21", "345", "the same client identifier takes the session over", func(r *run) {
		first := r.named("a")
		second := r.named("a")
		first.ExpectClose(mqtt.SessionTakenOver)
		second.Send(mqtt.AppendPing(nil, mqtt.PINGREQ))
		second.Expect(mqtt.PINGRESP)
	}},
	{"T-22", "345", "whose session is taken over leaves a will", func(r *run) {
		w := r.watcher()
		r.named("a", r.will(false, nil))
		r.named("a")
		r.want(w.got(1), "/will=lost/1")
		w.ExpectSilence(silence)
	}},
	{"T-23", "345", "a client that is silent for too long is lost", func(r *run) {
		dialed := time.Now() // the broker's clock starts between this and the CONNACK
		p := r.client(func(c *mqtt.Connect) { c.KeepAlive = 2 })
		began := time.Now()
		p.ExpectClose(mqtt.KeepAliveTimeout)
		if took := time.Since(began); time.Since(dialed) < 2900*time.Millisecond || took > 4200*time.Millisecond {
			r.Errorf("closed after %v", took)
		}
	}},
	{"T-24", "345", "a client that sends pings stays", func(r *run) {
		p := r.client(func(c *mqtt.Connect) { c.KeepAlive = 1 })
		for range 7 {
			p.ExpectSilence(700 * time.Millisecond)
			p.Send(mqtt.AppendPing(nil, mqtt.PINGREQ))
			p.Expect(mqtt.PINGRESP)
		}
	}},
	{"T-25", "345", "a lost client leaves a will", func(r *run) {
		w := r.watcher()
		r.client(r.will(false, nil)).reset()
		r.want(w.got(1), "/will=lost/1")
	}},
	{"T-26", "345", "a client that says good-bye leaves none, unless it wants to", func(r *run) {
		w := r.watcher()
		r.client(r.will(false, nil)).Disconnect()
		w.ExpectSilence(silence)
		if r.v == mqtt.V5 {
			p := r.client(r.will(false, nil))
			p.Send(mqtt.AppendDisconnect(nil, r.v, &mqtt.Disconnect{Code: mqtt.DisconnectWithWill}))
			r.want(w.got(1), "/will=lost/1")
		}
	}},
	{"T-27", "5", "a will waits for its delay", func(r *run) {
		w := r.watcher()
		r.client(kept, r.will(false, mqtt.Properties(nil).AppendNumber(mqtt.WillDelay, 2))).reset()
		w.ExpectSilence(1700 * time.Millisecond)
		r.want(w.got(1), "/will=lost/1")
	}},
	{"T-28", "5", "a client that is back in time leaves no will", func(r *run) {
		w := r.watcher()
		r.named("a", kept, r.will(false, mqtt.Properties(nil).AppendNumber(mqtt.WillDelay, 1))).reset()
		w.ExpectSilence(silence)
		r.named("a", kept)
		w.ExpectSilence(1500 * time.Millisecond)
	}},
	{"T-29", "5", "a will does not wait for longer than its session", func(r *run) {
		w := r.watcher()
		r.client(unclean, number(mqtt.SessionExpiry, 1), r.will(false, mqtt.Properties(nil).AppendNumber(mqtt.WillDelay, 60))).reset()
		w.ExpectSilence(700 * time.Millisecond)
		r.want(w.got(1), "/will=lost/1")
	}},
	{"T-30", "345", "a will can be retained", func(r *run) {
		w := r.watcher()
		r.client(r.will(true, nil)).reset()
		r.want(w.got(1), "/will=lost/1")
		r.want(r.watcher().got(1), "/will=lost/1r")
	}},
	{"T-31", "5", "a CONNECT with a receive maximum of 0 or an authentication method is refused", func(r *run) {
		p := r.peer()
		p.Send(hello(r.v, r.id("a"), number(mqtt.ReceiveMaximum, 0)))
		p.ExpectClose(mqtt.ProtocolError)
		p = r.peer()
		p.Send(hello(r.v, r.id("a"), func(c *mqtt.Connect) { c.Properties = c.Properties.AppendText(mqtt.AuthenticationMethod, []byte("x")) }))
		p.ExpectClose(mqtt.BadAuthenticationMethod)
	}},
	{"T-32", "5", "a client gets no packet that is too large for it", func(r *run) {
		p := r.client(number(mqtt.MaximumPacketSize, 60))
		p.subscribe(r.topic + "/#:1")
		other := r.client()
		other.Publish(r.message("/a", strings.Repeat("x", 100), 1))
		other.Publish(r.message("/a", "small", 1))
		r.want(p.got(1), "/a=small/1")
	}},
	{"T-33", "345", "a subscriber gets the lesser QoS of message and subscription", func(r *run) {
		p := r.client()
		for granted := range uint8(3) {
			s := r.client()
			s.subscribe(fmt.Sprintf("%s/a:%d", r.topic, granted))
			for qos := range uint8(3) {
				p.Publish(r.message("/a", "x", qos))
				r.want(s.got(1), fmt.Sprintf("/a=x/%d", min(qos, granted)))
			}
		}
	}},
	{"T-34", "345", "a repeated publish of QoS 2 is one message", func(r *run) {
		w, p, m := r.watcher(), r.client(), r.message("/a", "x", 2)
		m.ID = 5
		p.Send(p.PublishPacket(m))
		p.ExpectAck(mqtt.PUBREC, 5)
		m.Dup = true
		p.Send(p.PublishPacket(m))
		p.ExpectAck(mqtt.PUBREC, 5)
		p.Ack(mqtt.PUBREL, 5)
		p.ExpectAck(mqtt.PUBCOMP, 5)
		r.want(w.got(1), "/a=x/2")
		w.ExpectSilence(silence)
	}},
	{"T-35", "345", "an unknown PUBREL is answered", func(r *run) {
		p := r.client()
		p.Ack(mqtt.PUBREL, 9)
		if code := p.ExpectAck(mqtt.PUBCOMP, 9).Code; r.v == mqtt.V5 && code != mqtt.PacketIDNotFound {
			r.Errorf("code %v", code)
		}
	}},
	{"T-36", "345", "a publish of QoS 2 is one message over several connections", func(r *run) {
		w, p, m := r.watcher(), r.named("a", kept), r.message("/a", "x", 2)
		m.ID = 5
		p.Send(p.PublishPacket(m))
		p.ExpectAck(mqtt.PUBREC, 5)
		p.reset()
		p = r.named("a", kept)
		m.Dup = true
		p.Send(p.PublishPacket(m))
		p.ExpectAck(mqtt.PUBREC, 5)
		p.Ack(mqtt.PUBREL, 5)
		p.ExpectAck(mqtt.PUBCOMP, 5)
		r.want(w.got(1), "/a=x/2")
		w.ExpectSilence(silence)
	}},
	{"T-37", "345", "an identifier that is free again is another message's", func(r *run) {
		w, p := r.watcher(), r.client()
		for _, qos := range []uint8{2, 1} {
			m := r.message("/a", "1", qos)
			m.ID = 5
			p.Publish(m)
			m.Payload, m.Dup = []byte("2"), true
			p.Publish(m)
			r.want(w.got(2), fmt.Sprintf("/a=1/%d /a=2/%d", qos, qos))
		}
	}},
	{"T-38", "345", "a message is sent again after a reconnect, and not before", func(r *run) {
		s := r.named("s", kept)
		s.subscribe(r.topic + "/a:1")
		r.client().Publish(r.message("/a", "x", 1))
		first := s.Message()
		s.ExpectSilence(2500 * time.Millisecond)
		s.reset()
		s = r.named("s", kept)
		again := s.Message()
		if first.Dup || !again.Dup || again.ID != first.ID || string(again.Payload) != "x" {
			r.Errorf("first %+v, then %+v", first, again)
		}
	}},
	{"T-39", "345", "a message of QoS 2 goes on where the connection was lost", func(r *run) {
		s := r.named("s", kept)
		s.subscribe(r.topic + "/a:2")
		r.client().Publish(r.message("/a", "x", 2))
		first := s.Message()
		s.reset()
		s = r.named("s", kept)
		again := s.Message()
		if !again.Dup || again.ID != first.ID {
			r.Errorf("first %+v, then %+v", first, again)
		}
		s.Ack(mqtt.PUBREC, first.ID)
		s.ExpectAck(mqtt.PUBREL, first.ID)
		s.reset()
		s = r.named("s", kept)
		s.ExpectAck(mqtt.PUBREL, first.ID)
		s.Ack(mqtt.PUBCOMP, first.ID)
		s.Send(mqtt.AppendPing(nil, mqtt.PINGREQ))
		s.Expect(mqtt.PINGRESP)
		s.reset()
		r.named("s", kept).ExpectSilence(silence)
	}},
	{"T-40", "345", "messages wait for a client that is away, in order", func(r *run) {
		s := r.named("s", kept)
		s.subscribe(r.topic + "/a:1")
		s.Disconnect()
		p, want := r.client(), []string{}
		for i := range 40 {
			p.Publish(r.message("/a", fmt.Sprint(i), 1))
			want = append(want, fmt.Sprintf("/a=%d/1", i))
		}
		r.want(r.named("s", kept).got(40), strings.Join(want, " "))
	}},
	{"T-41", "5", "a client gets no more messages at once than it wants", func(r *run) {
		s := r.client(number(mqtt.ReceiveMaximum, 1))
		s.subscribe(r.topic + "/a:1")
		p := r.client()
		p.Publish(r.message("/a", "1", 1))
		p.Publish(r.message("/a", "2", 1))
		first := s.Message()
		s.ExpectSilence(silence)
		s.Ack(mqtt.PUBACK, first.ID)
		r.want(s.got(1), "/a=2/1")
	}},
	{"T-42", "5", "a client that sends more messages at once than the server wants is cut off", func(r *run) {
		p := r.peer()
		p.Send(hello(r.v, r.id("a")))
		most, _ := p.Connack().Properties.Number(mqtt.ReceiveMaximum)
		var all []byte
		for id := range uint16(most + 1) {
			m := r.message("/a", "x", 2)
			m.ID = id + 1
			all = append(all, p.PublishPacket(m)...)
		}
		p.Send(all)
		p.ExpectClose(mqtt.ReceiveMaximumExceeded)
	}},
	{"T-43", "5", "a topic alias stands for the topic given last", func(r *run) {
		w, p := r.watcher(), r.client()
		for _, topic := range []string{"/a", "", "/b", ""} {
			m := r.message(topic, "x", 0)
			if topic == "" {
				m.Topic = nil
			}
			m.Properties = m.Properties.AppendNumber(mqtt.TopicAlias, 1)
			p.Send(p.PublishPacket(m))
		}
		r.want(w.got(4), "/a=x/0 /a=x/0 /b=x/0 /b=x/0")
	}},
	{"T-44", "5", "wrong topic aliases end the connection", func(r *run) {
		for alias, code := range map[uint32]mqtt.ReasonCode{3: mqtt.ProtocolError, 0: mqtt.TopicAliasInvalid, 60_000: mqtt.TopicAliasInvalid} {
			p := r.client()
			p.Send(p.PublishPacket(mqtt.Publish{Properties: mqtt.Properties(nil).AppendNumber(mqtt.TopicAlias, alias)}))
			p.ExpectClose(code)
		}
	}},
	{"T-45", "5", "messages expire, and tell what is left", func(r *run) {
		s := r.named("s", kept)
		s.subscribe(r.topic + "/a:1")
		s.Disconnect()
		p := r.client()
		for _, expiry := range []uint32{1, 20} {
			m := r.message("/a", fmt.Sprint(expiry), 1)
			m.Properties = m.Properties.AppendNumber(mqtt.MessageExpiry, expiry)
			p.Publish(m)
		}
		p.ExpectSilence(2300 * time.Millisecond)
		m := r.named("s", kept).Message()
		if left, _ := m.Properties.Number(mqtt.MessageExpiry); string(m.Payload) != "20" || left < 17 || left > 18 {
			r.Errorf("got %s with %d s left", m.Payload, left)
		}
	}},
	{"T-46", "5", "properties arrive as they were sent", func(r *run) {
		w, m := r.watcher(), r.message("/a", "x", 1)
		m.Properties = m.Properties.AppendNumber(mqtt.PayloadFormat, 1).AppendText(mqtt.ContentType, []byte("text/ü")).
			AppendText(mqtt.ResponseTopic, []byte("re/ply")).AppendText(mqtt.CorrelationData, []byte{0, 255}).
			AppendPair([]byte("b"), []byte("1")).AppendPair([]byte("a"), []byte("2")).AppendPair([]byte("b"), []byte("3"))
		r.client().Publish(m)
		if got := w.Message().Properties; !bytes.Equal(got, m.Properties) {
			r.Errorf("got % X, want % X", got, m.Properties)
		}
	}},
	{"T-47", "345", "topics with wildcards, or none, end the connection", func(r *run) {
		for _, topic := range []string{"a/+", "a/#", ""} {
			p := r.client()
			p.Send(p.PublishPacket(mqtt.Publish{Topic: []byte(topic)}))
			p.ExpectClose()
		}
	}},
	{"T-48", "5", "a publisher is told that nobody has subscribed", func(r *run) {
		_, r.address = startMQTT(r.TB, server.Config{}) // without the subscribers of other cases
		if code := r.client().Publish(r.message("/a", "x", 1)); code != mqtt.NoMatchingSubscribers {
			r.Errorf("code %v", code)
		}
	}},
	{"T-49", "5", "a subscription identifier from a publisher ends the connection", func(r *run) {
		p, m := r.client(), r.message("/a", "x", 0)
		m.Properties = m.Properties.AppendNumber(mqtt.SubscriptionID, 1)
		p.Send(p.PublishPacket(m))
		p.ExpectClose(mqtt.ProtocolError)
	}},
	{"T-50", "5", "a message that the client refuses does not come again", func(r *run) {
		s := r.named("s", kept)
		s.subscribe(r.topic + "/a:1")
		r.client().Publish(r.message("/a", "x", 1))
		m := s.Message()
		s.Send(mqtt.AppendAck(nil, r.v, mqtt.Ack{Type: mqtt.PUBACK, ID: m.ID, Code: mqtt.ImplementationError}), mqtt.AppendPing(nil, mqtt.PINGREQ))
		s.Expect(mqtt.PINGRESP)
		s.reset()
		r.named("s", kept).ExpectSilence(silence)
	}},
	{"T-51", "345", "a retained message is there for those who come later, until it is deleted", func(r *run) {
		p, m := r.client(), r.message("/a", "x", 1)
		m.Retain = true
		p.Publish(m)
		r.want(r.watcher().got(1), "/a=x/1r")
		m.Payload = nil
		p.Publish(m)
		r.watcher().ExpectSilence(silence)
	}},
	{"T-52", "345", "wildcards find retained messages", func(r *run) {
		p := r.client()
		for _, topic := range []string{"/t", "/t/a/b"} {
			m := r.message(topic, "x", 1)
			m.Retain = true
			p.Publish(m)
		}
		s := r.client()
		s.subscribe(r.topic + "/t/#:0")
		r.want(s.got(2), "/t=x/0r /t/a/b=x/0r")
		s.subscribe(r.topic + "/t/+/b:0")
		r.want(s.got(1), "/t/a/b=x/0r")
		s.ExpectSilence(silence)
	}},
	{"T-53", "345", "who has subscribed gets retained messages like others", func(r *run) {
		w, p, m := r.watcher(), r.client(), r.message("/a", "x", 1)
		m.Retain = true
		p.Publish(m)
		m.Payload = nil
		p.Publish(m)
		r.want(w.got(2), "/a=x/1 /a=/1")
	}},
	{"T-54", "5", "the retain flag stays if the subscriber wants that", func(r *run) {
		s := r.client()
		s.SubscribeWith(mqtt.Subscribe{Filters: []mqtt.Filter{{Name: []byte(r.topic + "/a"), Options: mqtt.Options{RetainAsPublished: true}}}})
		p, m := r.client(), r.message("/a", "x", 0)
		m.Retain = true
		p.Send(p.PublishPacket(m))
		m.Retain = false
		p.Send(p.PublishPacket(m))
		r.want(s.got(2), "/a=x/0r /a=x/0")
	}},
	{"T-55", "345", "a subscriber decides whether it gets retained messages", func(r *run) {
		p, m := r.client(), r.message("/a", "x", 1)
		m.Retain = true
		p.Publish(m)
		if r.v != mqtt.V5 {
			s := r.client()
			for range 3 {
				s.subscribe(r.topic + "/a:1")
				r.want(s.got(1), "/a=x/1r")
			}
			return
		}
		subscribe := func(s *mqttPeer, handling uint8) {
			s.SubscribeWith(mqtt.Subscribe{Filters: []mqtt.Filter{{Name: []byte(r.topic + "/a"), Options: mqtt.Options{QoS: 1, RetainHandling: handling}}}})
		}
		s := r.client()
		subscribe(s, 2)
		s.ExpectSilence(silence)
		subscribe(s, 0)
		r.want(s.got(1), "/a=x/1r")
		subscribe(s, 1)
		s.ExpectSilence(silence)
		s = r.client()
		subscribe(s, 1)
		r.want(s.got(1), "/a=x/1r")
	}},
	{"T-56", "5", "retained messages expire", func(r *run) {
		p, m := r.client(), r.message("/a", "x", 1)
		m.Retain, m.Properties = true, m.Properties.AppendNumber(mqtt.MessageExpiry, 1)
		p.Publish(m)
		p.ExpectSilence(2300 * time.Millisecond)
		r.watcher().ExpectSilence(silence)
	}},
	{"T-57", "345", "the last retained message is kept", func(r *run) {
		p := r.client()
		for i := 1; i <= 3; i++ {
			m := r.message("/a", fmt.Sprint(i), 1)
			m.Retain = i < 3
			p.Publish(m)
		}
		s := r.watcher()
		r.want(s.got(1), "/a=2/1r")
		s.ExpectSilence(silence)
	}},
	{"T-58", "345", "filters match whole levels", func(r *run) {
		p := r.client()
		for _, c := range []struct{ filter, matches, not string }{
			{"/a/#", "/a /a/ /a/b /a/b/c", "/ab /x/a"},
			{"/a/+", "/a/ /a/b", "/a /a/b/c"},
			{"/+/a", "//a /b/a", "/a"},
			{"/a/+/#", "/a/b /a/b/c", "/a"},
			{"/+", "/a /", "//a /a/"},
		} {
			s := r.client()
			s.subscribe(r.topic + c.filter + ":0")
			var want []string
			for _, topic := range strings.Fields(c.not + " " + c.matches) {
				p.Publish(r.message(topic, "x", 0))
			}
			for _, topic := range strings.Fields(c.matches) {
				want = append(want, topic+"=x/0")
			}
			r.want(s.got(len(want)), strings.Join(want, " "))
		}
	}},
	{"T-59", "345", "wildcards do not find topics that begin with a dollar", func(r *run) {
		_, r.address = startMQTT(r, server.Config{}) // a separate server, because other cases publish too
		s, p := r.client(), r.client()
		s.subscribe("#:0", "+/broker/#:0")
		p.Publish(mqtt.Publish{Topic: []byte("$mine/broker/x"), Payload: []byte("x")})
		p.Publish(r.message("/x", "x", 0))
		r.want(s.got(1), "/x=x/0")
		s.ExpectSilence(silence)
	}},
	{"T-60", "345", "wrong filters are refused one by one", func(r *run) {
		codes := r.client().subscribe("a#", "a/#/b", "a+", "a/+b", "#/a", "", r.topic+"/good:1")
		for i, code := range codes {
			if code.Failed() == (i == len(codes)-1) {
				r.Errorf("filter %d: %v", i, code)
			}
		}
	}},
	{"T-61", "345", "filters that overlap give one copy with the highest QoS", func(r *run) {
		s := r.client()
		s.subscribe(r.topic+"/t/#:1", r.topic+"/t/+:0")
		r.client().Publish(r.message("/t/a", "x", 1))
		r.want(s.got(1), "/t/a=x/1")
		s.ExpectSilence(silence)
	}},
	{"T-62", "5", "a message tells all subscription identifiers", func(r *run) {
		s := r.client()
		for filter, id := range map[string]uint32{"/t/#": 7, "/t/+": 300_000} {
			s.SubscribeWith(mqtt.Subscribe{
				Properties: mqtt.Properties(nil).AppendNumber(mqtt.SubscriptionID, id), Filters: []mqtt.Filter{{Name: []byte(r.topic + filter)}},
			})
		}
		r.client().Publish(r.message("/t/a", "x", 1))
		sum := uint32(0)
		for p := range s.Message().Properties.All() {
			sum += p.Number
		}
		if sum != 300_007 {
			r.Errorf("the sum of the identifiers is %d", sum)
		}
	}},
	{"T-63", "345", "a filter that is subscribed again replaces the one before", func(r *run) {
		s := r.client()
		s.subscribe(r.topic + "/a:0")
		s.subscribe(r.topic + "/a:1")
		r.client().Publish(r.message("/a", "x", 1))
		r.want(s.got(1), "/a=x/1")
		s.ExpectSilence(silence)
	}},
	{"T-64", "5", "a client need not get its own messages", func(r *run) {
		s := r.client()
		s.SubscribeWith(mqtt.Subscribe{Filters: []mqtt.Filter{{Name: []byte(r.topic + "/a"), Options: mqtt.Options{NoLocal: true}}}})
		s.Publish(r.message("/a", "own", 0))
		r.client().Publish(r.message("/a", "foreign", 0))
		r.want(s.got(1), "/a=foreign/0")
	}},
	{"T-65", "5", "each message goes to one member of a group, and to all others", func(r *run) {
		p, m := r.client(), r.message("/kept", "x", 1)
		m.Retain = true
		p.Publish(m)
		members := []*mqttPeer{r.client(), r.client(), r.client()}
		for _, s := range members {
			s.subscribe("$share/g/" + r.topic + "/#:1")
		}
		w := r.watcher()
		r.want(w.got(1), "/kept=x/1r")
		for i := range 12 {
			p.Publish(r.message("/a", fmt.Sprint(i), 1))
		}
		w.got(12)
		seen := map[string]int{}
		for _, s := range members {
			for {
				packet, err := s.ReadWithin(silence)
				if err != nil {
					if errors.Is(err, mqtttest.ErrClosed) {
						r.Error("closed")
					}
					break
				}
				one, _ := mqtt.ParsePublish(packet, r.v)
				s.Ack(mqtt.PUBACK, one.ID)
				seen[string(one.Payload)]++
			}
		}
		if len(seen) != 12 || seen["x"] > 0 {
			r.Errorf("the group got %v", seen)
		}
		for payload, n := range seen {
			if n != 1 {
				r.Errorf("%s came %d times", payload, n)
			}
		}
	}},
	{"T-66", "5", "wrong shared subscriptions are refused", func(r *run) {
		for i, code := range r.client().subscribe("$share/g", "$share//a", "$share/g/", "$share/+/a") {
			if !code.Failed() {
				r.Errorf("filter %d: %v", i, code)
			}
		}
		p := r.client()
		p.Send(mqtt.AppendSubscribe(nil, r.v, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{{Name: []byte("$share/g/a"), Options: mqtt.Options{NoLocal: true}}}}))
		p.ExpectClose(mqtt.ProtocolError)
	}},
	{"T-67", "345", "nothing comes for what is unsubscribed", func(r *run) {
		s := r.client()
		s.subscribe(r.topic + "/a:1")
		s.Send(mqtt.AppendSubscribe(nil, r.v, mqtt.UNSUBSCRIBE, &mqtt.Subscribe{ID: 2, Filters: []mqtt.Filter{{Name: []byte(r.topic + "/a")}, {Name: []byte("other")}}}))
		a, err := mqtt.ParseSuback(s.Expect(mqtt.UNSUBACK), r.v)
		if err != nil || r.v == mqtt.V5 && fmt.Sprint(a.Codes) != "[success no subscription existed]" {
			r.Errorf("codes %v, %v", a.Codes, err)
		}
		r.client().Publish(r.message("/a", "x", 1))
		s.ExpectSilence(silence)
	}},
	{"T-68", "345", "each filter of a packet has its own QoS", func(r *run) {
		codes := r.client().subscribe(r.topic+"/a:2", r.topic+"/b:0", r.topic+"/c:1")
		if fmt.Sprint(codes) != "[granted QoS 2 success granted QoS 1]" {
			r.Errorf("codes %v", codes)
		}
	}},
	{"T-69", "345", "subscriptions are kept with the session", func(r *run) {
		s := r.named("s", kept)
		s.subscribe(r.topic+"/a:0", r.topic+"/b:1")
		s.Disconnect()
		s = r.named("s", kept)
		p := r.client()
		p.Publish(r.message("/a", "x", 0))
		p.Publish(r.message("/b", "x", 1))
		r.want(s.got(2), "/a=x/0 /b=x/1")
	}},
	{"T-70", "345", "topics come back as they were", func(r *run) {
		w, p := r.watcher(), r.client()
		for _, topic := range []string{"/A b", "/a.b", "/ä/*", "//"} {
			p.Publish(r.message(topic, "x", 1))
			r.want(w.got(1), topic+"=x/1")
		}
	}},
	{"T-74", "345", "a dot is no separator", func(r *run) {
		s := r.client()
		s.subscribe(r.topic+"/a.b:0", r.topic+"/q/r:0", r.topic+"/+/x:0")
		p := r.client()
		for _, topic := range []string{"/q.r", "/a/b", "/a.b", "/1.5/x"} {
			p.Publish(r.message(topic, "x", 0))
		}
		r.want(s.got(2), "/a.b=x/0 /1.5/x=x/0")
		s.ExpectSilence(silence)
	}},
	{"T-75", "345", "a topic that is too long is refused", func(r *run) {
		p, m := r.client(), r.message("/"+strings.Repeat("x", 300), "x", 1)
		if m.ID = 1; r.v != mqtt.V5 {
			p.Send(p.PublishPacket(m))
			p.ExpectClose()
		} else if code := p.Publish(m); code != mqtt.TopicNameInvalid {
			r.Errorf("code %v", code)
		}
	}},
}

func TestCases(t *testing.T) {
	_, address := startMQTT(t, server.Config{})
	t.Run("all", func(t *testing.T) { // returns when the parallel subtests have finished
		for _, c := range cases {
			for _, version := range c.versions {
				v := mqtt.Version(version - '0')
				t.Run(fmt.Sprintf("%s %s in %s", c.id, c.what, v), func(t *testing.T) {
					t.Parallel()
					c.run(&run{TB: t, v: v, address: address, topic: fmt.Sprintf("%s/%d", c.id, v)})
				})
			}
		}
	})
}
