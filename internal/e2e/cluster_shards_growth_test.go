package e2e_test

import (
	"cmp"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

func (c shardedCluster) overAMQP(t *testing.T) *brokertest.Client {
	return c.Nodes[0].As("guest", "guest", "events").Connect(t)
}

// declareLikeSpring declares the exchange, then the streams, then their bindings.
func declareLikeSpring(ch *amqp.Channel, name string, numbers ...int) error {
	err := ch.ExchangeDeclare(name, "direct", true, false, false, false, amqp.Table{"x-super-stream": true})
	for _, i := range numbers {
		_, refused := ch.QueueDeclare(fmt.Sprint(name, "-", i), true, false, false, false, amqp.Table{"x-queue-type": "stream"})
		err = cmp.Or(err, refused)
	}
	for _, i := range numbers {
		err = cmp.Or(err, ch.QueueBind(fmt.Sprint(name, "-", i), fmt.Sprint(i), name, false, amqp.Table{"x-stream-partition-order": int32(i)}))
	}
	return err
}

// wantShards checks that stream clients and the API see one partition and one binding for each of the given shards.
func (c shardedCluster) wantShards(t *testing.T, name string, shards ...int) {
	t.Helper()
	type partition struct {
		Name  string
		Shard int
	}
	var names []string
	var want, got []partition
	conn := c.dial(t, 1)
	for i, shard := range shards {
		names = append(names, fmt.Sprint(name, "-", i))
		want = append(want, partition{names[i], shard})
		if routed := conn.Must(wire.Route, fmt.Sprint(i), name).Texts(); !slices.Equal(routed, names[i:]) {
			t.Errorf("key %d leads to %q", i, routed)
		}
	}
	var bindings []any
	untilAnswered(t, c.Nodes[2], http.MethodGet, "/api/queues/events?sort=name&name="+name, nil, &got)
	untilAnswered(t, c.Nodes[2], http.MethodGet, "/api/exchanges/events/"+name+"/bindings/source", nil, &bindings)
	if listed := conn.Must(wire.Partitions, name).Texts(); !slices.Equal(listed, names) || !slices.Equal(got, want) || len(bindings) != len(want) {
		t.Fatalf("stream clients see %q, and the API %v with %d bindings; want %v", listed, got, len(bindings), want)
	}
}

func TestShardedSuperStreamGainsPartitionsInEveryWay(t *testing.T) {
	c := startShardedCluster(t)
	n := c.Nodes[0]
	type object = map[string]any
	arguments := object{"x-queue-type": "stream", "x-max-age": "7D"}
	binding := func(i int) object {
		return object{
			"source": "orders", "destination": orders(i), "destination_type": "queue", "routing_key": fmt.Sprint(i), "arguments": object{"x-stream-partition-order": i},
		}
	}
	modern := amqp1test.Connect(t, dialAMQPPort(t, n), amqp1test.Options{VHost: "events"})
	for range 2 { // the second round changes nothing
		untilAnswered(t, n, http.MethodPut, "/api/queues/events/orders-8", object{"arguments": arguments}, nil)
		untilAnswered(t, n, http.MethodPost, "/api/bindings/events/e/orders/q/orders-8", binding(8), nil)
		untilAnswered(t, n, http.MethodPost, "/api/definitions/events", object{
			"queues": []any{object{"name": orders(7), "durable": true, "auto_delete": false, "arguments": arguments}}, "bindings": []any{binding(7)},
		}, nil)
		check(t, declareLikeSpring(c.overAMQP(t).Channel, "orders", 0, 1, 2, 3, 4, 5, 6))
		for _, i := range []int{1, 9} {
			modern.MustManage("PUT", "/queues/"+orders(i), amqp1.Map{{Key: "arguments", Value: amqp1.Map{{Key: "x-queue-type", Value: "stream"}}}})
			modern.MustManage("POST", "/bindings", amqp1.Map{
				{Key: "source", Value: "orders"},
				{Key: "destination_queue", Value: orders(i)},
				{Key: "binding_key", Value: fmt.Sprint(i)},
				{Key: "arguments", Value: amqp1.Map{{Key: "x-stream-partition-order", Value: int64(i)}}},
			})
			modern.MustManage("GET", "/queues/"+orders(i), nil)
		}
	}
	wantAll := func() {
		t.Helper()
		c.wantShards(t, "orders", 0, 1, 2, 0, 1, 2, 0, 1, 2, 0)
		_, err := c.overAMQP(t).QueueDeclare(orders(8), true, false, false, false, arguments)
		check(t, err)
	}
	wantAll()
	conn := c.dial(t, 0)
	conn.Must(wire.DeclarePublisher, uint8(0), "", orders(7))
	conn.Publish(streamtest.Numbered(0, 3)...)
	c.overAMQP(t).WantReady(orders(7), 3)

	_, deletion := c.overAMQP(t).QueueDelete(orders(7), false, false, false)
	for what, err := range map[string]error{
		"deletion":        deletion,
		"unbinding":       c.overAMQP(t).QueueUnbind(orders(7), "7", "orders", amqp.Table{"x-stream-partition-order": 7}),
		"second key":      c.overAMQP(t).QueueBind(orders(0), "other", "orders", false, nil),
		"other arguments": declareLikeSpring(c.overAMQP(t).Channel, "orders", 7),
	} {
		if err == nil || !strings.Contains(err.Error(), "PRECONDITION_FAILED") {
			t.Errorf("%s: got %v, want a refusal", what, err)
		}
	}

	t.Log("an undo and an import bring all partitions back")
	c.dial(t, 1).Must(wire.DeleteSuperStream, "orders")
	wantOutput(t, n, "queue ls --vhost events", "orders", 0)
	untilAnswered(t, n, http.MethodPost, "/api/undo/events", object{"exchange": "orders"}, nil)
	wantAll()
	wantPartitionFrom(t, c.dial(t, 2), 7, 0, streamtest.Bodies(0, 3))
	definitions := filepath.Join(t.TempDir(), "definitions.json")
	n.Operate(t, "definitions", "export", definitions)
	untilAnswered(t, n, http.MethodDelete, "/api/vhosts/events", nil, nil)
	n.Operate(t, "definitions", "import", definitions)
	wantAll()
}

func TestAssembledSuperStreamSpreadsAndKeepsItsMessages(t *testing.T) {
	c := startShardedCluster(t)
	early := c.overAMQP(t)
	early.ConfirmMode()
	_, err := early.QueueDeclare("bills-1", true, false, false, false, amqp.Table{"x-queue-type": "stream"})
	check(t, err)
	early.SendConfirmed("", "bills-1", brokertest.Persistent("early"))
	var instances sync.WaitGroup
	for range 5 {
		ch := c.overAMQP(t).Channel
		instances.Go(func() {
			if err := declareLikeSpring(ch, "bills", 2, 0, 1, 3, 4, 5); err != nil {
				t.Error(err)
			}
		})
	}
	instances.Wait()
	wantAll := func() {
		t.Helper()
		c.wantShards(t, "bills", 0, 0, 2, 0, 1, 2)
		if got, _ := c.dial(t, 0).Read("bills-1", 0, 1, nil); got[0] != "early" {
			t.Errorf("the used stream has %q", got)
		}
	}
	wantAll()
	for _, n := range c.Nodes {
		n.Restart(t)
	}
	untilAnswered(t, c.Nodes[0], http.MethodDelete, "/api/stream/super-streams/events/bills", nil, nil)
	untilAnswered(t, c.Nodes[0], http.MethodPost, "/api/undo/events", map[string]any{"exchange": "bills"}, nil)
	wantAll()
}

func TestShardKeepsPublishersAndEditedOffsetsThroughAFailOver(t *testing.T) {
	c := startShardedCluster(t)
	devices := testsize.Pick(3000, 3000, 100_000)
	c.dial(t, 0).PublishAsDevices(orders(1), 0, devices, 7)
	for _, verb := range []string{"set orders-1 billing 41", "set orders-1 gone 1", "delete orders-1 gone"} {
		c.Nodes[0].Operate(t, strings.Fields("offset "+verb+" --vhost events")...)
	}
	leader := c.leaderOf(t, 1)
	leader.Kill()
	other := (slices.Index(c.Nodes, leader) + 1) % len(c.Nodes)
	var offsets []struct{ Offset, Lag int }
	untilAnswered(t, c.Nodes[other], http.MethodGet, "/api/stream-offsets/events/orders-1", nil, nil)
	c.dial(t, other).PublishAsDevices(orders(1), 0, devices, 7)
	untilAnswered(t, c.Nodes[other], http.MethodGet, "/api/stream-offsets/events/orders-1", nil, &offsets)
	if len(offsets) != 1 || offsets[0].Offset != 41 || offsets[0].Lag != devices-42 {
		t.Errorf("the offsets are %+v, want only 41, in a stream of %d messages", offsets, devices)
	}
}
