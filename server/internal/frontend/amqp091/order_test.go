package amqp091_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestDeletionIsAnsweredBeforeItsConsumersEnd(t *testing.T) { // QUEUE-13
	s := newOwnServer(t)
	for range 20 {
		p := s.connect(t)
		p.openChannel(2)
		p.call(1, &amqp.QueueDeclare{Queue: "q", Durable: true}, &amqp.QueueDeclareOk{Queue: "q"})
		p.call(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "same"}, &amqp.BasicConsumeOk{ConsumerTag: "same"})
		p.call(2, &amqp.BasicConsume{Queue: "q", ConsumerTag: "other"}, &amqp.BasicConsumeOk{ConsumerTag: "other"})
		p.call(1, &amqp.QueueDelete{Queue: "q"}, &amqp.QueueDeleteOk{})
		for range 2 {
			f := p.frame("basic.cancel")
			if id := amqp.PeekMethod(f.Payload); id != amqp.BasicCancelID {
				t.Fatalf("%v on channel %d", id, f.Channel)
			}
		}
	}
}

func TestConsumersEndBeforeTheirTagIsUsedAgain(t *testing.T) { // QUEUE-13, CONS-01
	p := newOwnServer(t).connect(t)
	p.declare(1, "q")
	p.call(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})
	p.send(1, &amqp.QueueDelete{Queue: "q"}, &amqp.QueueDeclare{Queue: "q"}, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c"})
	p.expect(1, &amqp.QueueDeleteOk{}, &amqp.BasicCancel{ConsumerTag: "c", NoWait: true}, &amqp.QueueDeclareOk{Queue: "q"},
		&amqp.BasicConsumeOk{ConsumerTag: "c"})
}

func TestAnswersOfAReadComeBeforeItsConfirms(t *testing.T) { // CONF-02, CHAN-05
	for _, mode := range []uint8{0, amqp.Persistent} {
		p := newOwnServer(t).connect(t)
		p.call(1, &amqp.QueueDeclare{Queue: "q", Durable: true}, &amqp.QueueDeclareOk{Queue: "q"})
		p.call(1, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
		publish := message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "q")}, amqp.Properties{DeliveryMode: mode}, "m")
		// The second declaration waits for a sync, which covers the message too.
		p.raw(append(publish, encode(1, &amqp.AccessRequest{}, &amqp.QueueDeclare{Queue: "other", Durable: true})...))
		p.expect(1, &amqp.AccessRequestOk{Ticket: 1}, &amqp.QueueDeclareOk{Queue: "other"}, &amqp.BasicAck{DeliveryTag: 1})

		// Nothing follows on a closed channel.
		p.raw(append(publish, encode(1, &amqp.ChannelClose{ReplyCode: amqp.ReplySuccess}, &amqp.ChannelOpen{})...))
		if m, ok := p.method("basic.ack or channel.close-ok", 1).(*amqp.BasicAck); ok {
			if m.DeliveryTag != 2 {
				t.Errorf("%s", describe(m))
			}
			p.expect(1, &amqp.ChannelCloseOk{})
		}
		p.expect(1, &amqp.ChannelOpenOk{})
		p.expectNothing(1)
	}
}
