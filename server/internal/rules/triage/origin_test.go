package triage

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

func TestOriginIsReadFromEachKindOfHeader(t *testing.T) {
	death := []any{amqp.Table{"queue": "delay", "reason": "expired", "exchange": "x", "routing-keys": []any{"old"}}}
	const address = "MT-Fault-InputAddress"
	for _, c := range []struct {
		headers amqp.Table
		flags   segment.Flags
		want    Origin
	}{
		{amqp.Table{"x-death": death}, 0, Origin{Publisher, "expired", "delay", "x", "old", ""}},
		{amqp.Table{"x-death": death, "NServiceBus.FailedQ": "sales"}, segment.FlagDeadLettered, Origin{Broker, "expired", "delay", "x", "old", ""}},
		{amqp.Table{"x-death": death, "NServiceBus.FailedQ": []byte("sales")}, 0, Origin{Endpoint, "", "sales", "sales", "k", ""}},
		{amqp.Table{address: "rabbitmqs://mq:5671/prod/sales?bind=true&queue=q"}, 0, Origin{Endpoint, "", "q", "sales", "k", "prod"}},
		{amqp.Table{address: "rabbitmq://mq/%2F/sales"}, 0, Origin{Endpoint, "", "sales", "sales", "k", "/"}},
		{amqp.Table{address: "queue:sales", "MT-Fault-ExceptionType": "E"}, 0, Origin{Endpoint, "E", "sales", "sales", "k", ""}},
		{amqp.Table{"MT-Reason": "fault"}, 0, Origin{Endpoint, "fault", "orders", "orders", "k", ""}},
		{amqp.Table{"x-original-exchange": "", "x-original-routingKey": "q"}, 0, Origin{Spring, "", "q", "", "q", ""}},
		{amqp.Table{"x-original-exchange": "x", "x-original-routing-key": "q"}, 0, Origin{}},
		{amqp.Table{"NServiceBus.FailedQ": strings.Repeat("q", 256)}, 0, Origin{}},
	} {
		header, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: c.headers}))
		if got := OriginOf(&message.Message{Keys: amqp.MakeKeys("", "k"), Header: header, Flags: c.flags}, "orders_error"); err != nil || got != c.want {
			t.Errorf("%v: got %+v and %v, want %+v", c.headers, got, err, c.want)
		}
	}
}

func FuzzOriginOf(f *testing.F) {
	f.Add(amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: amqp.Table{"MT-Fault-InputAddress": "rabbitmq://mq/v/q?queue=a"}}))
	f.Add(amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: amqp.Table{"x-death": []any{amqp.Table{"queue": "q", "routing-keys": true}}}}))
	f.Fuzz(func(t *testing.T, raw []byte) {
		header, err := amqp.ParseHeader(raw)
		if err != nil {
			return
		}
		m := &message.Message{Keys: amqp.MakeKeys("", "k"), Header: header, Body: [][]byte{raw}}
		(&Filter{Text: []byte("q")}).judgeText(1, new(bodies.Matcher), m, &header)
		if o := OriginOf(m, "q_error"); o.Witness == Broker || max(len(o.Queue), len(o.Exchange), len(o.Key)) > 255 {
			t.Errorf("a publisher's headers gave %+v", o)
		}
	})
}
