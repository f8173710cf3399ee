package brokertest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Client is one connection with one open channel, which is all that most
// scenarios need. Every helper fails the test on an error; scenarios about
// errors call the embedded amqp.Channel itself.
type Client struct {
	*Chan
	Conn   *amqp.Connection
	Closed chan *amqp.Error // the connection's close, if the server sent one
}

// Chan is an open channel that records why it was closed.
type Chan struct {
	*amqp.Channel
	T          testing.TB
	broker     *Broker
	ChanClosed chan *amqp.Error
}

// Connect opens a connection that is closed when the test ends.
func (b *Broker) Connect(t testing.TB) *Client {
	t.Helper()
	return b.ConnectWith(t, amqp.Config{})
}

// ConnectWith is Connect with a client configuration.
func (b *Broker) ConnectWith(t testing.TB, config amqp.Config) *Client {
	t.Helper()
	conn, err := amqp.DialConfig(b.URL, config)
	checkf(t, err, "dial %s", b.URL)
	t.Cleanup(func() { _ = conn.Close() })
	c := &Client{Conn: conn, Closed: conn.NotifyClose(make(chan *amqp.Error, 1))}
	c.Chan = c.open(t, b)
	return c
}

func (c *Client) open(t testing.TB, b *Broker) *Chan {
	t.Helper()
	ch, err := c.Conn.Channel()
	checkf(t, err, "channel.open")
	return &Chan{Channel: ch, T: t, broker: b, ChanClosed: ch.NotifyClose(make(chan *amqp.Error, 1))}
}

// NewChannel opens one more channel on the connection.
func (c *Client) NewChannel() *Chan {
	c.T.Helper()
	return c.open(c.T, c.broker)
}

// Disconnect closes the connection and waits for the server's close-ok.
func (c *Client) Disconnect() {
	c.T.Helper()
	checkf(c.T, c.Conn.Close(), "connection.close")
}

// Must fails the test if err is not nil.
func (c *Chan) Must(err error) {
	c.T.Helper()
	check(c.T, err)
}

// Name returns a name that is unique to the test, so that tests can share a broker.
func (c *Chan) Name(word string) string { return c.T.Name() + "." + word }

// QueueSpec holds the options of queue.declare.
type QueueSpec struct {
	Durable, AutoDelete, Exclusive bool
	Args                           amqp.Table
}

// Queue declares a queue under a name that is unique to the test.
func (c *Chan) Queue(word string, spec QueueSpec) string {
	c.T.Helper()
	return c.Declare(c.Name(word), spec)
}

// Declare declares a queue with exactly this name.
func (c *Chan) Declare(name string, spec QueueSpec) string {
	c.T.Helper()
	queue, err := c.QueueDeclare(name, spec.Durable, spec.AutoDelete, spec.Exclusive, false, spec.Args)
	checkf(c.T, err, "queue.declare %q", name)
	c.AtEnd(func(ch *amqp.Channel) { _, _ = ch.QueueDelete(queue.Name, false, false, false) })
	return queue.Name
}

// ExchangeSpec holds the options of exchange.declare.
type ExchangeSpec struct {
	Durable, AutoDelete, Internal bool
	Args                          amqp.Table
}

// Exchange declares an exchange under a name that is unique to the test.
func (c *Chan) Exchange(word, kind string, spec ExchangeSpec) string {
	c.T.Helper()
	name := c.Name(word)
	checkf(c.T, c.ExchangeDeclare(name, kind, spec.Durable, spec.AutoDelete, spec.Internal, false, spec.Args), "exchange.declare %q", name)
	c.AtEnd(func(ch *amqp.Channel) { _ = ch.ExchangeDelete(name, false, false) })
	return name
}

// AtEnd registers a cleanup that undoes a declaration if the broker outlives the test.
func (c *Chan) AtEnd(undo func(*amqp.Channel)) {
	if !c.broker.External() || c.broker.isSite {
		return
	}
	url := c.broker.URL
	c.T.Cleanup(func() {
		conn, err := amqp.Dial(url)
		if err != nil {
			return
		}
		defer conn.Close()
		if ch, err := conn.Channel(); err == nil {
			undo(ch)
		}
	})
}

// Bind binds a queue to an exchange.
func (c *Chan) Bind(queue, key, exchange string, args amqp.Table) {
	c.T.Helper()
	checkf(c.T, c.QueueBind(queue, key, exchange, false, args), "queue.bind %q to %q", queue, exchange)
}

// Send publishes a transient message with the given body.
func (c *Chan) Send(exchange, key, body string) {
	c.T.Helper()
	c.SendMessage(exchange, key, amqp.Publishing{Body: []byte(body)})
}

// SendAll publishes one message for each body, in order.
func (c *Chan) SendAll(exchange, key string, bodies ...string) {
	c.T.Helper()
	for _, body := range bodies {
		c.Send(exchange, key, body)
	}
}

