package republish

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

func TestADelayDoesNotStartAgain(t *testing.T) {
	published := time.UnixMilli(1_000_000)
	for name, c := range map[string]struct {
		message archive.Message
		headers amqp.Table
		want    any
	}{
		"from the log":   {archive.Message{Time: published}, amqp.Table{message.HeaderDeliveryDelay: int32(500)}, int64(1_000_500)},
		"from a queue":   {archive.Message{}, amqp.Table{message.HeaderDeliveryDelay: int32(500)}, int64(0)},
		"dead letter":    {archive.Message{Time: published, Flags: segment.FlagDeadLettered}, amqp.Table{message.HeaderDeliveryDelay: int32(500)}, int64(0)},
		"with a time":    {archive.Message{Time: published}, amqp.Table{message.HeaderDeliveryDelay: int32(500), message.HeaderDeliveryTime: int64(7)}, int64(7)},
		"without a wait": {archive.Message{Time: published}, amqp.Table{"other": true}, nil},
	} {
		header, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: c.headers, MessageID: "m"}))
		if err == nil {
			_, err = keepDueTime(nil, &c.message, &header)
		}
		if err != nil {
			t.Fatal(err)
		}
		if p, err := header.Properties(); err != nil || p.Headers[message.HeaderDeliveryTime] != c.want || p.MessageID != "m" {
			t.Errorf("%s: got %+v, %v; want the time %v", name, p, err, c.want)
		}
	}
}
