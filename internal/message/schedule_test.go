package message_test

import (
	"math"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

func TestDueTimeFollowsFromTheHeaders(t *testing.T) {
	const now, refused = 1_800_000_000_000, -1
	for name, test := range map[string]struct {
		headers amqp.Table
		flags   segment.Flags
		due     int64
	}{
		"neither":                 {amqp.Table{"other": int32(5)}, 0, 0},
		"a delay is rounded up":   {amqp.Table{"x-opt-delivery-delay": int8(5)}, 0, now + 6},
		"a negative delay":        {amqp.Table{"x-opt-delivery-delay": int64(math.MinInt64)}, 0, 0},
		"a delay of centuries":    {amqp.Table{"x-opt-delivery-delay": int64(math.MaxInt64)}, 0, refused},
		"the time wins":           {amqp.Table{"x-opt-delivery-time": int64(now + 9), "x-opt-delivery-delay": int8(5)}, 0, now + 9},
		"a time in the past":      {amqp.Table{"x-opt-delivery-time": int64(math.MinInt64)}, 0, 0},
		"a timestamp has seconds": {amqp.Table{"x-opt-delivery-time": amqp.Timestamp(now/1000 + 2)}, 0, now + 2000},
		"a string":                {amqp.Table{"x-opt-delivery-delay": "5"}, 0, refused},
		"digits from MQTT":        {amqp.Table{"x-opt-delivery-delay": "5"}, segment.FlagNative, now + 6},
		"a word from MQTT":        {amqp.Table{"x-opt-delivery-time": "soon"}, segment.FlagNative, refused},
	} {
		header, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: test.headers}))
		if err != nil {
			t.Fatal(err)
		}
		m := message.Message{Header: header, Time: now, Flags: test.flags}
		if err = m.Schedule(nil); err != nil {
			m.Due = refused
		}
		if m.Due != test.due {
			t.Errorf("%s: due at %d, want %d (error: %v)", name, m.Due, test.due, err)
		}
	}
}
