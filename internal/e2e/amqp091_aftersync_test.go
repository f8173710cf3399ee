package e2e_test

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// A queue with x-deliver-after-sync still delivers every message in order, whether or not the publisher waits for the
// sync. RabbitMQ ignores the argument.
func TestQueueThatDeliversAfterTheSync(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	publisher, c := b.Connect(t), b.Connect(t)
	for _, durable := range []bool{true, false} {
		q := c.Queue(fmt.Sprint("durable ", durable), brokertest.QueueSpec{Durable: durable, Args: amqp.Table{"x-deliver-after-sync": true}})
		consumer := c.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true})
		var want []string
		for i := range 30 {
			want = append(want, fmt.Sprint(i))
			publisher.SendMessage("", q, amqp.Publishing{Body: []byte(want[i]), DeliveryMode: uint8(i % 3)})
		}
		consumer.WantBodies(want...)
	}
	got := c.Queue("got", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-deliver-after-sync": true}})
	c.Send("", got, "m") // same channel: the message is queued before the get, and synced before the reply
	if d, ok, err := c.Get(got, true); err != nil || !ok || string(d.Body) != "m" {
		t.Errorf("get: %q, %v, %v", d.Body, ok, err)
	}
}

// A message delivered from such a queue survives a kill, even if the publisher did not wait for a confirm.
func TestWhatWasSeenAfterTheSyncOutlivesTheBroker(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-deliver-after-sync": true}})
	bodies := []string{"a", "b", "c", "d", "e"}
	for _, body := range bodies {
		c.SendMessage("", q, amqp.Publishing{Body: []byte(body), DeliveryMode: amqp.Persistent})
	}
	seen := c.NewConsumer(q, brokertest.ConsumerSpec{}).WantBodies(bodies...)
	b.Kill()
	c = brokertest.Start(t, b.Dir).Connect(t)
	again := c.NewConsumer(q, brokertest.ConsumerSpec{}).WantBodies(bodies...)
	if len(again) != len(seen) || !again[0].Redelivered {
		t.Errorf("%d of %d, redelivered: %v", len(again), len(seen), again[0].Redelivered)
	}
}

// QUEUE-08: the argument is validated, and compared on redeclaration.
func TestArgumentDeliverAfterSync(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	if b.External() {
		t.Skip("RabbitMQ does not know the argument")
	}
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Args: amqp.Table{"x-deliver-after-sync": true}})
	_, err := c.QueueDeclare(q, false, false, false, false, amqp.Table{"x-deliver-after-sync": false})
	brokertest.WantError(t, err, 406, fmt.Sprintf("PRECONDITION_FAILED - inequivalent arg 'x-deliver-after-sync' for queue '%s' in vhost '/': "+
		"received 'false' but current is 'true'", q))
	c = b.Connect(t)
	_, err = c.QueueDeclare(c.Name("other"), false, false, false, false, amqp.Table{"x-deliver-after-sync": "yes"})
	brokertest.WantError(t, err, 406, fmt.Sprintf("PRECONDITION_FAILED - invalid arg 'x-deliver-after-sync' for queue '%s' in vhost '/': "+
		"{unacceptable_type,longstr}", c.Name("other")))
}

// POL-04: no message gets stuck when the policy is set or cleared.
func TestPolicyDeliverAfterSync(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	if o.broker.External() {
		t.Skip("RabbitMQ does not know the policy")
	}
	c := o.broker.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true})
	c.SendAll("", q, "1", "2")
	o.set("sync operator", `{"deliver-after-sync":true}`)
	c.SendAll("", q, "3", "4")
	consumer.WantBodies("1", "2", "3", "4")
	o.clear("sync operator")
	c.SendAll("", q, "5")
	consumer.WantBodies("5")
}
