package federation_test

import (
	"net/http"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/amqp1test"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/internal/servertest"
)

// queueSite is a broker whose queues may be federated, with a client.
type queueSite struct {
	*servertest.Server
	t  *testing.T
	ch *amqp091.Channel
}

func startQueueSite(t *testing.T) *queueSite {
	s := &queueSite{Server: servertest.Start(t, server.Config{}), t: t}
	s.connect()
	return s
}

func (s *queueSite) check(err error) {
	if s.t.Helper(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *queueSite) uri() string { return "amqp://guest:guest@" + s.AMQP }

func (s *queueSite) connect() {
	conn, err := amqp091.Dial(s.uri())
	s.check(err)
	s.t.Cleanup(func() { _ = conn.Close() })
	s.ch, err = conn.Channel()
	s.check(err)
}

// federate makes a broker the upstream of all queues.
func (s *queueSite) federate(uri string) {
	s.API(s.t, http.MethodPut, "parameters/federation-upstream/%2F/up",
		map[string]any{"value": map[string]any{"uri": uri, "reconnect-delay": 1, "prefetch-count": 5}}, nil)
	s.API(s.t, http.MethodPut, "policies/%2F/federate",
		map[string]any{"pattern": "", "apply-to": "queues", "definition": map[string]any{"federation-upstream": "up"}}, nil)
}

func (s *queueSite) declare(queue string, arguments amqp091.Table) {
	_, err := s.ch.QueueDeclare(queue, true, false, false, false, arguments)
	s.check(err)
}

// publish publishes the numbers from first to last.
func (s *queueSite) publish(queue string, first, last int) {
	for i := first; i <= last; i++ {
		s.check(s.ch.Publish("", queue, false, false, amqp091.Publishing{Body: []byte(strconv.Itoa(i)), DeliveryMode: amqp091.Persistent}))
	}
}

// consume starts a consumer whose tag is the queue's name.
func (s *queueSite) consume(queue string, prefetch int) <-chan amqp091.Delivery {
	s.check(s.ch.Qos(prefetch, 0, false))
	deliveries, err := s.ch.Consume(queue, queue, false, false, false, false, nil)
	s.check(err)
	return deliveries
}

// next returns the next delivery, which must be the given number.
func (s *queueSite) next(deliveries <-chan amqp091.Delivery, number int) amqp091.Delivery {
	s.t.Helper()
	select {
	case d := <-deliveries:
		if string(d.Body) != strconv.Itoa(number) {
			s.t.Fatalf("got message %q, want %d", d.Body, number)
		}
		return d
	case <-time.After(30 * time.Second):
		s.t.Fatalf("message %d has not arrived", number)
		return amqp091.Delivery{}
	}
}

func (s *queueSite) awaitQueue(queue, field string, n int) {
	s.t.Helper()
	s.AwaitText(s.t, "queues/%2F/"+queue, " "+field+":"+strconv.Itoa(n)+" ")
}

func TestFederatedQueueTakesMessagesOnlyForItsConsumers(t *testing.T) {
	t.Parallel()
	up, down := startQueueSite(t), startQueueSite(t)
	up.declare("q", nil)
	up.publish("q", 1, 300)
	down.declare("q", nil)
	down.federate(up.uri())
	down.AwaitText(t, "federation-links", "status:running")
	if _, found, err := down.ch.Get("q", true); found || err != nil {
		t.Fatalf("a get found a message: %t, %v", found, err)
	}
	up.awaitQueue("q", "messages_ready", 300)

	deliveries := down.consume("q", 1)
	held := down.next(deliveries, 1)
	up.awaitQueue("q", "consumers", 0) // the local consumer is full
	down.check(held.Ack(false))
	for i := 2; i <= 300; i++ {
		down.check(down.next(deliveries, i).Ack(false))
	}
	up.awaitQueue("q", "messages", 0)

	up.awaitQueue("q", "consumers", 1)
	own := up.consume("q", 10)
	up.publish("q", 301, 303)
	for i := 301; i <= 303; i++ {
		up.next(own, i) // the upstream's own consumer comes first
	}
	down.check(down.ch.Cancel("q", false))
	up.awaitQueue("q", "consumers", 1)
}

func TestQueuesThatFederateEachOtherMoveAMessageOnlyToAConsumer(t *testing.T) {
	t.Parallel()
	a, b := startQueueSite(t), startQueueSite(t)
	for s, other := range map[*queueSite]*queueSite{a: b, b: a} {
		s.declare("q", nil)
		s.federate(other.uri())
	}
	a.check(a.ch.QueueBind("q", "key", "amq.direct", false, nil))
	a.check(a.ch.Publish("amq.direct", "key", false, false, amqp091.Publishing{
		Body: []byte("1"), UserId: "guest", Headers: amqp091.Table{"CC": []any{"copy"}},
	}))
	for trip, s := range []*queueSite{b, a, b, a} {
		other := map[*queueSite]*queueSite{a: b, b: a}[s]
		d := s.next(s.consume("q", 1), 1)
		entries, _ := d.Headers["x-received-from"].([]any)
		if len(entries) != min(trip+1, 2) {
			t.Fatalf("after %d trips the headers are %v", trip+1, d.Headers)
		}
		last, _ := entries[0].(amqp091.Table)
		if last["visit-count"] != int64(trip/2+1) || last["uri"] != "amqp://"+other.AMQP || last["queue"] != "q" ||
			d.Headers["x-original-exchange"] != "amq.direct" || d.Headers["x-original-routing-key"] != "key" ||
			d.Headers["CC"] != nil || d.Headers["x-original-cc"] == nil || d.UserId != "" || d.Exchange != "" || d.RoutingKey != "q" {
			t.Errorf("after %d trips the message is %+v", trip+1, d)
		}
		s.check(s.ch.Cancel("q", false))
		other.awaitQueue("q", "consumers", 0)
		s.check(d.Nack(false, true))
		s.awaitQueue("q", "messages_ready", 1)
	}
}

func TestUpstreamQueueIsDeclaredLikeTheLocalOne(t *testing.T) {
	t.Parallel()
	up, down := startQueueSite(t), startQueueSite(t)
	down.declare("stream", amqp091.Table{"x-queue-type": "stream"})
	unnamed, err := down.ch.QueueDeclare("", false, false, true, false, nil)
	down.check(err)
	_, err = down.ch.QueueDeclare("exclusive", false, false, true, false, nil)
	down.check(err)
	down.declare("quorum", amqp091.Table{"x-queue-type": "quorum", "x-max-length": int32(77)})
	down.federate(up.uri())
	up.AwaitText(t, "queues/%2F/quorum", "arguments:map[x-max-length:77 x-queue-type:quorum]")
	up.AwaitText(t, "queues/%2F/exclusive", "exclusive:false")
	for _, queue := range []string{"quorum", "exclusive"} {
		up.publish(queue, 1, 1)
		down.next(down.consume(queue, 1), 1)
	}
	var links []struct{ Queue string }
	if down.API(t, http.MethodGet, "federation-links", nil, &links); len(links) != 2 {
		t.Errorf("the links are %v, want none for the stream and for %s", links, unnamed.Name)
	}
}

func TestQueueLinkFollowsDeletionsAndRestarts(t *testing.T) {
	t.Parallel()
	up, down := startQueueSite(t), startQueueSite(t)
	down.declare("q", nil)
	down.federate(up.uri())
	remove := func(s *queueSite) {
		_, err := s.ch.QueueDelete("q", false, false, false)
		s.check(err)
	}
	var deliveries <-chan amqp091.Delivery
	for i, change := range []func(){
		func() { deliveries = down.consume("q", 10) },
		func() { remove(up) },
		func() { remove(down); down.declare("q", nil); deliveries = down.consume("q", 10) },
		func() { down.Server = down.Restart(t); down.connect(); deliveries = down.consume("q", 10) },
	} {
		change()
		up.awaitQueue("q", "consumers", 1)
		up.publish("q", i, i)
		down.check(down.next(deliveries, i).Ack(false))
		up.awaitQueue("q", "messages", 0)
		down.awaitQueue("q", "messages", 0)
	}
}

func TestCreditOfAnAMQP1ConsumerPullsFromTheUpstream(t *testing.T) {
	t.Parallel()
	up, down := startQueueSite(t), startQueueSite(t)
	sender := up.Connect(t, amqp1test.Options{})
	message := amqp1test.Message{Application: amqp1test.Strings("b", uint64(1), "a", "x"), Value: "text"}.Encode()
	sender.Begin().Sender(sender.DeclareQueue("q", nil)).Publish(message)
	receiver := down.Connect(t, amqp1test.Options{})
	link := receiver.Begin().Receiver(receiver.DeclareQueue("q", nil))
	down.federate(up.uri())
	down.AwaitText(t, "federation-links", "status:running")
	up.awaitQueue("q", "messages_ready", 1)
	if d := link.Take(); string(d.Bare()) != string(message) || d.Annotation("x-received-from") == nil {
		t.Errorf("the message arrives as %q", d.Payload)
	}
}

func TestQueueCannotBeItsOwnUpstream(t *testing.T) {
	t.Parallel()
	s := startQueueSite(t)
	s.declare("q", nil)
	s.federate("amqp://")
	s.AwaitText(t, "federation-links", "the queue is its own upstream")
}
