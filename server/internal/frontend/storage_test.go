package frontend_test

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/amqp010"
	"github.com/millrace-mq/millrace/internal/amqp010test"
	"github.com/millrace-mq/millrace/internal/amqp1test"
	"github.com/millrace-mq/millrace/internal/brokertest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/internal/servertest"
)

// overHeadroom is a body that fills a virtual host of startLimited, and a second time the headroom of a worker.
var overHeadroom = strings.Repeat("m", 1100<<10)

func startLimited(t *testing.T) *servertest.Server {
	t.Parallel()
	s := servertest.Start(t, server.Config{})
	s.API(t, "PUT", "vhost-limits/%2F/max-stored-bytes", object{"value": 1000}, nil)
	s.API(t, "PUT", "queues/%2F/q", object{"durable": true}, nil)
	return s
}

func dialLimited(t *testing.T) *brokertest.Client {
	c := (&brokertest.Broker{URL: "amqp://guest:guest@" + startLimited(t).AMQP}).Connect(t)
	c.ConfirmMode()
	return c
}

func TestAcksOvertakePublishesAtTheStorageLimit(t *testing.T) {
	for _, name := range []string{"AMQP 0-9-1", "MQTT 5.0"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := start(t, server.Config{}, protocols[name], overTCP)
			f.api("PUT", "vhost-limits/%2F/max-stored-bytes", object{"value": 1000}, nil)
			c, bodies := f.subscribe(), numbered(20)
			for i := range bodies {
				bodies[i] += strings.Repeat("m", 100<<10)
			}
			c.send(bodies...)
			f.awaitConnections("flow")
			c.receive(bodies...)
			c.awaitConfirms()
		})
	}
}

func TestWorkerPublishesBeforeItAcksAtTheStorageLimit(t *testing.T) {
	c, job := dialLimited(t), brokertest.Persistent(strings.Repeat("m", 2000))
	c.SendConfirmed("", "q", job)
	jobs := c.NewConsumer("q", brokertest.ConsumerSpec{})
	for range 20 {
		m := jobs.Next()
		c.SendConfirmed("", "q", job)
		c.Must(m.Ack(false))
	}
}

func TestHeldMessagesDoNotBlockTheirCommits(t *testing.T) {
	c := dialLimited(t)
	for id := range 3 {
		c.SendConfirmed("", "q", amqp.Publishing{Body: make([]byte, 2000), Headers: amqp.Table{"x-transaction-id": fmt.Sprint(id)}})
	}
	for id := range 3 {
		c.SendConfirmed("amq.transaction", "commit", amqp.Publishing{Headers: amqp.Table{"x-transaction-id": fmt.Sprint(id)}})
	}
	c.WantReady("q", 3)
}

func TestAMQP1ConnectionEmptiesTheQueueThatTookItsCredit(t *testing.T) {
	s := startLimited(t).Connect(t, amqp1test.Options{}).Begin()
	sender := s.Sender("/queues/q")
	sender.Publish(amqp1test.Data(strings.Repeat("m", 2000)))
	sender.Await("no credit", func() bool { return sender.Remaining() <= 0 })
	receiver := s.Receiver("/queues/q")
	receiver.Credit(2)
	receiver.Receive().Accept()
	sender.Publish(amqp1test.Data("next"))
	if got := receiver.Receive().Body(); got != "next" {
		t.Errorf("received %.20q", got)
	}
}

func TestAMQP010SessionAcceptsWhileAnotherWaitsForStorage(t *testing.T) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	c, err := amqp010test.Dial(startLimited(t).AMQP, amqp010test.Options{})
	must(err)
	defer c.Abort()
	publisher, err := c.Attach("publisher")
	must(err)
	consumer, err := c.Attach("consumer")
	must(err)
	must(consumer.Subscribe("q", "q", 10))
	must(publisher.Publish(amqp010test.Persistent("", "q", overHeadroom)))
	for _, body := range []string{overHeadroom, "last"} {
		_, err = publisher.Transfer(amqp010test.Persistent("", "q", body), true)
		must(err)
	}
	for range 3 {
		m, err := consumer.Receive()
		must(err)
		must(consumer.Accept(m.ID))
	}
	must(publisher.Run(&amqp010.ExecutionSync{}))
}
