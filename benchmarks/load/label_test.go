package load

import (
	"bytes"
	"testing"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestEachMessageGetsItsOwnLabel(t *testing.T) {
	double := func(n uint64) uint64 { return 2 * n }
	for name, c := range map[string]struct {
		label Label
		want  amqp.Properties // of message 21
	}{
		"id":     {Label{Value: double}, amqp.Properties{MessageID: "000000000000002a", Headers: amqp.Table{"a": "b"}}},
		"text":   {Label{Header: "n", Value: double}, amqp.Properties{Headers: amqp.Table{"a": "b", "n": "000000000000002a"}}},
		"number": {Label{Header: "n", Numeric: true, Value: double}, amqp.Properties{Headers: amqp.Table{"a": "b", "n": int64(42)}}},
	} {
		w := Base()
		w.Headers, w.Label = amqp.Table{"a": "b"}, &c.label
		m := newMagazine(&w, w.routing().of(0), 0, encode091(&w, client.FirstChannel, client.MaxFrame))
		sent, _ := m.take(3, func(i int) stamp { return stamp{sequence: uint64(20 + i)} })
		if n := bytes.Count(sent, amqp.AppendHeader(nil, 1<<10, &c.want)); n != 1 {
			t.Errorf("%s: %d of 3 messages have the properties of message 21", name, n)
		}
	}
}
