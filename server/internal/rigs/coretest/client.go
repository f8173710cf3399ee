package coretest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// Client is a connection with one channel, and the sink that it is told things by.
type Client struct {
	*broker.Connection
	F      *Fixture
	Ch     *broker.Session
	Others []*broker.Session
	Sink   *Sink
	View   *wal.View
}

// Client connects guest to the default virtual host.
func (f *Fixture) Client() *Client {
	f.Helper()
	return f.ClientOf(f.User("guest", "guest"), "/")
}

// ClientOf connects a user to a virtual host.
func (f *Fixture) ClientOf(user *broker.User, vhost string) *Client {
	f.Helper()
	c := &Client{F: f, Sink: NewSink(f.Broker), View: f.Broker.NewView()}
	var err error
	if c.Connection, err = f.Broker.Connect(user, vhost, c.Sink); err != nil {
		f.Fatal(err)
	}
	c.Ch = f.OpenChannel(c.Connection, 1)
	f.Clients = append(f.Clients, c)
	return c
}

// OpenChannel opens a channel that the caller must close.
func (f *Fixture) OpenChannel(c *broker.Connection, number uint16) *broker.Session {
	f.Helper()
	s, err := c.OpenSession(number)
	if err != nil {
		f.Fatal(err)
	}
	return s
}

// Channel opens one more channel.
func (c *Client) Channel(number uint16) *broker.Session {
	s := c.F.OpenChannel(c.Connection, number)
	c.Others = append(c.Others, s)
	return s
}

// Disconnect ends the connection; closed channels may be closed again.
func (c *Client) Disconnect() {
	if i := slices.Index(c.F.Clients, c); i >= 0 {
		c.F.Clients = slices.Delete(slices.Clone(c.F.Clients), i, i+1)
	}
	for _, s := range append(c.Others, c.Ch) {
		s.Close()
	}
	c.Connection.Close()
	c.View.Release()
}

// Queue declares a queue.
func (c *Client) Queue(d topology.QueueDeclaration) string {
	c.F.Helper()
	info, err := c.DeclareQueue(d)
	if err != nil {
		c.F.Fatalf("declare queue %q: %v", d.Name, err)
	}
	return info.Name
}

// Durable declares a durable queue.
func (c *Client) Durable(name string) string {
	c.F.Helper()
	return c.Queue(topology.QueueDeclaration{Name: name, Durable: true})
}

// DurableBound declares a durable queue and binds it.
func (c *Client) DurableBound(exchange, queue, key string) {
	c.F.Helper()
	c.Durable(queue)
	c.Bind(exchange, queue, key)
}

// Refusing declares a durable queue that refuses what is more than most.
func (c *Client) Refusing(name string, most int32) {
	c.F.Helper()
	c.Queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: amqp.Table{
		"x-max-length": most, "x-overflow": "reject-publish",
	}})
}

// Exchange declares an exchange.
func (c *Client) Exchange(d topology.ExchangeDeclaration) {
	c.F.Helper()
	if err := c.DeclareExchange(d); err != nil {
		c.F.Fatalf("declare exchange %q: %v", d.Name, err)
	}
}

// DurableExchange declares a durable exchange of a type.
func (c *Client) DurableExchange(name, kind string) {
	c.F.Helper()
	c.Exchange(topology.ExchangeDeclaration{Name: name, Type: kind, Durable: true})
}

// Bind binds a queue to an exchange.
func (c *Client) Bind(exchange, queue, key string) {
	c.F.Helper()
	if err := c.BindQueue(exchange, queue, key, nil); err != nil {
		c.F.Fatalf("bind %q to %q: %v", queue, exchange, err)
	}
}

// Publication makes a message whose body is cut into the given pieces.
func Publication(exchange, key string, p amqp.Properties, pieces ...string) *message.Message {
	out := &message.Message{Keys: amqp.MakeKeys(exchange, key), Time: time.Now().UnixMilli()}
	size := 0
	for _, piece := range pieces {
		size += len(piece)
		out.Body = append(out.Body, []byte(piece))
	}
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, uint64(size), &p))
	if err != nil {
		panic(err)
	}
	out.Header = header
	return out
}

// Persistent has the properties of a plain persistent message.
var Persistent = amqp.Properties{DeliveryMode: amqp.Persistent}

// Stage publishes on a channel without a flush.
func (c *Client) Stage(s *broker.Session, exchange, key string, p amqp.Properties, body string) (routed bool) {
	c.F.Helper()
	routed, err := s.Publish(Publication(exchange, key, p, body))
	if err != nil {
		c.F.Fatalf("publish to %q: %v", exchange, err)
	}
	return routed
}

// Send publishes persistent messages through the default exchange and flushes.
func (c *Client) Send(queue string, bodies ...string) {
	c.F.Helper()
	for _, body := range bodies {
		if !c.Stage(c.Ch, "", queue, Persistent, body) {
			c.F.Fatalf("queue %q is not reached", queue)
		}
	}
	c.MustFlush()
}

// SendTransient is like Send, for transient messages.
func (c *Client) SendTransient(queue string, bodies ...string) {
	c.F.Helper()
	for _, body := range bodies {
		c.Stage(c.Ch, "", queue, amqp.Properties{}, body)
	}
	c.MustFlush()
}

// MustFlush passes the staged work to the broker.
func (c *Client) MustFlush() {
	c.F.Helper()
	if err := c.Flush(); err != nil {
		c.F.Fatalf("flush: %v", err)
	}
}

