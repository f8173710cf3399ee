package message

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
)

// stored puts a message into a log's record and reads it from there, some milliseconds after it came.
func stored(t *testing.T, p *Message, waited int64, properties bool) (m MQTT, ok bool) {
	t.Helper()
	var b segment.Batch
	b.BeginPublish(&segment.PublishHead{Flags: p.Flags, Time: p.Time, Keys: p.Keys, Header: p.Header.Raw, BodySize: p.Size()})
	for _, piece := range p.Body {
		b.AppendBody(piece)
	}
	b.EndPublish()
	record, err := segment.RecordAt(b.Seal(1, 1, 1, 0), segment.BatchHeaderSize)
	if err != nil {
		t.Fatal(err)
	}
	publish, err := record.Publish()
	if err != nil {
		t.Fatal(err)
	}
	ok = m.Read(&publish, record, p.Time+waited, properties)
	return m, ok
}

// described are properties as people read them.
func described(p mqtt.Properties) string {
	var words []string
	for one := range p.All() {
		switch {
		case one.ID == mqtt.UserProperty:
			words = append(words, fmt.Sprintf("%s=%s", one.Text, one.Value))
		case one.Text != nil:
			words = append(words, fmt.Sprintf("%#x:%s", uint8(one.ID), one.Text))
		default:
			words = append(words, fmt.Sprintf("%#x:%d", uint8(one.ID), one.Number))
		}
	}
	return strings.Join(words, " ")
}

func TestTopicsComeBackAsTheyWerePublished(t *testing.T) {
	for topic, key := range map[string]string{"a/b": "a.b", "/a//b/": ".a..b.", "v1.5/t": "v1.5.t", "a*b": "a*b", "a/*": "a.*", "ä b": "ä b"} {
		for _, qos := range []uint8{0, 1, 2} {
			var p Message
			in := MQTT{QoS: qos, Retain: qos == 1, Topic: []byte(topic)}
			if err := in.Message(&p, "amq.topic", []byte("x"), 1000, ""); err != nil {
				t.Fatal(err)
			}
			if got := string(p.Keys.RoutingKey()); got != key {
				t.Errorf("%s has the key %q, want %q", topic, got, key)
			}
			if out, ok := stored(t, &p, 0, true); !ok || string(out.Topic) != topic || out.QoS != qos || out.Retain != in.Retain {
				t.Errorf("%s with QoS %d came back as %s with QoS %d, retain %v", topic, qos, out.Topic, out.QoS, out.Retain)
			}
		}
	}
}

func TestPropertiesOfMQTTAreKeptAndConverted(t *testing.T) {
	properties := mqtt.Properties(nil).AppendNumber(mqtt.PayloadFormat, 1).AppendNumber(mqtt.MessageExpiry, 20).
		AppendText(mqtt.ContentType, []byte("text/plain")).AppendText(mqtt.ResponseTopic, []byte("re/ply")).
		AppendText(mqtt.CorrelationData, []byte{0xff, 1}).AppendPair([]byte("b"), []byte("1")).AppendPair([]byte("a"), []byte("2")).AppendPair([]byte("b"), []byte("3"))
	in, p := MQTT{QoS: 1, Topic: []byte("t"), Properties: properties, Origin: 7}, Message{}
	if err := in.Message(&p, "amq.topic", nil, 1000, "key"); err != nil {
		t.Fatal(err)
	}
	out, ok := stored(t, &p, 2300, true)
	const kept = "0x1:1 0x2:18 0x3:text/plain 0x8:re/ply 0x9:\xff\x01 b=1 a=2 b=3"
	if got := described(out.Properties); !ok || got != kept || out.Origin != 7 {
		t.Errorf("came back as %q of %d, want %q of 7", got, out.Origin, kept)
	}
	if out, _ := stored(t, &p, 0, false); len(out.Properties) != 0 {
		t.Errorf("3.1.1 gets properties: %s", described(out.Properties))
	}
	header, err := amqp.ParseHeader(p.VisibleHeader())
	if err != nil {
		t.Fatal(err)
	}
	seen, err := header.Properties()
	const converted = "text/plain 20000 map[a:2 b:1 x-correlation-id:\xff\x01 x-reply-to-topic:re.ply]"
	if got := fmt.Sprint(seen.ContentType, " ", seen.Expiration, " ", seen.Headers); err != nil || got != converted {
		t.Errorf("AMQP sees %q, %v; want %q", got, err, converted)
	}
}

func TestPropertiesOfAMQPAreConverted(t *testing.T) {
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, &amqp.Properties{
		ContentType: "x/y", CorrelationID: "c", Expiration: "2500", DeliveryMode: amqp.Persistent, Priority: 3, MessageID: "dropped", Headers: amqp.Table{
			"n": int32(5), "s": "text", "t": true, "v": nil, "x-reply-to-topic": "a.b", "x-death": []any{amqp.Table{"count": int64(1)}}, "x-first-death-queue": "q",
		},
	}))
	if err != nil {
		t.Fatal(err)
	}
	out, ok := stored(t, &Message{Keys: amqp.MakeKeys("amq.topic", "x/y.z"), Header: header, Time: 1000}, 600, true)
	const want = "0x2:2 0x3:x/y 0x9:c n=5 s=text t=true v= 0x8:a/b"
	if got := described(out.Properties); !ok || got != want || string(out.Topic) != "x/y/z" || out.QoS != 1 {
		t.Errorf("got %q of topic %s with QoS %d, want %q", got, out.Topic, out.QoS, want)
	}
	for _, key := range []string{"", "st#r", "a+", "\x01", "\xff"} {
		if out, ok := stored(t, &Message{Keys: amqp.MakeKeys("amq.topic", key), Header: header, Time: 1000}, 0, true); ok {
			t.Errorf("key %q became topic %q", key, out.Topic)
		}
	}
}

func TestFiltersFindTopicsWithDotsAndAsterisks(t *testing.T) {
	for filter, want := range map[string]string{"a/+/#": "a.*.#", "t/a.b": "t.a\x1fb", "a/*": "a.\x1e", "/": ".", "+": "*"} {
		if got := BindingKey(filter); got != want {
			t.Errorf("%s is bound by %q, want %q", filter, got, want)
		}
	}
}

func TestNewRoutingKeyIsANewTopic(t *testing.T) {
	for key, topic := range map[string]string{
		"cmd.10.0.0.7": "cmd/10.0.0.7", "alerts.expired": "alerts/expired", "alerts/pump7": "alerts/pump7", "": "", "alerts.#": "",
	} {
		var p Message
		in := MQTT{QoS: 2, Topic: []byte("cmd/10.0.0.7"), Origin: 7}
		if err := in.Message(&p, "amq.topic", nil, 1000, ""); err != nil {
			t.Fatal(err)
		}
		l, err := NewDeadLetter(&p, "q", "expired", Destination{Exchange: "amq.topic", Key: key, KeySet: true}, time.UnixMilli(2000))
		if err != nil {
			t.Fatal(err)
		}
		if out, ok := stored(t, &l.Message, 0, true); ok != (topic != "") || ok && (string(out.Topic) != topic || out.QoS != 2 || out.Origin != 0) {
			t.Errorf("key %q: deliverable %v, topic %q, QoS %d, origin %d; want topic %q", key, ok, out.Topic, out.QoS, out.Origin, topic)
		}
	}
}
