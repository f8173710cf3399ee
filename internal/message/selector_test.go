package message_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

func recordWith(p *amqp.Properties, body string) segment.Record {
	var b segment.Batch
	b.BeginPublish(&segment.PublishHead{
		Keys: amqp.MakeKeys("shop", "order.created"), Header: amqp.AppendHeader(nil, uint64(len(body)), p), Queues: []segment.QueueID{1},
		BodySize: len(body),
	})
	b.AppendBody([]byte(body))
	b.EndPublish()
	return b.Record(0)
}

func TestSelectorsSeeHeadersAndPropertiesWithoutAllocating(t *testing.T) {
	full := recordWith(&amqp.Properties{
		ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: amqp.Persistent, Priority: 7, CorrelationID: "c", ReplyTo: "r",
		Expiration: "60000", MessageID: "m", Timestamp: 12, Type: "t", UserID: "u", AppID: "a", ClusterID: "cl",
		Headers: amqp.Table{
			"i8": int8(-1), "u32": uint32(1 << 31), "i64": int64(1 << 40), "f32": float32(1.5), "f64": 2.5, "yes": true, "text": "x",
			"time": time.Unix(3, 0), "far": amqp.Timestamp(1 << 63), "void": nil, "binary": []byte("x"), "table": amqp.Table{},
			"decimal": amqp.Decimal{Value: 1}, "x-group-id": "g", "BCC": []any{"secret"},
		},
	}, "")
	empty := recordWith(&amqp.Properties{}, "")
	for _, c := range []struct {
		record segment.Record
		text   string
	}{
		{full, "i8 = -1 AND u32 = 2147483648 AND i64 = 1099511627776 AND f32 = 1.5 AND f64 = 2.5 AND yes AND text LIKE '_'"},
		{full, "time = 3000 AND far > 9e21 AND void IS NULL AND BCC IS NULL"},
		{full, "binary <> 'x' AND table IS NOT NULL AND decimal <> 1"},
		{full, "content_type = 'text/plain' AND content_encoding = 'gzip' AND delivery_mode = 2 AND priority = 7 AND correlation_id = 'c'"},
		{full, "reply_to = 'r' AND expiration = '60000' AND message_id = 'm' AND timestamp = 12 AND type = 't' AND user_id = 'u'"},
		{full, "app_id = 'a' AND cluster_id = 'cl' AND exchange = 'shop' AND routing_key = 'order.created'"},
		{full, "JMSMessageID = 'm' AND JMSCorrelationID = 'c' AND JMSType = 't' AND JMSPriority = 7 AND JMSTimestamp = 12000"},
		{full, "JMSDeliveryMode = 'PERSISTENT' AND JMSXGroupID = 'g' AND JMSXUserID = 'u' AND JMSXDeliveryCount = 1"},
		{full, "amqp.message_id = 'm' AND amqp.creation_time = 12000 AND amqp.reply_to = 'r' AND amqp.to IS NULL"},
		{empty, "type IS NULL AND priority IS NULL AND delivery_mode IS NULL AND timestamp IS NULL AND JMSXGroupID IS NULL"},
		{empty, "JMSPriority = 4 AND JMSDeliveryMode = 'NON_PERSISTENT' AND JMSXGroupSeq IS NULL"},
	} {
		s, err := selector.Parse(c.text)
		if err != nil {
			t.Fatal(err)
		}
		matches := false
		if n := testing.AllocsPerRun(10, func() { matches, _ = message.Evaluate(s, c.record, 0, 0) }); !matches || n != 0 {
			t.Errorf("%s: %v, with %v allocations", c.text, matches, n)
		}
	}
}

func BenchmarkEvaluate(b *testing.B) {
	record := recordWith(&amqp.Properties{Headers: amqp.Table{"color": "red", "weight": int32(2500), "host": "web-1"}},
		`{"order":12345,"items":[{"sku":"a-1","n":2}],"customer":{"id":7,"country":"DE"}}`)
	for name, text := range map[string]string{"header": "color = 'red'", "body": "body.customer.country = 'DE'"} {
		b.Run(name, func(b *testing.B) {
			s, _ := selector.Parse(text)
			b.ReportAllocs()
			for b.Loop() {
				if matches, _ := message.Evaluate(s, record, 0, 0); s == nil || !matches {
					b.Fatal("no match")
				}
			}
		})
	}
}