// SendConfirmed publishes and waits until all is confirmed.
func (c *Client) SendConfirmed(queue string, bodies ...string) {
	c.F.Helper()
	SelectConfirms(c.F, c.Ch)
	before := c.Sink.Confirmed(c.Ch.Number)
	c.Send(queue, bodies...)
	c.Sink.Await(c.F, "confirms", func() bool {
		return c.Sink.ConfirmedLocked(c.Ch.Number) >= before+uint64(len(bodies))
	})
}

// SelectConfirms puts a channel into confirm mode.
func SelectConfirms(t testing.TB, s *broker.Session) {
	t.Helper()
	if err := s.SelectConfirms(); err != nil {
		t.Fatal(err)
	}
}

// MustConsume starts a consumer on the client's first channel.
func (c *Client) MustConsume(queueName string, consumer queue.Consumer) *queue.Consumer {
	c.F.Helper()
	if consumer.Session == nil {
		consumer.Session = c.Ch.Session
	}
	if err := c.Consume(queueName, &consumer, func() {}); err != nil {
		c.F.Fatalf("consume %q: %v", queueName, err)
	}
	c.Handled()
	return &consumer
}

// Ready is how many messages wait in the queue.
func (c *Client) Ready(name string) int {
	c.F.Helper()
	info, err := c.DeclareQueue(topology.QueueDeclaration{Name: name, Passive: true})
	if err != nil {
		c.F.Fatalf("look at %q: %v", name, err)
	}
	return info.Ready
}

// Exists reports whether the client can see a queue.
func (c *Client) Exists(name string) bool {
	_, err := c.DeclareQueue(topology.QueueDeclaration{Name: name, Passive: true})
	return err == nil
}

// Body reads a message's body from the log.
func (c *Client) Body(lsn segment.LSN) string {
	c.F.Helper()
	return string(c.Stored(lsn).Body)
}

// Received waits for n deliveries and describes them: body, and + for redelivered. They count as sent.
func (c *Client) Received(n int) string {
	c.F.Helper()
	c.Sink.Await(c.F, fmt.Sprintf("%d deliveries", n), func() bool { return len(c.Sink.Mu.Deliveries) >= n })
	return c.Described(c.Sink.Take())
}

// Described formats deliveries as Received does, and counts them as sent.
func (c *Client) Described(ds []queue.Delivery) string {
	c.F.Helper()
	var words []string
	for _, d := range ds {
		word := c.Body(d.LSN)
		if d.Redelivered {
			word += "+"
		}
		words = append(words, word)
		c.Outlet.Sent(1, int64(d.Size))
	}
	return strings.Join(words, " ")
}

// Drain gets everything that is ready, in the words of Received, and leaves it unsettled.
func (c *Client) Drain(queueName string) string {
	c.F.Helper()
	n := 0
	for {
		found, err := c.Take(queueName, c.Ch, false)
		if err != nil {
			c.F.Fatalf("get from %q: %v", queueName, err)
		}
		if !found {
			return c.Received(n)
		}
		n++
	}
}

// Ack acknowledges deliveries on the first channel.
func (c *Client) Ack(tag queue.Tag, multiple bool) {
	c.F.Helper()
	c.Ch.Settle(0, tag, multiple, queue.Acked)
	c.MustFlush()
}

// Post publishes one message and flushes.
func (c *Client) Post(exchange, key string, p amqp.Properties, body string) {
	c.F.Helper()
	c.Stage(c.Ch, exchange, key, p, body)
	c.MustFlush()
}

// MustPurge purges a queue.
func (c *Client) MustPurge(name string) {
	c.F.Helper()
	_, err := c.Purge(name)
	c.F.Succeeds(err)
}

// DiscardQueue deletes a queue with its messages.
func (c *Client) DiscardQueue(name string) {
	c.F.Helper()
	_, err := c.DeleteQueue(name, false, false)
	c.F.Succeeds(err)
}

// Record reads a record from the log, or that of an unsent delivery from a stream's cold part.
func (c *Client) Record(lsn segment.LSN) segment.Record {
	c.F.Helper()
	if record := c.Outlet.ColdRecord(lsn); record != nil {
		record, _ = c.View.Hidden().Apply(record)
		return record
	}
	record, err := c.View.Record(lsn)
	c.F.Succeeds(err)
	return record
}

// Stored returns the message in a record.
func (c *Client) Stored(lsn segment.LSN) segment.Publish {
	c.F.Helper()
	p, err := c.Record(lsn).Publish()
	c.F.Succeeds(err)
	return p
}

// ParseHeader parses a content header that must be valid.
func (c *Client) ParseHeader(raw []byte) amqp.Header {
	c.F.Helper()
	h, err := amqp.ParseHeader(raw)
	c.F.Succeeds(err)
	return h
}

// Header reads one header of a delivered message.
func (c *Client) Header(d queue.Delivery, name string) any {
	c.F.Helper()
	p := c.Stored(d.LSN)
	if c.Record(d.LSN).Flags()&segment.FlagBlindCopies != 0 { // as it would be delivered
		p.Header = message.Visible(p.Header, segment.FlagBlindCopies)
	}
	h := c.ParseHeader(p.Header)
	raw, _ := h.Headers()
	table, err := raw.Decode()
	if err != nil {
		c.F.Fatal(err)
	}
	return table[name]
}

// Get takes one message and leaves it unacked. An empty queue is an error.
func (c *Client) Get(name string) error {
	found, err := c.Take(name, c.Ch, false)
	if err == nil && !found {
		return errors.New("the queue is empty")
	}
	return err
}
