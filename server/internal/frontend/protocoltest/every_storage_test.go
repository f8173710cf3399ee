package protocoltest_test

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// overHeadroom is a body that fills a virtual host of startLimited, and a second time the headroom of a worker.
var overHeadroom = strings.Repeat("m", 1100<<10)

func startLimited(t *testing.T) *rig.Server {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	s.API().Call(t, "PUT", "/api/vhosts/%2F", object{"ignore_transaction_id": false}, nil)
	s.API().Call(t, "PUT", "/api/vhost-limits/%2F/max-stored-bytes", object{"value": 1000}, nil)
	s.API().Call(t, "PUT", "/api/queues/%2F/q", object{"durable": true}, nil)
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
			f := startWithTransport(t, server.Config{}, protocols[name], overTCP)
			f.server.API().Call(f.t, "PUT", "/api/vhost-limits/%2F/max-stored-bytes", object{"value": 1000}, nil)
			c, bodies := f.subscribe(), numberedBodies(20)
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
	s := startLimited(t).ConnectAMQP1(t, amqp1test.Options{}).Begin()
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
		t.Helper()
		if err != nil {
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

func TestAMQP010AcceptsAndCreditOvertakeTransfersOfTheirSession(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := amqp010test.Dial(startLimited(t).AMQP, amqp010test.Options{})
	must(err)
	defer c.Abort()
	s, err := c.Attach("worker")
	must(err)
	must(s.Subscribe("q", "q", 0))
	var last uint32
	for _, body := range []string{overHeadroom, overHeadroom, "last"} {
		last, err = s.Transfer(amqp010test.Persistent("", "q", body), true)
		must(err)
	}
	for i := range 3 {
		must(s.Run(&amqp010.MessageFlow{Destination: "q", Unit: amqp010.UnitMessage, Value: 1}))
		m, err := s.Receive()
		must(err)
		if i == 0 && s.Completed(last) {
			t.Error("a postponed transfer is complete")
		}
		must(s.Accept(m.ID))
	}
	must(s.Run(&amqp010.ExecutionSync{}))
}

func TestOtherPublishersDoNotUseUpAWorkersHeadroom(t *testing.T) {
	b := &brokertest.Broker{URL: "amqp://guest:guest@" + startLimited(t).AMQP}
	worker, producer := b.Connect(t), b.Connect(t)
	worker.ConfirmMode()
	producer.ConfirmMode()
	worker.SendConfirmed("", "q", brokertest.Persistent(strings.Repeat("m", 2000)))
	worker.NewConsumer("q", brokertest.ConsumerSpec{}).Next()
	producer.SendConfirmed("", "q", brokertest.Persistent(overHeadroom))
	worker.SendConfirmed("", "q", brokertest.Persistent("result"))
}

func TestShovelledMessageWithLargePropertiesWaitsForStorage(t *testing.T) {
	from, to := rig.Start(t, rig.Options{}), startLimited(t)
	from.API().Call(t, "PUT", "/api/queues/%2F/q", object{"durable": true}, nil)
	sender := from.ConnectAMQP1(t, amqp1test.Options{}).Begin().Sender("/queues/q")
	sender.Publish(amqp1test.Data(strings.Repeat("m", 2000)))
	sender.Publish(amqp1test.Message{Properties: map[int]any{amqp1.Subject: strings.Repeat("s", 200<<10)}, Data: "large"}.Encode())
	from.API().Call(t, "PUT", "/api/parameters/shovel/%2F/s", object{"value": object{
		"src-uri": "amqp://", "src-queue": "q", "dest-uri": "amqp://guest:guest@" + to.AMQP, "dest-queue": "q",
	}}, nil)
	to.API().AwaitText(t, "/api/connections", "max-stored-bytes")
	to.API().Call(t, "DELETE", "/api/vhost-limits/%2F/max-stored-bytes", nil, nil)
	(&brokertest.Broker{URL: "amqp://guest:guest@" + to.AMQP}).Connect(t).WantReady("q", 2)
	var links []object
	from.API().Call(t, "GET", "/api/bridges", nil, &links)
	if links[0]["failures"] != 0.0 {
		t.Errorf("the shovel has lost its connection: %v", links)
	}
}
