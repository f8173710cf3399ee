package amqp091_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// The goroutine that makes a small delivery possible usually sends it too. Here that is the reader of a connection that also publishes.
func TestADeliveryFromTheDiskHoldsUpNoPublish(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenCold(t)
	f.Client().Stream("old", nil) // a queue's deliveries may wait for a horizon, and the journal writer then makes them
	disk.Scatter("", "old", nil)
	disk.Evict()
	s := serverOf(t, f.Broker, eventTimeout)
	t.Cleanup(s.running.Wait)
	live, p := s.connect(t), s.dialTCP(t)
	p.handshake()
	p.openChannel(1)
	for _, reader := range []*peer{live, p} { // the second finds the first message in memory, and so reads nothing ahead
		reader.call(1, &amqp.BasicQos{PrefetchCount: 1}, &amqp.BasicQosOk{})
		reader.call(1, &amqp.BasicConsume{Queue: "old", ConsumerTag: "old", Arguments: amqp.Table{"x-stream-offset": "first"}},
			&amqp.BasicConsumeOk{ConsumerTag: "old"})
		reader.expectDeliveries(1, "old:1:0")
	}
	live.declare(1, "live")
	live.call(1, &amqp.BasicConsume{Queue: "live", ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})

	resume := disk.Stall(func() { p.send(1, &amqp.BasicAck{DeliveryTag: 1}) })
	defer resume()
	p.publish(1, "", "live", "new")
	live.expectDeliveries(1, "c:2:new")
	resume()
	p.expectDeliveries(1, "old:2:1")
}
