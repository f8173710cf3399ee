package federation_test

import (
	"strconv"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// federateQueues makes a broker the upstream of all queues.
func (n *node) federateQueues(address string, settings object) {
	n.T.Helper()
	n.upstream("u", address, settings)
	n.put("policies/%2F/queues", object{"pattern": "", "apply-to": "queues", "definition": object{"federation-upstream": "u"}})
}

// sendNumbers publishes the numbers from first to last.
func (n *node) sendNumbers(queue string, first, last int) {
	for i := first; i <= last; i++ {
		n.SendMessage("", queue, brokertest.Persistent(strconv.Itoa(i)))
	}
}

// work starts a consumer whose tag is the queue's name. It returns a function that waits for the next delivery, which must be the number.
func (n *node) work(queue string, prefetch int) (next func(number int) amqp.Delivery) {
	n.Prefetch(prefetch)
	deliveries, err := n.Channel.Consume(queue, queue, false, false, false, false, nil)
	n.Must(err)
	return func(number int) amqp.Delivery {
		n.T.Helper()
		d := brokertest.Await(n.T, "delivery", deliveries).Value
		if string(d.Body) != strconv.Itoa(number) {
			n.T.Fatalf("got message %q, want %d", d.Body, number)
		}
		return d
	}
}

func (n *node) wantCount(queue, field string, count int) {
	n.T.Helper()
	n.API().AwaitText(n.T, "/api/queues/%2F/"+queue, " "+field+":"+strconv.Itoa(count)+" ")
}

func TestFederatedQueueTakesMessagesOnlyForItsConsumers(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	up.subscribe("q")
	up.sendNumbers("q", 1, 300)
	down.subscribe("q")
	down.federateQueues(up.AMQP, object{"prefetch-count": 5})
	down.API().AwaitText(t, "/api/federation-links", "status:running")
	if _, found, err := down.Channel.Get("q", true); found || err != nil {
		t.Fatalf("a get found a message: %t, %v", found, err)
	}
	up.wantCount("q", "messages_ready", 300)

	next := down.work("q", 1)
	held := next(1)
	up.wantCount("q", "consumers", 0) // the local consumer is full
	down.Must(held.Ack(false))
	for i := 2; i <= 300; i++ {
		down.Must(next(i).Ack(false))
	}
	up.wantCount("q", "messages", 0)

	up.wantCount("q", "consumers", 1)
	own := up.work("q", 10)
	up.sendNumbers("q", 301, 303)
	for i := 301; i <= 303; i++ {
		own(i) // the upstream's own consumer comes first
	}
	down.Must(down.Channel.Cancel("q", false))
	up.wantCount("q", "consumers", 1)
}

func TestQueuesThatFederateEachOtherMoveAMessageOnlyToAConsumer(t *testing.T) {
	t.Parallel()
	a, b := startNode(t, "a"), startNode(t, "b")
	for s, other := range map[*node]*node{a: b, b: a} {
		s.subscribe("q")
		s.federateQueues(other.AMQP, object{"prefetch-count": 5})
	}
	a.Must(a.Channel.QueueBind("q", "key", "amq.direct", false, nil))
	a.Must(a.Channel.Publish("amq.direct", "key", false, false, amqp.Publishing{
		Body: []byte("1"), UserId: "guest", Headers: amqp.Table{"CC": []any{"copy"}},
	}))
	for trip, s := range []*node{b, a, b, a} {
		other := map[*node]*node{a: b, b: a}[s]
		d := s.work("q", 1)(1)
		entries, _ := d.Headers["x-received-from"].([]any)
		if len(entries) != min(trip+1, 2) {
			t.Fatalf("after %d trips the headers are %v", trip+1, d.Headers)
		}
		last, _ := entries[0].(amqp.Table)
		if last["visit-count"] != int64(trip/2+1) || last["uri"] != "amqp://"+other.AMQP || last["queue"] != "q" ||
			d.Headers["x-original-exchange"] != "amq.direct" || d.Headers["x-original-routing-key"] != "key" ||
			d.Headers["CC"] != nil || d.Headers["x-original-cc"] == nil || d.UserId != "" || d.Exchange != "" || d.RoutingKey != "q" {
			t.Errorf("after %d trips the message is %+v", trip+1, d)
		}
		s.Must(s.Channel.Cancel("q", false))
		other.wantCount("q", "consumers", 0)
		s.Must(d.Nack(false, true))
		s.wantCount("q", "messages_ready", 1)
	}
}

func TestUpstreamQueueIsDeclaredLikeTheLocalOne(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	down.Declare("stream", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "stream"}})
	unnamed, err := down.Channel.QueueDeclare("", false, false, true, false, nil)
	down.Must(err)
	_, err = down.Channel.QueueDeclare("exclusive", false, false, true, false, nil)
	down.Must(err)
	down.Declare("quorum", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "quorum", "x-max-length": int32(77)}})
	down.federateQueues(up.AMQP, object{"prefetch-count": 5})
	up.API().AwaitText(t, "/api/queues/%2F/quorum", "arguments:map[x-max-length:77 x-queue-type:quorum]")
	up.API().AwaitText(t, "/api/queues/%2F/exclusive", "exclusive:false")
	for _, queue := range []string{"quorum", "exclusive"} {
		up.sendNumbers(queue, 1, 1)
		down.work(queue, 1)(1)
	}
	var links []struct{ Queue string }
	down.API().Call(t, "GET", "/api/federation-links", nil, &links)
	if len(links) != 2 {
		t.Errorf("the links are %v, want none for the stream and for %s", links, unnamed.Name)
	}
}

func TestQueueLinkFollowsDeletionsAndRestarts(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	down.subscribe("q")
	down.federateQueues(up.AMQP, object{"prefetch-count": 5})
	remove := func(s *node) {
		_, err := s.Channel.QueueDelete("q", false, false, false)
		s.Must(err)
	}
	var next func(int) amqp.Delivery
	for i, change := range []func(){
		func() { next = down.work("q", 10) },
		func() { remove(up) },
		func() { remove(down); down.subscribe("q"); next = down.work("q", 10) },
		func() { down = nodeOf(t, down.Restart(t)); next = down.work("q", 10) },
	} {
		change()
		up.wantCount("q", "consumers", 1)
		up.sendNumbers("q", i, i)
		down.Must(next(i).Ack(false))
		up.wantCount("q", "messages", 0)
		down.wantCount("q", "messages", 0)
	}
}

func TestCreditOfAnAMQP1ConsumerPullsFromTheUpstream(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	sender := up.ConnectAMQP1(t, amqp1test.Options{})
	message := amqp1test.Message{Application: amqp1test.Strings("b", uint64(1), "a", "x"), Value: "text"}.Encode()
	sender.Begin().Sender(sender.DeclareQueue("q", nil)).Publish(message)
	receiver := down.ConnectAMQP1(t, amqp1test.Options{})
	link := receiver.Begin().Receiver(receiver.DeclareQueue("q", nil))
	down.federateQueues(up.AMQP, object{"prefetch-count": 5})
	down.API().AwaitText(t, "/api/federation-links", "status:running")
	up.wantCount("q", "messages_ready", 1)
	if d := link.Take(); string(d.Bare()) != string(message) || d.Annotation("x-received-from") == nil {
		t.Errorf("the message arrives as %q", d.Payload)
	}
}

func TestQueueCannotBeItsOwnUpstream(t *testing.T) {
	t.Parallel()
	s := startNode(t, "alone")
	s.subscribe("q")
	s.federateQueues("", object{"uri": "amqp://"})
	s.API().AwaitText(t, "/api/federation-links", "the queue is its own upstream")
}
