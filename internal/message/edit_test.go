package message_test

import (
	"bytes"
	"cmp"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

func TestEditedBodyLeavesTheRestOfOtherProtocolsMessages(t *testing.T) {
	for name, store := range map[string]func(m *message.Message, body string) error{
		"MQTT": func(m *message.Message, body string) error {
			twice := mqtt.Properties{}.AppendPair([]byte("a"), []byte("1")).AppendPair([]byte("a"), []byte("2"))
			return (&message.MQTT{QoS: 2, Topic: []byte("v1.0/a"), Properties: twice}).Message(m, "amq.topic", []byte(body), 0, "")
		},
		"AMQP 1.0": func(m *message.Message, body string) error {
			encoded := wire.Append(wire.AppendDescriptor(nil, wire.CodeApplicationProperties), wire.Map{{Key: "id", Value: uint64(math.MaxUint64)}})
			var s wire.Sections
			err := s.Parse(wire.AppendString(wire.AppendDescriptor(encoded, wire.CodeValue), body))
			return cmp.Or(err, new(message.AMQP1).Message(m, &s, []byte("\x00\x01q"), "", 0))
		},
	} {
		var stored, want message.Message
		if err := cmp.Or(store(&stored, "old"), store(&want, "longer")); err != nil {
			t.Fatal(err)
		}
		got, err := (&message.Edit{Body: []byte("longer")}).Apply(stored.Clone(), stored.Keys)
		got.ScanHeaders()
		if err != nil || got.Flags != want.Flags || !reflect.DeepEqual(got.ExtraKeys, want.ExtraKeys) ||
			!bytes.Equal(got.Header.Raw, want.Header.Raw) || !bytes.Equal(got.Body[0], slices.Concat(want.Body...)) {
			t.Errorf("%s: %v\n got %+v\nwant %+v", name, err, got, want)
		}
	}
}
