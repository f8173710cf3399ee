package lines

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

func TestADeletedHeaderLeavesNoText(t *testing.T) {
	const token = "Bearer made-up"
	for name, store := range map[string]func(*message.Message) error{
		"AMQP 0-9-1": func(m *message.Message) (err error) {
			headers := amqp.Table{"authorization": amqp.Table{"token": []byte(token), "chain": []any{token, int8(1)}}}
			m.Header, err = amqp.ParseHeader(amqp.AppendHeader(nil, 1, &amqp.Properties{Headers: headers}))
			return err
		},
		"MQTT": func(m *message.Message) error {
			properties := mqtt.Properties{}.AppendPair([]byte("authorization"), []byte(token)).AppendPair([]byte("authorization"), []byte("second value"))
			return (&message.MQTT{QoS: 2, Topic: []byte("a"), Properties: properties}).Message(m, "amq.topic", []byte("x"), 0, "")
		},
		"AMQP 1.0": func(m *message.Message) error {
			var s wire.Sections
			encoded := wire.Append(wire.AppendDescriptor(nil, wire.CodeApplicationProperties), wire.Map{{Key: "authorization", Value: token}})
			if err := s.Parse(wire.AppendBinary(wire.AppendDescriptor(encoded, wire.CodeData), []byte("x"))); err != nil {
				return err
			}
			return new(message.AMQP1).Message(m, &s, []byte("\x00\x01q"), "", 0)
		},
	} {
		var m message.Message
		if err := store(&m); err != nil {
			t.Fatal(err)
		}
		text := printed(t, m.Header.Raw, []byte("x"), m.Flags, false)
		if got := first(t, text).Header; !bytes.Contains(got, []byte(token)) || bytes.Contains(got, []byte("***")) {
			t.Errorf("%s: the unedited line gives %q", name, got)
		}
		var line map[string]any
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			t.Fatal(err)
		}
		delete(line["properties"].(map[string]any)["headers"].(map[string]any), "authorization")
		kept, _ := base64.StdEncoding.DecodeString(line["exact_properties"].(string))
		edited, _ := json.Marshal(line)
		if all := string(kept) + string(edited) + string(first(t, string(edited)).Header); strings.Contains(all, token) {
			t.Errorf("%s: the text is still in %q", name, all)
		}
		if sent := first(t, string(edited)).Header; bytes.Contains(sent, []byte("second value")) {
			t.Errorf("%s: a repeated value is still sent: %q", name, sent)
		}
	}
}

func TestRoundedNumbersOfABodyAreRestored(t *testing.T) {
	line := func(body string) string {
		return printed(t, amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{ContentType: "application/json"}), []byte(body), 0, true)
	}
	for _, body := range []string{
		`{"id":1234567890123456789,"n":-9007199254740993}`, `[1000000000000000000000001,5,"1234567890123456789"]`,
		`[0.1234567890123456789012,0.30000000000000004]`, `[1767366245123456789,1767366245123456789]`,
	} {
		for _, text := range []string{line(body), likeJQ(line(body))} {
			if got := first(t, text).Body; string(got) != body {
				t.Errorf("got %s, want %s", got, body)
			}
		}
	}
	edited := strings.Replace(line(`{"id":1234567890123456789}`), "6789}", "6790}", 1)
	if got := first(t, edited).Body; string(got) != `{"id":1234567890123456790}` {
		t.Errorf("an edited number became %s", got)
	}
	for _, body := range []string{`[1234567890123456789,1234567890123456790]`, `[0.1,0.100000000000000000001]`} {
		if got := first(t, line(body)).Body; string(got) != body {
			t.Errorf("got %s, want %s", got, body)
		}
		if _, err := NewJSON(strings.NewReader(likeJQ(line(body)))).Next(); err == nil || !strings.Contains(err.Error(), "rounded") {
			t.Errorf("%s was rounded, and gave %v", body, err)
		}
	}
}
