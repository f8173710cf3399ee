package e2e_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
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
		if want := (round + 1) * partitionCount; planned.Messages != want || done.Messages != want || planned.Bindings != done.Bindings || !planned.IsWhole() || !done.IsWhole() {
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

func TestShardedSuperStreamComesBackAfterAFlood(t *testing.T) {
	c := startShardedCluster(t, secondsOfHistory...)
	conn := c.dial(t, 0)
	publishToAll(conn, 0, 3)
	c.dial(t, 1).Must(wire.DeleteSuperStream, "orders")
	var undo api.Undo
	untilAnswered(t, c.Nodes[0], http.MethodPost, "/api/undo/events", map[string]any{"exchange": "orders", "dry_run": true}, &undo)
	untilAnswered(t, c.Nodes[0], http.MethodPut, "/api/queues/events/flood", map[string]any{"durable": true}, nil)
	flood := c.Nodes[0].As("guest", "guest", "events").Connect(t)
	flood.Must(flood.Confirm(false))
	brokertest.Eventually(t, "the end of the first shard's history", func() bool {
		for range 10 {
			flood.SendConfirmed("", "flood", brokertest.Persistent(strings.Repeat("x", 100_000)))
			flood.Must(flood.Fetch("flood").Ack(false))
		}
		var rescue api.Rescue
		untilAnswered(t, c.Nodes[0], http.MethodPost, "/api/rescue/events", map[string]any{"dry_run": true}, &rescue)
		return rescue.Gap != nil && rescue.Gap.From > undo.Record+200
	})
	untilAnswered(t, c.Nodes[0], http.MethodPost, "/api/undo/events", map[string]any{"queue": orders(1)}, &undo)
	conn = c.dial(t, 2)
	for i := range partitionCount {
		wantPartitionFrom(t, conn, i, 0, streamtest.Bodies(0, 3))
	}
}

func TestShardedHostComesBackWithItsSuperStreamAndPolicies(t *testing.T) {
	c := startShardedCluster(t)
	untilAnswered(t, c.Nodes[0], http.MethodPut, "/api/policies/events/week", map[string]any{"pattern": "^orders", "definition": map[string]any{"max-age": "7D"}}, nil)
	for round := range 2 {
		publishToAll(c.dial(t, 0), round, round+1)
		untilAnswered(t, c.Nodes[1], http.MethodDelete, "/api/vhosts/events", nil, nil)
		var done api.UndoneBulk
		untilAnswered(t, c.Nodes[2], http.MethodPost, "/api/vhosts/events/undo", map[string]any{}, &done)
		if done.Messages != (round+1)*partitionCount || done.Missing != 0 || done.Policies != 1 {
			t.Fatalf("round %d: %+v", round, done)
		}
		conn := c.dial(t, 2)
		if got := conn.Must(wire.Partitions, "orders").Texts(); len(got) != partitionCount {
			t.Fatalf("the partitions are %q", got)
		}
		for i := range partitionCount {
			wantPartitionFrom(t, conn, i, 0, streamtest.Bodies(0, round+1))
			var partition struct{ Policy string }
			untilAnswered(t, c.Nodes[0], http.MethodGet, "/api/queues/events/"+orders(i), nil, &partition)
			if partition.Policy != "week" {
				t.Errorf("partition %d has the policy %q", i, partition.Policy)
			}
		}
	}
}
