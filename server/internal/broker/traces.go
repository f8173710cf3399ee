package broker

import (
	"sync"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/events"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// traces copies a connection's publishes and deliveries to amq.rabbitmq.trace. Both tracers are nil until tracing is enabled.
type traces struct {
	published *events.Tracer // owned by the connection's reader
	delivered *events.Tracer // owned by its writer

	// got holds the queue names of basic.get deliveries in flight. A delivery does not carry its queue's name, because
	// that would add a cost to every delivery, traced or not.
	got struct {
		sync.Mutex
		queues map[gotten]string
	}
}

// gotten identifies a delivery.
type gotten struct {
	session *queue.Session
	tag     queue.Tag
}

// noteGot records the queue of a session's latest delivery. The caller holds the state lock, so the delivery has not been sent yet.
func (t *traces) noteGot(s *queue.Session, from string) {
	t.got.Lock()
	defer t.got.Unlock()
	if t.got.queues == nil {
		t.got.queues = make(map[gotten]string)
	}
	t.got.queues[gotten{s, s.Last()}] = from
}

// queueOf returns the name of a delivery's queue. ok is false if tracing was enabled after the delivery was made.
func (t *traces) queueOf(d *queue.Delivery) (name string, ok bool) {
	if d.Consumer != nil {
		return d.Consumer.QueueName(), true
	}
	t.got.Lock()
	defer t.got.Unlock()
	name, ok = t.got.queues[gotten{d.Session, d.Tag}]
	delete(t.got.queues, gotten{d.Session, d.Tag})
	return name, ok
}

// Traced reports whether the connection's virtual host is traced.
func (c *Connection) Traced() bool { return c.host.Traced() }

func (c *Connection) newTracer() *events.Tracer {
	return c.vhost.broker.events.NewTracer(c.host, c.Name(), c.user.Name)
}

// tracePublish stages the trace of a message that is about to be staged. It does so even in a transaction: a trace shows the request.
func (c *Connection) tracePublish(s *Session, p *message.Message, to *state.Route) {
	if c.traces.published == nil {
		c.traces.published = c.newTracer()
	}
	c.traces.published.Published(&c.batch, s.Number, p, to)
}

// TraceDelivery buffers the trace of a delivery until [Connection.Sent] is called. record is borrowed.
func (c *Connection) TraceDelivery(d *queue.Delivery, record segment.Record) {
	if c.traces.delivered == nil {
		c.traces.delivered = c.newTracer()
	}
	if from, ok := c.traces.queueOf(d); ok {
		c.traces.delivered.Delivered(d, from, record)
	}
}

func (t *traces) flush() {
	if t.delivered != nil {
		t.delivered.Flush()
	}
}