// SendMessage publishes a message without waiting for a confirm.
func (c *Chan) SendMessage(exchange, key string, message amqp.Publishing) {
	c.T.Helper()
	checkf(c.T, c.PublishWithContext(context.Background(), exchange, key, false, false, message), "basic.publish to %q", exchange)
}

// SendConfirmed publishes on a channel in confirm mode and waits for the ack.
func (c *Chan) SendConfirmed(exchange, key string, message amqp.Publishing) {
	c.T.Helper()
	confirmation, err := c.PublishWithDeferredConfirmWithContext(context.Background(), exchange, key, false, false, message)
	checkf(c.T, err, "basic.publish to %q", exchange)
	c.WantConfirmed(confirmation)
}

// WantConfirmed waits for a confirm and fails the test unless it is an ack.
func (c *Chan) WantConfirmed(confirmation *amqp.DeferredConfirmation) {
	c.T.Helper()
	if acked := Await(c.T, "confirm", confirmation.Done()); !acked.closed || !confirmation.Acked() {
		c.T.Fatalf("publish %d was not confirmed", confirmation.DeliveryTag)
	}
}

// ConfirmMode puts the channel in confirm mode.
func (c *Chan) ConfirmMode() {
	c.T.Helper()
	checkf(c.T, c.Confirm(false), "confirm.select")
}

// Prefetch sets the prefetch count of new consumers.
func (c *Chan) Prefetch(prefetch int) {
	c.T.Helper()
	checkf(c.T, c.Qos(prefetch, 0, false), "basic.qos")
}

// Ready returns the number of ready messages in the queue. The count reflects everything sent earlier on this channel.
func (c *Chan) Ready(queue string) int {
	c.T.Helper()
	state, err := c.QueueDeclarePassive(queue, false, false, false, false, nil)
	checkf(c.T, err, "passive queue.declare %q", queue)
	return state.Messages
}

// WantReady waits until the queue has exactly want ready messages.
func (c *Chan) WantReady(queue string, want int) {
	c.T.Helper()
	deadline := time.Now().Add(Timeout)
	got := c.Ready(queue)
	for ; got != want && time.Now().Before(deadline); got = c.Ready(queue) {
	}
	if got != want {
		c.T.Fatalf("queue %q has %d ready messages, want %d", queue, got, want)
	}
}

// Fetch waits for the next message and gets it with basic.get. The caller must settle it.
func (c *Chan) Fetch(queue string) amqp.Delivery {
	c.T.Helper()
	deadline := time.Now().Add(Timeout)
	for time.Now().Before(deadline) {
		message, ok, err := c.Get(queue, false)
		checkf(c.T, err, "basic.get %q", queue)
		if ok {
			return message
		}
	}
	c.T.Fatalf("basic.get %q: queue stays empty", queue)
	return amqp.Delivery{}
}

// WantBodies fetches len(want) messages and checks their bodies.
func (c *Chan) WantBodies(queue string, want ...string) []amqp.Delivery {
	c.T.Helper()
	var got []amqp.Delivery
	for i, text := range want {
		message := c.Fetch(queue)
		if string(message.Body) != text {
			c.T.Fatalf("message %d of %q is %q, want %q", i, queue, message.Body, text)
		}
		got = append(got, message)
	}
	return got
}

// WantClosed waits for the server's channel.close and checks its code and text.
func (c *Chan) WantClosed(code int, text string) {
	c.T.Helper()
	WantError(c.T, ErrorOf(Await(c.T, "channel.close", c.ChanClosed)), code, text)
}

// WantConnectionClosed waits for the server's connection.close.
func (c *Client) WantConnectionClosed(code int, text string) {
	c.T.Helper()
	WantError(c.T, ErrorOf(Await(c.T, "connection.close", c.Closed)), code, text)
}

// WantError checks that err is a server error with the given code and text.
func WantError(t testing.TB, err error, code int, text string) {
	t.Helper()
	var reply *amqp.Error
	if !errors.As(err, &reply) {
		t.Fatalf("got error %v, want %d %q", err, code, text)
	}
	if reply.Code != code || reply.Reason != text {
		t.Fatalf("got %d %q, want %d %q", reply.Code, reply.Reason, code, text)
	}
}

// ErrorOf returns the error received from a close notification, or nil.
func ErrorOf(r Received[*amqp.Error]) error {
	if r.closed || r.Value == nil {
		return nil
	}
	return r.Value
}

// Persistent returns a persistent message with the given body.
func Persistent(body string) amqp.Publishing {
	return amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)}
}

// IsRabbitMQ3 reports whether the broker answers as RabbitMQ 3.x does, in the few
// places where Millrace follows 4.x.
func (c *Client) IsRabbitMQ3() bool {
	version, _ := c.Conn.Properties["version"].(string)
	return strings.HasPrefix(version, "3.")
}
