package message_test

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

func TestTransactionHeadersAreRead(t *testing.T) {
	const badID, badCheck = "invalid header 'x-transaction-id'", "invalid header 'x-transaction-check'"
	longest := strings.Repeat("a", 255)
	for _, c := range []struct {
		id, check any
		want      string
	}{
		{"t", nil, "t "},
		{"t", "q", "t q"},
		{[]byte("t"), nil, "t "},
		{int32(-12), nil, "-12 "},
		{longest, longest, longest + " " + longest},
		{"", nil, badID},
		{longest + "a", nil, badID},
		{true, nil, badID},
		{"t", "", badCheck},
		{"t", int32(1), badCheck},
		{"t", "\xff", badCheck},
		{"t", longest + "a", badCheck},
	} {
		headers := amqp.Table{"x-transaction-id": c.id}
		if c.check != nil {
			headers["x-transaction-check"] = c.check
		}
		m := publish(t, amqp.Properties{Headers: headers}, nil)
		read, err := m.Transaction()
		got := string(read.ID) + " " + string(read.Check)
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), ":")
		}
		if !m.Transactional || got != c.want {
			t.Errorf("%v: transactional %v, got %q, want %q", headers, m.Transactional, got, c.want)
		}
	}
}

func TestOnlyAnIDOutsideMQTTMakesAMessageTransactional(t *testing.T) {
	if publish(t, amqp.Properties{Headers: amqp.Table{"x-transaction-check": "q"}}, nil).Transactional {
		t.Error("a message without an id is transactional")
	}
	m := publish(t, amqp.Properties{Headers: amqp.Table{"x-transaction-id": "t"}}, nil)
	m.Flags |= segment.FlagNative // without the mark of AMQP 0-10
	m.ScanHeaders()
	if m.Transactional {
		t.Error("a message of MQTT is transactional")
	}
}

func TestUnmarkLeavesEverythingElse(t *testing.T) {
	var u message.Unmarker
	for _, others := range []amqp.Table{{"color": "red"}, nil} {
		p := amqp.Properties{MessageID: "m", Expiration: "5", Headers: others}
		plain := publish(t, p, []byte("tea"))
		p.Headers = amqp.Table{"x-transaction-id": "t", "x-transaction-check": "q"}
		maps.Copy(p.Headers, others)
		m := publish(t, p, []byte("tea"))
		if err := u.Unmark(m); err != nil || !bytes.Equal(m.Header.Raw, plain.Header.Raw) {
			t.Errorf("got %q, %v; want %q", m.Header.Raw, err, plain.Header.Raw)
		}
	}
}

func TestUnmarkEditsTheSectionsOfAMQP1(t *testing.T) {
	marks := []any{"x-transaction-id", "t", "x-transaction-check", "q"}
	for name, parts := range map[string][][]byte{
		"annotations":            {annotations(append(marks, "x-a", "1")...), application("b", "2")},
		"application properties": {annotations("x-a", "1"), application(append(marks, "b", "2")...)},
	} {
		m := store(t, append(parts, section(wire.CodeValue, "tea"))...)
		m.ScanHeaders()
		if !m.Transactional {
			t.Errorf("%s: not transactional", name)
		}
		if err := new(message.Unmarker).Unmark(m); err != nil || bytes.Contains(m.Header.Raw, []byte("x-transaction")) {
			t.Errorf("%s: stored as %q, %v", name, m.Header.Raw, err)
		}
		got := deliver(t, m, message.Delivered{})
		if want := slices.Concat(application("b", "2"), section(wire.CodeValue, "tea")); !bytes.Equal(sealed(&got.Sections), want) {
			t.Errorf("%s: delivered %q, want %q", name, sealed(&got.Sections), want)
		}
		if want := map[string]any{"x-a": "1"}; !reflect.DeepEqual(got.annotations(), want) {
			t.Errorf("%s: annotations %v, want %v", name, got.annotations(), want)
		}
	}
}

func TestEmptyBodiesOfAMQP1(t *testing.T) {
	for _, c := range []struct {
		body  []byte
		empty bool
	}{
		{nil, true},
		{data(""), true},
		{section(wire.CodeValue, nil), true},
		{section(wire.CodeValue, ""), true},
		{section(wire.CodeValue, []byte{}), true},
		{data("x"), false},
		{section(wire.CodeValue, "x"), false},
		{section(wire.CodeValue, false), false},
	} {
		if got := store(t, annotations("x-transaction-id", "t"), c.body).Empty(); got != c.empty {
			t.Errorf("%x: empty is %v", c.body, got)
		}
	}
}
