package state

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestChangesAreEncodedAsTheirTables(t *testing.T) {
	arguments := rapid.SampledFrom([]map[string]any{nil, {}, {"x-max-length": int32(5), "deep": amqp.Table{"a": []any{"b", true}}}})
	operations := []string{
		schema.DeclareExchange, schema.DeleteExchange, schema.DeclareQueue, schema.DeleteQueue, schema.Bind, schema.Unbind, schema.PutPolicy, schema.DeletePolicy, schema.DeclareHolding,
	}
	rapid.Check(t, func(t *rapid.T) {
		text := func(label string) string { return rapid.StringN(0, 20, 200).Draw(t, label) }
		flag := func(label string) bool { return rapid.Bool().Draw(t, label) }
		number := func(label string) uint64 {
			return rapid.SampledFrom([]uint64{0, 1, 1 << 40, ^uint64(0)}).Draw(t, label)
		}
		c := Change{
			Op:    rapid.SampledFrom(operations).Draw(t, "operation"),
			VHost: rapid.Uint32().Draw(t, "vhost"),
			Exchange: router.Exchange{
				Name: text("exchange"), Type: text("type"), Durable: flag("durable"), AutoDelete: flag("auto-delete"),
				Internal: flag("internal"), Arguments: arguments.Draw(t, "exchange arguments"),
			},
			Queue: queue.Declaration{
				ID: segment.QueueID(number("id")), Name: text("queue"), Durable: flag("queue durable"),
				AutoDelete: flag("queue auto-delete"), Exclusive: flag("exclusive"), ServerNamed: flag("server-named"),
				Arguments: arguments.Draw(t, "queue arguments"), User: text("user"),
			},
			Binding: router.Binding{
				Source: text("source"), Destination: text("destination"), Key: text("key"),
				Arguments: arguments.Draw(t, "binding arguments"),
			},
			Policy:  policy.Policy{Name: text("policy"), Pattern: text("pattern"), Operator: flag("operator")},
			holds:   queue.ForHistory,
			horizon: segment.LSN(number("horizon")),
			untimed: flag("untimed"),
		}
		if flag("to exchange") {
			c.Binding.DestinationKind = router.ToExchange
		}
		if got, want := c.AppendTo(nil), c.table().Raw(); !bytes.Equal(got, want) {
			t.Fatalf("%+v:\ngot  %q\nwant %q", c, got, want)
		}
	})
}

// table is the simple twin of appendTo.
func (c *Change) table() amqp.Table {
	t := amqp.Table{"op": c.Op, "vhost": c.VHost}
	switch c.Op {
	case schema.DeclareExchange, schema.DeleteExchange:
		t["name"] = c.Exchange.Name
		if c.Op == schema.DeclareExchange {
			t["type"] = c.Exchange.Type
			t["durable"] = c.Exchange.Durable
			t["auto_delete"] = c.Exchange.AutoDelete
			t["internal"] = c.Exchange.Internal
			t["arguments"] = amqp.Table(c.Exchange.Arguments)
		}
	case schema.DeclareQueue, schema.DeleteQueue:
		t["name"] = c.Queue.Name
		if c.Queue.ID != 0 {
			t["id"] = int64(c.Queue.ID)
		}
		if c.Op == schema.DeclareQueue {
			t["durable"] = c.Queue.Durable
			t["exclusive"] = c.Queue.Exclusive
			t["auto_delete"] = c.Queue.AutoDelete
			t["arguments"] = amqp.Table(c.Queue.Arguments)
			if c.Queue.ServerNamed {
				t["server_named"] = true
			}
			if c.Queue.User != "" {
				t["user"] = c.Queue.User
			}
			if c.horizon != 0 {
				t["horizon"] = int64(c.horizon)
			}
			if c.untimed {
				t["untimed"] = true
			}
		}
	case schema.DeclareHolding:
		t["exchange"] = c.Queue.Name
		t["keeps"] = c.holds.String()
		if c.Queue.ID != 0 {
			t["id"] = int64(c.Queue.ID)
		}
	case schema.Bind, schema.Unbind:
		t["source"] = c.Binding.Source
		t["destination"] = c.Binding.Destination
		t["destination_type"] = c.Binding.DestinationKind.String()
		t["routing_key"] = c.Binding.Key
		t["arguments"] = amqp.Table(c.Binding.Arguments)
	case schema.PutPolicy:
		t["policy"] = c.Policy.Table()
	case schema.DeletePolicy:
		t["name"] = c.Policy.Name
		t["operator"] = c.Policy.Operator
	}
	return t
}
