package amqp091_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// The goroutine that makes a small delivery possible usually sends it too. Here that is the reader of a connection that also publishes.
func TestADeliveryFromTheDiskHoldsUpNoPublish(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenCold(t)
	disk.Scatter("", f.Client().Durable("old"), nil)
	disk.Evict()
	s := serverOf(t, f.Broker, eventTimeout)
	t.Cleanup(s.running.Wait)
	live, p := s.connect(t), s.dialTCP(t)
	live.declare(1, "live")
	live.call(1, &amqp.BasicConsume{Queue: "live", ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})
	p.handshake()
	p.openChannel(1)
	p.call(1, &amqp.BasicQos{PrefetchCount: 1, Global: true}, &amqp.BasicQosOk{})
	p.declare(1, "first")
	p.call(1, &amqp.BasicConsume{Queue: "first", ConsumerTag: "first"}, &amqp.BasicConsumeOk{ConsumerTag: "first"})
	p.publish(1, "", "first", "fills the prefetch limit")
	p.expectDeliveries(1, "first:1:fills the prefetch limit")
	p.call(1, &amqp.BasicConsume{Queue: "old", ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})

	resume := disk.Stall(func() { p.send(1, &amqp.BasicAck{DeliveryTag: 1}) })
	defer resume()
	p.publish(1, "", "live", "new")
	live.expectDeliveries(1, "c:1:new")
	resume()
	p.expectDeliveries(1, "c:2:0")
}
