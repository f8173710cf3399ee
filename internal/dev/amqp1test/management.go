package amqp1test

import (
	"net/url"
	"strconv"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// Management is a pair of links to the management node.
type Management struct {
	Requests, Responses *Link
	sent                uint64
}

// Management attaches a pair of links to the management node.
func (s *Session) Management() *Management {
	s.Conn.t.Helper()
	attach := func(a amqp1.Attach) *Link {
		s.Conn.t.Helper()
		a.Name, a.SenderSettleMode, a.Properties = "management", amqp1.Settled, Symbols("paired", true)
		a.Source.Address, a.Target.Address = "/management", "/management"
		return s.Attach(a)
	}
	return &Management{Requests: attach(To("")), Responses: attach(From(""))}
}

// Request returns a message to the management node. The body is a value for [amqp1.Append].
func Request(id any, method, path string, body any) []byte {
	properties := map[int]any{amqp1.MessageID: id, amqp1.To: path, amqp1.Subject: method, amqp1.ReplyTo: "$me"}
	return append(Message{Properties: properties}.Encode(), Section(amqp1.CodeValue, body)...)
}

// Request sends a request, and returns the status and the body of the response.
func (m *Management) Request(method, path string, body any) (status int, response any) {
	c := m.Requests.Session.Conn
	c.t.Helper()
	m.sent++
	m.Responses.Credit(1)
	m.Requests.Send(Request(m.sent, method, path, body))
	m.Requests.Await("a response", func() bool { return len(m.Responses.Deliveries) > 0 })
	d := m.Responses.Receive()
	subject, _ := d.Property(amqp1.Subject).(string)
	status, err := strconv.Atoi(subject)
	if id := d.Property(amqp1.CorrelationID); err != nil || id != any(m.sent) {
		c.failf("the response to request %d has the subject %q and the correlation id %#v", m.sent, subject, id)
	}
	return status, d.Value()
}

// Manage is [Management.Request] on a session of its own, which the first call begins.
func (c *Conn) Manage(method, path string, body any) (status int, response any) {
	c.t.Helper()
	if c.management == nil {
		c.management = c.Begin().Management()
	}
	return c.management.Request(method, path, body)
}

// MustManage is Manage for a request that must succeed.
func (c *Conn) MustManage(method, path string, body any) (response any) {
	c.t.Helper()
	status, response := c.Manage(method, path, body)
	if status >= 300 {
		c.failf("%s %s: %d %v", method, path, status, response)
	}
	return response
}

// Queue returns the address of a queue.
func Queue(name string) string { return "/queues/" + url.PathEscape(name) }

// DeclareQueue declares a durable queue through the management node, and returns its address.
func (c *Conn) DeclareQueue(name string, arguments amqp1.Map) string {
	c.t.Helper()
	c.MustManage("PUT", Queue(name), Strings("durable", true, "arguments", arguments))
	return Queue(name)
}

// Bind binds a queue through the management node.
func (c *Conn) Bind(queue, exchange, key string) {
	c.t.Helper()
	c.MustManage("POST", "/bindings", Strings("source", exchange, "destination_queue", queue, "binding_key", key, "arguments", amqp1.Map{}))
}
