package triage

import (
	"cmp"
	"math"
	"net/url"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Witness is who has noted an origin.
type Witness uint8

// The witnesses. Only [Broker] may be trusted: any publisher can write the headers of the others.
const (
	Nobody Witness = iota
	// Broker has written x-death. A flag of the dead letter's own record proves that, so the original need not be in the log any more.
	Broker
	// Publisher has sent x-death, as a shovel or an import does.
	Publisher
	// Spring AMQP notes an exchange and a routing key, but no queue.
	Spring
	// Endpoint is MassTransit or NServiceBus. They note a queue, which usually has an exchange of the same name.
	Endpoint
	// Carrier is a bridge or a move that has set the message aside. It notes a queue, an exchange, both or neither.
	Carrier
)

// Origin says where and why a message has failed. Its names fit a short string.
type Origin struct {
	Witness       Witness
	Cause         string // the reason in x-death, or an exception
	Queue         string
	Exchange, Key string // that lead to the queue
	VHost         string // only MassTransit notes one
}

// OriginOf returns the origin of a message that is in the named queue. Frameworks republish a failed message with its old headers, so their
// own headers are newer than a publisher's x-death.
func OriginOf(m *message.Message, in string) Origin {
	if table, _ := m.Header.Headers(); aside.IsQueue(in) {
		if n, found := aside.NoteIn(table); found && max(len(n.Queue), len(n.Exchange), len(n.Key)) <= math.MaxUint8 {
			return Origin{Witness: Carrier, Cause: cut(n.Cause), Queue: n.Queue, Exchange: n.Exchange, Key: n.Key}
		}
	}
	o := Origin{}
	if m.Flags&segment.FlagDeadLettered == 0 {
		o = frameworkOrigin(m, in)
	}
	if o.Queue == "" && o.Exchange == "" {
		death := DeathOf(m)
		death.Cause = cmp.Or(death.Cause, o.Cause)
		return death
	}
	if max(len(o.Queue), len(o.Exchange), len(o.Key)) > math.MaxUint8 {
		return Origin{Cause: o.Cause}
	}
	return o
}

// DeathOf returns the origin in x-death. It has the key that the message had in that queue: its present key may be the queue's
// x-dead-letter-routing-key.
func DeathOf(m *message.Message) Origin {
	o := Origin{Cause: textOf(message.LastDeath(&m.Header, "reason"))}
	if o.Queue, _ = shortText(message.LastDeath(&m.Header, "queue")); o.Queue == "" {
		return o
	}
	o.Exchange, _ = shortText(message.LastDeath(&m.Header, "exchange"))
	hasKey := false
	if keys, _ := message.LastDeath(&m.Header, "routing-keys").Array(); keys.Next() {
		o.Key, hasKey = shortText(keys.Value())
	}
	if !hasKey {
		o.Key = string(m.Keys.RoutingKey())
	}
	if o.Witness = Publisher; m.Flags&segment.FlagDeadLettered != 0 {
		o.Witness = Broker
	}
	return o
}

func shortText(v amqp.Value) (string, bool) {
	if text, ok := v.Longstr(); ok && len(text) <= math.MaxUint8 {
		return string(text), true
	}
	return "", false
}

func frameworkOrigin(m *message.Message, in string) Origin {
	table, _ := m.Header.Headers()
	text := func(name string) string {
		if v, _, _ := table.Lookup(name); v.Type == 'S' || v.Type == 'x' {
			return string(v.Data)
		}
		return ""
	}
	endpoint := func(queue, cause string) Origin {
		return Origin{Witness: Endpoint, Cause: cut(cause), Queue: queue, Exchange: queue, Key: string(m.Keys.RoutingKey())}
	}
	if queue := text("NServiceBus.FailedQ"); queue != "" {
		return endpoint(queue, cmp.Or(text("NServiceBus.ExceptionInfo.ExceptionType"), text("NServiceBus.ExceptionInfo.Message")))
	}
	if address, reason := text("MT-Fault-InputAddress"), text("MT-Reason"); address != "" || reason != "" {
		vhost, exchange, queue := massTransitEndpoint(address, in)
		o := endpoint(queue, cmp.Or(text("MT-Fault-ExceptionType"), text("MT-Fault-Message"), reason))
		o.VHost, o.Exchange = vhost, exchange
		return o
	}
	// An application's own x-original-exchange often comes with another spelling of the key, which must not be taken for an empty key.
	if _, hasKey, _ := table.Lookup("x-original-routingKey"); hasKey {
		o := Origin{Witness: Spring, Cause: cut(text("x-exception-message")), Exchange: text("x-original-exchange"), Key: text("x-original-routingKey")}
		if o.Exchange == "" {
			o.Queue = o.Key
		}
		return o
	}
	return Origin{}
}

// massTransitEndpoint reads an address such as rabbitmq://host/vhost/orders?bind=true or queue:orders. Skipped messages and older
// versions have none, but their queue is named after the endpoint.
func massTransitEndpoint(address, in string) (vhost, exchange, queue string) {
	for _, suffix := range []string{"_error", "_skipped"} {
		if name, ok := strings.CutSuffix(in, suffix); ok && address == "" {
			return "", name, name
		}
	}
	u, err := url.Parse(address)
	if err != nil {
		return "", "", ""
	}
	exchange = cmp.Or(u.Opaque, strings.TrimPrefix(u.Path, "/"))
	if last := strings.LastIndexByte(exchange, '/'); last >= 0 {
		vhost, exchange = exchange[:last], exchange[last+1:]
	}
	return vhost, exchange, cmp.Or(u.Query().Get("queue"), exchange)
}

// Source names the origin for an operator. It is the queue if that is known.
func (o *Origin) Source() string {
	if o.Queue == "" && o.Exchange != "" {
		return cut("exchange " + o.Exchange + ", key " + o.Key)
	}
	return cut(o.Queue)
}

// Origins finds the origins of one queue's messages.
type Origins struct {
	In string // the queue
	// Route names the queues that would get a message if it were published with an exchange and a key.
	Route func(m *message.Message, exchange, key string) []string
}

// Of is [OriginOf], but also finds Spring's queue if the exchange and the key lead to exactly one. If they lead to none, x-death decides:
// the message may have been returned directly to its queue before, which leaves no exchange for Spring to note.
func (all Origins) Of(m *message.Message) Origin {
	o := OriginOf(m, all.In)
	if o.Witness != Spring || all.Route == nil {
		return o
	}
	switch queues := all.Route(m, o.Exchange, o.Key); len(queues) {
	case 0:
		if death := DeathOf(m); death.Queue != "" {
			death.Cause = cmp.Or(o.Cause, death.Cause)
			return death
		}
	case 1:
		o.Queue = queues[0]
	}
	return o
}
