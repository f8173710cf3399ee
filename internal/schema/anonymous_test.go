package schema_test

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestAnAnonymousRecordSaysOnlyWhoDidWhat(t *testing.T) {
	const gone = schema.Forgotten
	for _, row := range []struct{ record, want amqp.Table }{
		{amqp.Table{"op": schema.DeclareExchange, "name": "ann"}, nil},
		{amqp.Table{"op": schema.DeleteUser, "name": "ann"}, amqp.Table{"op": schema.DeleteUser, "name": "ann"}},
		{
			amqp.Table{"op": schema.Unbind, "by": "bob", "source": "", "routing_key": "ann", "arguments": amqp.Table{"ann": true}, schema.Definition: "ann"},
			amqp.Table{"op": schema.Unbind, "by": "bob", "source": "", "routing_key": gone, "arguments": amqp.Table{}},
		},
		{
			amqp.Table{"op": schema.NoteRemoval, "by": "bob", "how": "queue.move", "messages": int64(2), "to": []any{"ann", "eve"}},
			amqp.Table{"op": schema.NoteRemoval, "by": "bob", "how": "queue.move", "messages": int64(2), "to": []any{gone}},
		},
		{
			amqp.Table{"op": schema.NotePlan, "by": "bob", "title": `Purge queue "ann"`, "result": "ann", "undo_path": "ann"},
			amqp.Table{"op": schema.NotePlan, "by": "bob", "title": "Purge queue", "result": gone},
		},
		{
			amqp.Table{"op": schema.NotePlan, "by": "bob", "title": `Commit transaction ann"`},
			amqp.Table{"op": schema.NotePlan, "by": "bob", "title": "Commit transaction"},
		},
	} {
		payload := schema.Anonymous(row.record.Raw())
		got, err := amqp.RawTable(payload).Decode()
		if row.want == nil && payload != nil || row.want != nil && (err != nil || !reflect.DeepEqual(got, row.want)) {
			t.Errorf("%v became %v (%v), want %v", row.record, got, err, row.want)
		}
		if again := schema.Anonymous(payload); !bytes.Equal(again, payload) {
			t.Errorf("%v changes a second time, so its file would be rewritten for ever", row.record)
		}
	}
}
