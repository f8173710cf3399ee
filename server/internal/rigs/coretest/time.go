package coretest

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// DelayedExchange declares an exchange that holds messages, bound to a durable queue by the given key.
func (c *Client) DelayedExchange(name, kind, queueName, key string) {
	c.F.Helper()
	c.Exchange(topology.ExchangeDeclaration{
		Name: name, Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": kind},
	})
	c.Durable(queueName)
	c.Bind(name, queueName, key)
}

// Delay returns the properties of a persistent message with x-delay and more headers.
func Delay(ms int, more amqp.Table) amqp.Properties {
	headers := amqp.Table{"x-delay": int32(ms)}
	for key, value := range more {
		headers[key] = value
	}
	return amqp.Properties{DeliveryMode: amqp.Persistent, Headers: headers}
}

// AnHour is a delay that no test waits for.
const AnHour = 3600_000

// HistoryExchange declares an exchange that remembers its last messages.
func (c *Client) HistoryExchange(name string, args amqp.Table) {
	c.F.Helper()
	c.Exchange(topology.ExchangeDeclaration{Name: name, Type: "x-recent-history", Durable: true, Arguments: args})
}

// Clocks are those of a machine that can be set and suspended.
type Clocks struct{ off, Slept atomic.Int64 }

// Set moves the wall clock to an offset from the real time.
func (m *Clocks) Set(off time.Duration) { m.off.Store(int64(off)) }

// OpenOn starts a broker whose machine's clock is off.
func OpenOn(t *testing.T, m *Clocks, off time.Duration) *Fixture {
	t.Helper()
	m.Set(off)
	return OpenWith(t, broker.Config{
		Alarms: alarm.Config{Every: 10 * time.Millisecond},
		Clock: broker.Clock{
			Wall:      func() time.Time { return time.Now().Add(time.Duration(m.off.Load())) },
			Suspended: func() time.Duration { return time.Duration(m.Slept.Load()) },
		},
	})
}

// SendNow publishes as a connection does, which takes the time from the broker.
func (c *Client) SendNow(exchange, key string, p amqp.Properties, body string) {
	c.F.Helper()
	publication := Publication(exchange, key, p, body)
	publication.Time = c.F.Broker.Now()
	if _, err := c.Ch.Publish(publication); err != nil {
		c.F.Fatal(err)
	}
	c.MustFlush()
}

// AnyWait selects all waiting messages.
const AnyWait = broker.Scheduled | broker.Retrying | broker.Parked

// SendWith publishes a persistent message whose id is its body.
func (c *Client) SendWith(name, body string, headers amqp.Table) {
	c.F.Helper()
	c.SendNow("", name, amqp.Properties{DeliveryMode: amqp.Persistent, MessageID: body, Headers: headers}, body)
}

// DelayedBy returns the headers that schedule a message.
func DelayedBy(d time.Duration) amqp.Table {
	return amqp.Table{"x-opt-delivery-delay": d.Milliseconds()}
}

// MustRelease makes the waiting messages with these ids ready.
func (c *Client) MustRelease(name string, ids ...string) {
	c.F.Helper()
	n, err := c.ReleaseWaiting(c.F.Context(), name, broker.WaitingQuery{States: AnyWait, MessageIDs: ids})
	Want(c.F, "released", []any{n, err}, []any{len(ids), nil})
}
