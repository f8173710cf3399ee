package broker

import (
	"sync"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/events"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Traces copies a connection's publishes and deliveries to amq.rabbitmq.trace. Both tracers are nil until tracing is enabled.
type Traces struct {
	conn      *Connection
	published *events.Tracer // owned by the connection's reader
	delivered *events.Tracer // owned by its writer

	// got holds the queue names of basic.get deliveries in flight. A delivery does not carry its queue's name, because
	// that would add a cost to every delivery, traced or not.
	got struct {
		sync.Mutex
		queues map[deliveryID]string
	}
}

// deliveryID identifies a delivery.
type deliveryID struct {
	session *queue.Session
	tag     queue.Tag
}

// noteGot records the queue of a session's latest delivery. The caller holds the state lock, so the delivery has not been sent yet.
func (t *Traces) noteGot(s *queue.Session, from string) {
	t.got.Lock()
	defer t.got.Unlock()
	if t.got.queues == nil {
		t.got.queues = make(map[deliveryID]string)
	}
	t.got.queues[deliveryID{s, s.Last()}] = from
}

// queueOf returns the name of a delivery's queue. ok is false if tracing was enabled after the delivery was made.
func (t *Traces) queueOf(d *queue.Delivery) (name string, ok bool) {
	if d.Consumer != nil {
		return d.Consumer.QueueName(), true
	}
	t.got.Lock()
	defer t.got.Unlock()
	name, ok = t.got.queues[deliveryID{d.Session, d.Tag}]
	delete(t.got.queues, deliveryID{d.Session, d.Tag})
	return name, ok
}

// Enabled reports whether the connection's virtual host is traced.
func (t *Traces) Enabled() bool { return t.conn.host.Traced() }

func (t *Traces) newTracer() *events.Tracer {
	c := t.conn
	return c.vhost.broker.events.NewTracer(c.host, c.Name(), c.user.Name)
}

// tracePublish stages the trace of a message if the virtual host is traced. It does so even in a transaction: a trace shows the request.
// staged says that [Session.stage] has just taken the message.
func (s *Session) tracePublish(p *message.Message, to *state.Route, staged bool) {
	if c := s.connection; c.host.Traced() {
		c.Traces.addPublish(s, p, to, staged)
	}
}

func (t *Traces) addPublish(s *Session, p *message.Message, to *state.Route, staged bool) {
	if t.published == nil {
		t.published = t.newTracer()
	}
	t.published.Published(&t.conn.batch, s.Number, p, to, staged && s.tx == nil)
}

// AddDelivery buffers the trace of a delivery until [Outlet.Sent] is called. record is borrowed, and inBundle says that it is one
// message of a bundle.
func (t *Traces) AddDelivery(d *queue.Delivery, record segment.Record, inBundle bool) {
	if t.delivered == nil {
		t.delivered = t.newTracer()
	}
	if from, ok := t.queueOf(d); ok {
		t.delivered.Delivered(d, from, record, inBundle)
	}
}

func (t *Traces) flush() {
	if t.delivered != nil {
		t.delivered.Flush()
	}
}
