package forward

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestEditsChangeOnlyWhatTheyName(t *testing.T) {
	p := amqp.Properties{Present: amqp.PropertyHeaders | amqp.PropertyUserID | amqp.PropertyMessageID, UserID: "ann", MessageID: "7"}
	p.Headers = amqp.Table{"keep": "k", "old": "o", "trail": "no array"}
	m := Message{Keys: amqp.MakeKeys("exchange", "key"), Header: amqp.AppendHeader(nil, 3, &p)}
	m.SetKeys(m.Keys.RoutingKey(), m.Keys.Exchange())
	for _, err := range []error{
		m.EditHeaders(amqp.AppendField(nil, "new", "n"), "old"),
		m.PrependTable("trail", amqp.Table{"hop": "first"}.Raw()),
		m.PrependTable("trail", amqp.Table{"hop": "second"}.Raw()),
		m.RemoveProperty(amqp.PropertyUserID),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	header, err := amqp.ParseHeader(m.Header)
	if err != nil {
		t.Fatal(err)
	}
	got, err := header.Properties()
	p.Present, p.UserID = p.Present&^amqp.PropertyUserID, ""
	p.Headers = amqp.Table{"keep": "k", "new": "n", "trail": []any{amqp.Table{"hop": "second"}, amqp.Table{"hop": "first"}}}
	if err != nil || !reflect.DeepEqual(got, p) || header.BodySize != 3 || !bytes.Equal(m.Keys, amqp.MakeKeys("key", "exchange")) {
		t.Errorf("keys %q, properties %+v, %v", m.Keys, got, err)
	}
}

func TestRemovingAnAbsentHeaderAddsNoTable(t *testing.T) {
	bare := amqp.AppendHeader(nil, 0, &amqp.Properties{})
	m := Message{Header: bytes.Clone(bare)}
	if err := m.EditHeaders(nil, "absent"); err != nil || !bytes.Equal(m.Header, bare) {
		t.Errorf("header %q, %v", m.Header, err)
	}
}
