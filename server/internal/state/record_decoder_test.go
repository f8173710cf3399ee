package state

import (
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestRecordDecoderAgreesWithDecodeRecordAfterAnyRecords(t *testing.T) {
	keys := rapid.SampledFrom([]string{"op", "op", "name", "arguments"})
	values := rapid.SampledFrom([]any{"a", "b", "", true, int64(1), nil, amqp.Table{}, amqp.Table{"qos": int32(0)}, amqp.Table{"qos": int32(1)}})
	rapid.Check(t, func(t *rapid.T) {
		var d recordDecoder
		if rapid.Bool().Draw(t, "shares tables") {
			d.tables = make(map[string]any)
		}
		for range 30 {
			var payload []byte
			for range rapid.IntRange(0, 4).Draw(t, "fields") {
				payload = amqp.AppendField(payload, keys.Draw(t, "key"), values.Draw(t, "value"))
			}
			if len(payload) > 0 && rapid.IntRange(0, 9).Draw(t, "damage") == 9 {
				payload = payload[:len(payload)-1]
			}
			got, gotOp, gotErr := d.decode(payload)
			want, wantOp, wantErr := DecodeRecord(payload)
			if !reflect.DeepEqual(got, want) || gotOp != wantOp || (gotErr == nil) != (wantErr == nil) {
				t.Fatalf("%v, %q, %v; want %v, %q, %v", got, gotOp, gotErr, want, wantOp, wantErr)
			}
		}
	})
}
