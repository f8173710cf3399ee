package republish

import (
	"reflect"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

func TestMQTTMessageIsSentWithItsTopicAndScheduleButWithoutXNative(t *testing.T) {
	stored := amqp.Table{"x-native": "\x00\x00\x09\x05a/b.c", message.HeaderDeliveryDelay: "500", "unit": "C"}
	m := archive.Message{Flags: segment.FlagNative, Time: time.UnixMilli(1000), Header: amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: stored})}
	header, _ := amqp.ParseHeader(m.Header)
	raw, err := new(Sender).edit(&m, &header)
	if err != nil {
		t.Fatal(err)
	}
	sent, _ := amqp.ParseHeader(raw)
	table, _ := sent.Headers()
	want := amqp.Table{"x-mqtt-topic": "a/b.c", message.HeaderDeliveryDelay: int64(500), message.HeaderDeliveryTime: int64(1500), "unit": "C"}
	if got, err := table.Decode(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("sent %v, %v; want %v", got, err, want)
	}
}
