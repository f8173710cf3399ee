package e2e_test

import (
	"net/http"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/streamwire"
)

func TestShardedSuperStreamComesBackWholeByAnyName(t *testing.T) {
	c := startShardedCluster(t)
	for round, name := range []struct{ vhost, field, value string }{
		{"events", "exchange", "orders"},
		{"events", "queue", orders(0)},
		{"events", "queue", orders(4)},
		{"events.2", "queue", orders(2)},
		{"events", "queue", "orders"},
	} {
		publishToAll(c.dial(t, 0), round, round+1)
		c.dial(t, 1).Must(wire.DeleteSuperStream, "orders")
		var planned, done api.Undo
		request := map[string]any{name.field: name.value, "dry_run": true}
		untilAnswered(t, c.Nodes[0], http.MethodPost, "/api/undo/"+name.vhost, request, &planned)
		if request["dry_run"] = false; round == 0 { // an application has created it again, and the operator deletes that one
			c.dial(t, 1).Must(wire.CreateSuperStream, ordersFields()...)
			c.dial(t, 1).Must(wire.DeleteSuperStream, "orders")
			request = map[string]any{"record": planned.Record}
		}
		untilAnswered(t, c.Nodes[round%3], http.MethodPost, "/api/undo/"+name.vhost, request, &done)
		if want := (round + 1) * partitionCount; planned.Messages != want || done.Messages != want || planned.Bindings != done.Bindings {
			t.Fatalf("by %v: planned %+v and did %+v, want %d messages", name, planned, done, want)
		}
		conn := c.dial(t, 2)
		if got := conn.Must(wire.Partitions, "orders").Texts(); len(got) != partitionCount {
			t.Fatalf("by %v: the partitions are %q", name, got)
		}
		for i := range partitionCount {
			wantPartitionFrom(t, conn, i, 0, streamtest.Bodies(0, round+1))
		}
	}
}
