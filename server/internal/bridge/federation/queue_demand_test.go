package federation_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// sendWith publishes messages to queue "q" whose body is also the value of a header.
func (n *node) sendWith(header, value string, count int) {
	for range count {
		n.Must(n.Channel.Publish("", "q", false, false, amqp.Publishing{Body: []byte(value), Headers: amqp.Table{header: value}}))
	}
}

// selecting starts a consumer of queue "q". It returns a function that waits for the next delivery, and checks its body and how many links
// it has crossed.
func (n *node) selecting(arguments amqp.Table) (next func(body string, hops int64) amqp.Delivery) {
	deliveries, err := n.Channel.Consume("q", "c", false, false, false, false, arguments)
	n.Must(err)
	return func(body string, hops int64) amqp.Delivery {
		n.T.Helper()
		d := brokertest.Await(n.T, "delivery", deliveries).Value
		entries, _ := d.Headers["x-received-from"].([]any)
		var crossed int64
		for _, entry := range entries {
			crossed += entry.(amqp.Table)["visit-count"].(int64)
		}
		if string(d.Body) != body || crossed != hops {
			n.T.Fatalf("got %q after %d hops, want %q after %d", d.Body, crossed, body, hops)
		}
		return d
	}
}

// ring starts brokers that each federate queue "q" from the one before.
func ring(t *testing.T, names ...string) (nodes []*node) {
	for _, name := range names {
		n := startNode(t, name)
		n.subscribe("q")
		nodes = append(nodes, n)
	}
	for i, n := range nodes {
		nodes[(i+1)%len(nodes)].federateQueues(n.AMQP, nil)
	}
	return nodes
}

func TestRingMovesAMessageOnlyTowardsASelectorThatWantsIt(t *testing.T) {
	t.Parallel()
	for _, colors := range [][]string{{"red", "green"}, {"red", "green", "blue"}} {
		nodes := ring(t, colors...)
		nodes[0].sendWith("color", "grey", 1500)
		for i, n := range nodes {
			next := n.selecting(amqp.Table{[]string{"x-selector", "x-amqp1-selector", "x-amqp1-sql-filter"}[i]: "color = '" + colors[i] + "'"})
			nodes[0].sendWith("color", colors[i], 1)
			next(colors[i], int64(i))
		}
		nodes[0].wantCount("q", "messages_ready", 1500)
		if d := nodes[0].Fetch("q"); d.Headers["x-received-from"] != nil {
			t.Errorf("an unwanted message has travelled: %v", d.Headers)
		}
		nodes[1].sendWith("color", "red", 1) // the unwanted backlog does not end the demand
		nodes[0].wantCount("q", "messages_unacknowledged", 3)
		for _, n := range nodes {
			n.Must(n.Channel.Cancel("c", false))
		}
		for _, n := range nodes {
			n.wantCount("q", "consumers", 0)
		}
	}
}

func TestSelectorOfARewrittenFieldMovesAMessageOnce(t *testing.T) {
	t.Parallel()
	nodes := ring(t, "a", "b")
	arguments := amqp.Table{"x-selector": `"x-original-routing-key" = 'q' AND color = 'red'`}
	atA, atB := nodes[0].selecting(arguments), nodes[1].selecting(arguments)
	nodes[0].sendWith("color", "grey", 1)
	nodes[0].sendWith("color", "red", 1)
	atB("red", 1)
	nodes[1].sendWith("color", "red", 1)
	atA("red", 1)
	if entries, _ := nodes[1].Fetch("q").Headers["x-received-from"].([]any); len(entries) != 1 {
		t.Errorf("the trail of the unwanted message is %v", entries)
	}
}

func TestRetryDoesNotStopAFederatedQueue(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	up.subscribe("q")
	down.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-message-groups": true, "x-retry-delays": "1h"}})
	down.federateQueues(up.AMQP, object{"prefetch-count": 5})
	up.sendWith("x-group-id", "ann", 50)
	next := down.selecting(nil)
	down.Must(next("ann", 1).Reject(false))
	up.sendWith("x-group-id", "bob", 1)
	next("bob", 1)
}

func TestUpstreamThatCannotSelectIsNotDrained(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	up.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-message-groups": true}})
	down.subscribe("q")
	down.federateQueues(up.AMQP, object{"prefetch-count": 100})
	up.sendWith("color", "grey", 10)
	up.sendWith("color", "red", 1)
	up.sendWith("color", "grey", 5000)
	down.selecting(amqp.Table{"x-selector": "color = 'red'"})("red", 1)
	down.wantLink("down", "has message groups")
	if n := down.Ready("q"); n > 4000 {
		t.Errorf("the link has fetched %d unwanted messages", n)
	}
}

func TestInvalidDemandIsRefused(t *testing.T) {
	t.Parallel()
	s := startNode(t, "alone")
	s.subscribe("q")
	for _, value := range []any{"all", []any{}, []any{1}, []any{amqp.Table{"x-selector": "="}}, []any{amqp.Table{"x-amqp1-selector": 1}}} {
		_, err := nodeOf(t, s.Server).Channel.Consume("q", "", false, false, false, false, amqp.Table{"x-transfer-demand": value})
		if refused, _ := err.(*amqp.Error); refused == nil || refused.Code != amqp.PreconditionFailed {
			t.Errorf("%v: %v", value, err)
		}
	}
}

func TestLinkFetchesLessForAQueueWithALengthLimit(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	down.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-length": int32(100)}})
	down.federateQueues(up.AMQP, nil)
	down.selecting(nil)
	up.API().AwaitText(t, "/api/consumers", "prefetch_count:25 ")
}

func TestMessageThatAllDeclineComesToRest(t *testing.T) {
	t.Parallel()
	nodes := ring(t, "a", "b")
	nodes[0].sendWith("color", "grey", 1)
	for _, n := range nodes {
		link := n.ConnectAMQP1(t, amqp1test.Options{}).Begin().Receiver("/queues/q")
		link.Take().Settle(amqp1.State{Code: amqp1.CodeModified, UndeliverableHere: true})
		n.wantCount("q", "messages_ready", 1)
	}
	nodes[0].wantCount("q", "consumers", 1)
	next := nodes[0].selecting(nil)
	nodes[1].sendWith("color", "red", 1)
	next("red", 1)
}
