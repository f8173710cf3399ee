package amqp091_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestPrefetchThatIsRejectedAroundACancelHasNotFailed(t *testing.T) { // QQ-04
	reject := func(tag uint64) amqp.Method { return &amqp.BasicReject{DeliveryTag: tag, Requeue: true} }
	ack, cancel := &amqp.BasicAck{DeliveryTag: 1}, &amqp.BasicCancel{ConsumerTag: "c", NoWait: true}
	for name, c := range map[string]struct {
		frames []amqp.Method
		ready  uint32
	}{
		"stops after a job":  {[]amqp.Method{ack, reject(2), reject(3), cancel}, 2},
		"stops during a job": {[]amqp.Method{reject(2), reject(3), cancel}, 2},
		"cancels first":      {[]amqp.Method{ack, cancel, reject(2), reject(3)}, 2},
		"fails a job":        {[]amqp.Method{reject(1), reject(2), reject(3), cancel}, 2},
		"fails all jobs":     {[]amqp.Method{reject(1), reject(2), reject(3)}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, login := newOwnServer(t).dial(t), plain("guest", "guest")
				login.ClientProperties = amqp.Table{"product": "Pika Python Client Library"}
				p.handshakeWith(login, amqp.ConnectionTuneOk{ChannelMax: 10, FrameMax: 4096})
				p.openChannel(1)
				arguments := amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(0)}
				p.call(1, &amqp.QueueDeclare{Queue: "q", Durable: true, Arguments: arguments}, &amqp.QueueDeclareOk{Queue: "q"})
				p.call(1, &amqp.BasicConsume{ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})
				for range 3 {
					p.publish(1, "", "q", "job")
					p.delivery(1)
				}
				for _, m := range c.frames {
					p.send(1, m)
					synctest.Wait()
				}
				time.Sleep(time.Second)
				p.send(1, cancel)
				p.expectReady(1, "q", c.ready, 0)
			})
		})
	}
}
