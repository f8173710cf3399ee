package amqp091_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestRoutingKeyNeedNotBeText(t *testing.T) { // WIRE-13
	p := newServer(t).connect(t)
	p.declare(1, "q")
	p.call(1, &amqp.QueueBind{Queue: "q", Exchange: "amq.topic", RoutingKey: "*.created"}, &amqp.QueueBindOk{})
	const key = "\xff\xfe\x00.created"
	p.publish(1, "amq.topic", key, "m")
	m, _, body := p.get(1, "q")
	if exchange, got := m.Keys.Split(); string(exchange) != "amq.topic" || string(got) != key || body != "m" {
		t.Errorf("%q with key %q of %q", body, got, exchange)
	}
	p.publishAs(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("amq.topic", "\xff"), Mandatory: true}, amqp.Properties{}, "nobody's")
	returned, ok := p.method("basic.return", 1).(*amqp.BasicReturn)
	if !ok || string(returned.Keys.RoutingKey()) != "\xff" {
		t.Fatalf("answer %+v", returned)
	}
	p.content(1, returned)
	p.call(1, &amqp.QueueBind{Queue: "q", Exchange: "amq.fanout"}, &amqp.QueueBindOk{})
	p.publish(1, "amq.fanout", "\xc3", "any key will do")
	p.expectReady(1, "q", 1, 0)
}

// Programs read their names from files, and declare, bind and use them with the line break at their end.
func TestNamesMayComeWithLineBreaks(t *testing.T) { // EXCH-05, QUEUE-05
	const queue, exchange = "daily\norders\r\n", "sho\rp\n"
	arrives := func(t *testing.T, p *peer, exchange, key string) {
		p.publishAs(1, &amqp.BasicPublish{Keys: amqp.MakeKeys(exchange, key), Mandatory: true}, amqp.Properties{}, "m")
		if got, _, body := p.get(1, "dailyorders"); body != "m" || string(got.Keys.Exchange()) != strings.NewReplacer("\r", "", "\n", "").Replace(exchange) {
			t.Errorf("%q of exchange %q", body, got.Keys.Exchange())
		}
	}
	for _, test := range []struct {
		name string
		do   func(t *testing.T, p *peer)
	}{
		{"queue declared again", func(_ *testing.T, p *peer) {
			p.call(1, &amqp.QueueDeclare{Queue: queue}, &amqp.QueueDeclareOk{Queue: "dailyorders"})
			p.call(1, &amqp.QueueDeclare{Queue: queue, Passive: true}, &amqp.QueueDeclareOk{Queue: "dailyorders"})
		}},
		{"queue bound", func(t *testing.T, p *peer) {
			p.call(1, &amqp.QueueBind{Queue: queue, Exchange: exchange, RoutingKey: "b"}, &amqp.QueueBindOk{})
			arrives(t, p, "shop", "b")
		}},
		{"queue unbound", func(_ *testing.T, p *peer) {
			p.call(1, &amqp.QueueUnbind{Queue: queue, Exchange: exchange, RoutingKey: "k"}, &amqp.QueueUnbindOk{})
			p.call(1, &amqp.ExchangeDelete{Exchange: "shop", IfUnused: true}, &amqp.ExchangeDeleteOk{})
		}},
		{"exchange bound", func(t *testing.T, p *peer) {
			p.call(1, &amqp.ExchangeBind{Source: "amq.dir\nect", Destination: exchange, RoutingKey: "k"}, &amqp.ExchangeBindOk{})
			arrives(t, p, "amq.direct", "k")
			p.call(1, &amqp.ExchangeUnbind{Source: "amq.dir\nect", Destination: exchange, RoutingKey: "k"}, &amqp.ExchangeUnbindOk{})
		}},
		{"exchange deleted", func(_ *testing.T, p *peer) {
			p.call(1, &amqp.ExchangeDelete{Exchange: exchange}, &amqp.ExchangeDeleteOk{})
			p.send(1, &amqp.ExchangeDeclare{Exchange: "shop", Passive: true})
			p.expectChannelClose(1, closed{amqp.NotFound, amqp.ExchangeDeclareID, "*"})
		}},
		{"queue deleted", func(_ *testing.T, p *peer) {
			p.call(1, &amqp.QueueDelete{Queue: queue}, &amqp.QueueDeleteOk{})
			p.send(1, &amqp.QueueDeclare{Queue: "dailyorders", Passive: true})
			p.expectChannelClose(1, closed{amqp.NotFound, amqp.QueueDeclareID, "*"})
		}},
		{"used: exchange published to", func(t *testing.T, p *peer) { arrives(t, p, exchange, "k") }},
		{"used: queue published to", func(t *testing.T, p *peer) { arrives(t, p, "", queue) }},
		{"used: queue asked", func(_ *testing.T, p *peer) {
			p.publish(1, "", "dailyorders", "m")
			p.get(1, queue)
		}},
		{"used: queue consumed", func(_ *testing.T, p *peer) {
			p.call(1, &amqp.BasicConsume{Queue: queue, ConsumerTag: "c\n"}, &amqp.BasicConsumeOk{ConsumerTag: "c\n"})
			p.publish(1, "", "dailyorders", "m")
			p.expectDeliveries(1, "c\n:1:m")
		}},
		{"used: queue purged", func(_ *testing.T, p *peer) { p.call(1, &amqp.QueuePurge{Queue: queue}, &amqp.QueuePurgeOk{}) }},
		{"used: dead letter exchange", func(_ *testing.T, p *peer) {
			p.call(1, &amqp.QueueDeclare{Queue: "dying", Arguments: amqp.Table{
				"x-message-ttl": int32(0), "x-dead-letter-exchange": exchange, "x-dead-letter-routing-key": "k",
			}}, &amqp.QueueDeclareOk{Queue: "dying"})
			p.call(1, &amqp.BasicConsume{Queue: "dailyorders", ConsumerTag: "c"}, &amqp.BasicConsumeOk{ConsumerTag: "c"})
			p.publish(1, "", "dying", "m")
			p.expectDeliveries(1, "c:1:m")
		}},
		{"used: alternate exchange", func(t *testing.T, p *peer) {
			p.call(1, &amqp.ExchangeDeclare{Exchange: "first", Type: "direct", Arguments: amqp.Table{"alternate-exchange": exchange}}, &amqp.ExchangeDeclareOk{})
			arrives(t, p, "first", "k")
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := newServer(t).connect(t)
			p.call(1, &amqp.QueueDeclare{Queue: queue}, &amqp.QueueDeclareOk{Queue: "dailyorders"})
			p.call(1, &amqp.ExchangeDeclare{Exchange: exchange, Type: "direct"}, &amqp.ExchangeDeclareOk{})
			p.call(1, &amqp.QueueBind{Queue: "dailyorders", Exchange: "shop", RoutingKey: "k"}, &amqp.QueueBindOk{})
			test.do(t, p)
		})
	}
}
