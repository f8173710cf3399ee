package message

import (
	"bytes"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

func userProperties(namesAndValues ...string) (p mqtt.Properties) {
	for i := 0; i < len(namesAndValues); i += 2 {
		p = p.AppendPair([]byte(namesAndValues[i]), []byte(namesAndValues[i+1]))
	}
	return p
}

// movedMQTT returns an MQTT message as another broker receives it, after an edit.
func movedMQTT(t *testing.T, published MQTT, edit Edit) *Message {
	t.Helper()
	var p Message
	published.Topic = []byte("v1.0/a")
	if err := published.Message(&p, "amq.topic", []byte("x"), 1000, ""); err != nil {
		t.Fatal(err)
	}
	moved, err := edit.Apply(&p, amqp.MakeKeys("other", "v1.0.a"))
	if err != nil {
		t.Fatal(err)
	}
	return &moved
}

func TestMovedMQTTMessageIsDeliveredAsPublished(t *testing.T) {
	for name, want := range map[string]MQTT{
		"QoS 2":          {QoS: 2},
		"retained":       {Retain: true},
		"repeated names": {QoS: 1, Properties: userProperties("a", "1", "b", "2", "a", "3")},
		"special names":  {Properties: userProperties("x-native", "1", "x-reply-to-topic", "2", "x-first-death-queue", "3", headerOriginal, "4")},
		"topic header":   {Properties: userProperties("x-mqtt-topic", "mine")},
		"format":         {Properties: mqtt.Properties{}.AppendNumber(mqtt.PayloadFormat, 1).AppendText(mqtt.ContentType, []byte("ä"))},
		"response topic": {Properties: mqtt.Properties{}.AppendText(mqtt.ResponseTopic, []byte("one.level"))},
	} {
		got, _ := stored(t, movedMQTT(t, want, Edit{}), 0, true)
		if got.QoS != want.QoS || got.Retain != want.Retain || string(got.Topic) != "v1.0/a" || !bytes.Equal(got.Properties, want.Properties) {
			t.Errorf("%s: got QoS %d, retain %t, topic %s and %s", name, got.QoS, got.Retain, got.Topic, described(got.Properties))
		}
	}
}

func TestMQTTMessageThatConvertsExactlyGetsNoExtraHeader(t *testing.T) {
	properties := userProperties("a", "1").AppendText(mqtt.ContentType, []byte("text/plain")).AppendNumber(mqtt.MessageExpiry, 9)
	if raw := movedMQTT(t, MQTT{QoS: 1, Properties: properties}, Edit{}).Header.Raw; bytes.Contains(raw, []byte(headerOriginal)) {
		t.Errorf("got %q", raw)
	}
}

func TestEditsAndExpiryApplyToMovedMQTTMessage(t *testing.T) {
	properties := userProperties("a", "1", "b", "2", "a", "3", "b", "4", "c", "5").AppendNumber(mqtt.MessageExpiry, 9).AppendNumber(mqtt.PayloadFormat, 1)
	edit := Edit{Set: func(p *amqp.Properties) { p.Headers = amqp.Table{"b": "new"} }, RemoveHeaders: []string{"c"}, Body: []byte{0xff}}
	got, _ := stored(t, movedMQTT(t, MQTT{QoS: 2, Properties: properties}, edit), 4000, true)
	if want := "a=1 a=3 0x2:5 b=new"; described(got.Properties) != want || got.QoS != 2 {
		t.Errorf("got QoS %d and %s, want %s", got.QoS, described(got.Properties), want)
	}
}

// No publisher can make a subscriber receive an invalid packet.
func FuzzOriginalMQTTHeader(f *testing.F) {
	f.Add(append([]byte{2}, userProperties("a", "1", "a", "2").AppendText(mqtt.ContentType, []byte("b"))...))
	f.Add([]byte(mqtt.Properties{3}.AppendNumber(mqtt.TopicAlias, 1)))
	f.Add([]byte(mqtt.Properties{3}.AppendText(mqtt.ResponseTopic, []byte("#"))))
	f.Add(append([]byte{0}, userProperties(headerReplyToTopic, "a").AppendText(mqtt.ResponseTopic, []byte("b"))...))
	f.Fuzz(func(t *testing.T, value []byte) {
		properties := amqp.Properties{DeliveryMode: amqp.Persistent, ContentType: "c", Headers: amqp.Table{headerOriginal: value, headerReplyToTopic: "a"}}
		header, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, &properties))
		if err != nil {
			t.Fatal(err)
		}
		if got, ok := stored(t, &Message{Keys: amqp.MakeKeys("", "k"), Header: header}, 0, true); !ok || got.QoS > 2 || !publishable(got.Properties) {
			t.Errorf("got QoS %d and %s", got.QoS, described(got.Properties))
		}
	})
}
