package events

import (
	"math"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Tracer copies what a client publishes or gets to amq.rabbitmq.trace. Owned by one goroutine.
type Tracer struct {
	of   *Publisher
	host *state.Host

	connection, user string

	routes intake.Intake
	batch  state.Batch // of deliveries
	memory []byte      // of the one being traced
}

// NewTracer makes a tracer for a user's connection to a virtual host.
func (p *Publisher) NewTracer(h *state.Host, connection, user string) *Tracer {
	return &Tracer{of: p, host: h, connection: connection, user: user}
}

// Published adds the trace of a message to the publisher's batch. So it costs no append of its own, and comes before the traces of the
// deliveries. staged says that the message is the batch's last record. Otherwise the trace can name only the message's own original.
func (t *Tracer) Published(batch *state.Batch, channel uint16, p *message.Message, to *state.Route, staged bool) {
	link := p.Link
	if staged {
		link = segment.Link{Distance: 1}
	}
	queues := []any{}
	for _, q := range to.Clients() {
		queues = append(queues, q.Name)
	}
	t.trace(batch, "publish."+string(p.Keys.Exchange()), p, link, channel, amqp.Table{"routed_queues": queues})
}

// Delivered notes the trace of a delivery, whose record is borrowed. [Tracer.Flush] publishes it. inBundle says that the record is one
// message of a bundle.
func (t *Tracer) Delivered(d *queue.Delivery, from string, record segment.Record, inBundle bool) {
	t.memory = append(t.memory[:0], record...) // a fault of the disk shows here, and not in the midst of a batch
	p, err := message.Stored(segment.Record(t.memory))
	if err != nil {
		return // and so the client does not get it
	}
	redelivered := int32(0)
	if d.Redelivered {
		redelivered = 1
	}
	if p.Time = t.of.cfg.Now(); inBundle {
		p.Link.Offset, p.Link.InBundle = d.Offset()
	}
	t.trace(&t.batch, "deliver."+from, &p, p.Link, d.Session.Number, amqp.Table{"redelivered": redelivered})
}

// Flush brings the traces of deliveries to the log and to the queues. What a full disk does not take is dropped.
func (t *Tracer) Flush() {
	if t.batch.Messages() == 0 {
		return
	}
	if stored, err := t.batch.Commit(t.of.cfg.Log, t.host); err != nil {
		t.of.drop(t.batch.Messages())
	} else {
		t.host.UnlockAfter(stored)
	}
	t.batch.Reset()
	if cap(t.memory) > batchBytes {
		t.memory = nil
	}
}

// trace adds a copy of a message to a batch, with headers that tell where it was seen. Traces are not traced.
func (t *Tracer) trace(batch *state.Batch, key string, p *message.Message, link segment.Link, channel uint16, headers amqp.Table) {
	if string(p.Keys.Exchange()) == router.TraceExchange {
		return
	}
	properties, err := propertiesOf(p)
	if err != nil {
		return // only the queues' clients care for properties, and they will see
	}
	headers["exchange_name"] = string(p.Keys.Exchange())
	headers["routing_keys"] = routingKeys(p)
	headers["properties"] = properties
	headers["node"], headers["vhost"] = t.of.node, t.host.Name
	headers["connection"], headers["channel"], headers["user"] = t.connection, int32(channel), t.user
	key = key[:min(len(key), math.MaxUint8)]
	m, err := newMessage(router.TraceExchange, key, p.Time, uint64(p.Size()), &amqp.Properties{Headers: headers})
	missed := false
	if err == nil {
		link.Kind, link.Exchange = segment.LinkTrace, ""
		m.Body, m.Link = p.Body, link
		missed, err = publish(batch, t.host, &t.routes, m)
	}
	if err != nil || missed {
		t.of.drop(1)
	}
}

// routingKeys are all keys with which a message was published, those of blind copies too.
func routingKeys(p *message.Message) []any {
	keys := []any{string(p.Keys.RoutingKey())}
	copies, _ := p.RoutedCopies() // a header that cannot be read names none
	for _, key := range copies {
		keys = append(keys, string(key))
	}
	return keys
}

// propertiesOf are the properties that a message has, as a table.
func propertiesOf(p *message.Message) (amqp.Table, error) {
	header, err := amqp.ParseHeader(p.VisibleHeader())
	if err != nil {
		return nil, err
	}
	t := amqp.Table{}
	for _, property := range &message.NamedProperties {
		if !header.Has(property.Bit) {
			continue
		}
		switch name := property.Name; property.Bit {
		case amqp.PropertyHeaders:
			t[name], _ = header.Headers()
		case amqp.PropertyDeliveryMode:
			t[name] = int32(header.DeliveryMode)
		case amqp.PropertyPriority:
			t[name] = int32(header.Priority)
		case amqp.PropertyTimestamp:
			at, _ := header.Timestamp()
			if t[name] = int64(at); at <= math.MaxInt32 {
				t[name] = int32(at)
			}
		default:
			t[name] = string(header.Shortstr(property.Bit))
		}
	}
	return t, nil
}
