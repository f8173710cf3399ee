package protocoltest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

func TestAnnotationsReachTheDeadLetterAndOutlastARestartThere(t *testing.T) { // A1-OUT-16, A1-MSG-10
	f := setUpOwn(t, server.Config{})
	address := f.deadLettering("x-queue-type", "quorum")
	f.send(address, peer.Message{Header: &wire.Header{Durable: true}, Annotations: peer.Symbols("x-own", true), Data: "m"}.Encode())
	l := f.session.Receiver(address)
	l.Take().Settle(wire.State{Code: wire.CodeModified, DeliveryFailed: true, Annotations: wire.Encode(peer.Symbols("x-why", "busy", "x-try", int32(1)))})

	coordinator := f.session.Coordinator()
	txn := coordinator.Declare()
	l.Take().Settle(wire.State{Code: wire.CodeModified, TxnID: txn, UndeliverableHere: true, Annotations: wire.Encode(peer.Symbols("x-why", wire.Symbol("bad")))})
	f.wantOutcome(coordinator.Discharge(txn, false), wire.CodeAccepted)
	f.session.Receiver(q).Take() // waits for the dead letter
	f.restart()

	d := f.session.Receiver(q).Take()
	f.want("the annotations", []any{d.Annotation("x-own"), d.Annotation("x-why"), d.Annotation("x-try")}, []any{true, wire.Symbol("bad"), int32(1)})
}

func TestAnnotationsReachAConsumerOfAMQP091(t *testing.T) { // A1-OUT-16
	f := setUp(t)
	f.publish(q, "m")
	l := f.session.Receiver(q)
	l.Take().Settle(wire.State{Code: wire.CodeModified, Annotations: wire.Encode(peer.Symbols("x-why", "busy"))})
	l.Detach(true)
	f.want("the header", f.get(f.channel()).Headers["x-why"], "busy")
}

func TestCopiesGroupsAndIDsOfAMQP1(t *testing.T) { // A1-ADDR-09, A1-GRP-02
	f := setUp(t)
	address := f.declare("work", "x-message-groups", true, "x-deduplicate-ids", "1h")
	message := func(id byte, group, body string) []byte {
		return peer.Message{
			Annotations: peer.Symbols("x-cc", wire.List{"work"}), Properties: map[int]any{wire.MessageID: []byte{id}, wire.GroupID: group}, Data: body,
		}.Encode()
	}
	f.send(q, message(1, "a", "a1"), message(1, "c", "duplicate"), message(2, "a", "a2"), message(3, "b", "b1"))
	f.wantReady(q, 4)
	l := f.session.Receiver(address)
	first := l.Drain(5)
	f.wantBodies(first, "a1", "b1")
	first[0].Accept()
	f.receive(l, "a2")
}

func TestConsumerOfAMQP091GetsLargePropertiesWholeOrFails(t *testing.T) {
	f := setUp(t)
	f.send(q, peer.Message{Application: peer.Strings("large", strings.Repeat("x", 200<<10), "small", "s"), Data: "m"}.Encode())
	if d, _, err := f.channel().Get("q", false); !strings.Contains(fmt.Sprint(err), "frame size") {
		t.Errorf("got %d headers, and the error %v", len(d.Headers), err)
	}
}

func TestAPIShowsAValueAsText(t *testing.T) {
	f := setUp(t)
	f.send(q, peer.Message{Properties: map[int]any{wire.Subject: "s"}, Value: "text"}.Encode())
	get := func(encoding string) object {
		var got []object
		f.API().Call(f, "POST", "/api/queues/"+f.vhost+"/q/get", object{"count": 1, "encoding": encoding, "ackmode": "browse"}, &got)
		return got[0]
	}
	got := get("auto")
	f.want("the payload", []any{got["payload"], got["payload_bytes"], got["payload_section"]}, []any{"text", 4.0, "amqp-value"})
	f.want("the properties", got["properties"], object{"delivery_mode": 1.0, "headers": object{"x-amqp-1.0": object{"properties": object{"subject": "s"}}}})
	got = get("base64")
	f.want("the encoded payload", []any{got["payload"], got["properties"].(object)["type"]}, []any{"AFN3oQR0ZXh0", "amqp-1.0"})
}

func TestRequestToAndReplyFromMQTT(t *testing.T) { // A1-MSG-13
	f := setUpOwn(t, server.Config{})
	f.admin.Bind("q", "amq.topic", "re.ply")
	plain, _, _ := f.server.MQTTAddrs()
	device := mqtttest.DialClient(t, plain[0].String(), mqtt.V5, time.Minute)
	device.Connect("c")
	device.Subscribe(mqtttest.Filter("ask", 0))

	id := wire.UUID{1}
	f.send("/exchanges/amq.topic/ask", peer.Message{
		Properties: map[int]any{wire.Subject: "s", wire.ReplyTo: "/exchanges/amq.topic/re.ply", wire.CorrelationID: id}, Value: "question",
	}.Encode())
	correlation := []byte("urn:uuid:01000000-0000-0000-0000-000000000000")
	properties := mqtt.Properties(nil).AppendNumber(mqtt.PayloadFormat, 1).AppendText(mqtt.CorrelationData, correlation).AppendText(mqtt.ResponseTopic, []byte("re/ply"))
	want := mqtt.AppendPublish(nil, mqtt.V5, &mqtt.Publish{Topic: []byte("ask"), Properties: properties, Payload: []byte("question")})
	f.want("the request", string(device.Expect(mqtt.PUBLISH).Body), string(want[2:]))

	device.Publish(mqtt.Publish{
		QoS: 1, ID: 1, Topic: []byte("re/ply"), Properties: mqtt.Properties(nil).AppendText(mqtt.CorrelationData, correlation), Payload: []byte("answer"),
	})
	d := f.session.Receiver(q).Take()
	f.want("the reply", []any{d.Body(), d.Property(wire.CorrelationID), d.Header.Durable}, []any{"answer", id, true})
}
