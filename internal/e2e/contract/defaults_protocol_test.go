package contract

import (
	"fmt"
	"os"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

var protocolCases = []defaultsCase{
	{name: "own headers", inCell: protocolOwnHeaders},
	{name: "stable tag", alone: protocolStableTag},
	{name: "costly selector", alone: protocolCostlySelector},
	{name: "oldest log file", alone: func(t *testing.T) { protocolMissingFile(t, 0) }},
	{name: "middle log file", alone: func(t *testing.T) { protocolMissingFile(t, 1) }},
	{name: "large MQTT properties", alone: protocolLargeProperties},
	{name: "MQTT session expiry", alone: protocolSessionExpiry},
	{name: "retained at the quota", alone: protocolRetainedQuota},
}

// protocolStart starts a broker with the durable queue orders.
func protocolStart(t *testing.T, arguments amqp.Table, flags ...string) (*brokertest.Broker, *brokertest.Client) {
	b := brokertest.Start(t, t.TempDir(), append(flags, "--mqtt", "127.0.0.1:0")...)
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("orders", brokertest.QueueSpec{Durable: true, Args: arguments})
	return b, c
}

func protocolOwnHeaders(c *cell) {
	c.Declare("orders", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-deduplicate-ids": "1h"}})
	sent := 0
	send := func() {
		for _, headers := range []amqp.Table{{"x-producer": "p", "x-sequence": 1}, {"x-producer": "p", "x-sequence": 1}, {"x-transaction-id": "trace"}} {
			sent++
			c.SendConfirmed("", "orders", amqp.Publishing{MessageId: fmt.Sprint(sent), Headers: headers})
		}
	}
	send()
	c.WantReady("orders", 3)

	// A check queue asks for one transaction. Neither that nor the deduplication by id turns the other headers on.
	c.SendConfirmed("", "orders", amqp.Publishing{Headers: amqp.Table{"x-transaction-id": "held", "x-transaction-check": "orders"}})
	send()
	c.WantReady("orders", 6)
	ch := c.NewChannel()
	ch.SendMessage("", "orders", amqp.Publishing{Headers: amqp.Table{"x-transaction-id": "trace", "x-transaction-check": "passed"}})
	brokertest.WantError(c.t, brokertest.ErrorOf(brokertest.Await(c.t, "channel.close", ch.ChanClosed)), 406,
		"PRECONDITION_FAILED - the header 'x-transaction-check' names no queue of vhost '"+c.vhost+"'; declare queue 'passed' to send transactional messages")

	c.must(`PUT /api/vhosts/$vhost {"ignore_transaction_id":false,"ignore_sequence":false}`)
	send()
	c.WantReady("orders", 7)
}

func protocolStableTag(t *testing.T) {
	_, c := protocolStart(t, amqp.Table{"x-queue-type": "stream"}, "--sync", "os")
	c.Must(c.Qos(10, 0, false))
	visit := func(tag string) {
		c.NewConsumer("orders", brokertest.ConsumerSpec{Tag: tag})
		c.Must(c.Cancel(tag, false))
	}
	visit("billing")
	c.SendConfirmed("", "orders", brokertest.Persistent("unread"))
	for n := range 1001 {
		visit(fmt.Sprint("page-", n))
	}
	c.NewConsumer("orders", brokertest.ConsumerSpec{Tag: "billing"}).WantBodies("unread")
}

func protocolCostlySelector(t *testing.T) {
	_, c := protocolStart(t, nil)
	selector := amqp.Table{"x-selector": "body.a + body.b + body.c + body.d + body.e = 5"}
	large := brokertest.Persistent(`{"pad":"` + strings.Repeat("x", 4<<20) + `","a":1,"b":1,"c":1,"d":1,"e":1}`)
	c.Must(c.ExchangeDeclare("select", "x-selector", true, false, false, false, nil))
	c.Must(c.QueueBind("orders", "", "select", false, selector))
	c.SendConfirmed("select", "", large)
	if got := c.NewConsumer("orders", brokertest.ConsumerSpec{Args: selector}).Next(); len(got.Body) != len(large.Body) {
		t.Errorf("a consumer with the selector got %d bytes", len(got.Body))
	}
}

func protocolMissingFile(t *testing.T, file int) {
	const messages = 35
	flags := []string{"--segment-size", "1MiB"}
	b, c := protocolStart(t, nil, flags...)
	for range messages {
		c.SendConfirmed("", "orders", brokertest.Persistent(strings.Repeat("x", 100_000)))
	}
	b.Stop()
	path := brokertest.SegmentFiles(t, b.Dir)[file]
	rename := func(from, to string) {
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
	}
	aside := b.Dir + "/aside"
	rename(path, aside)
	if got := brokertest.Run(t, brokertest.ServeArgs(b.Dir, flags...)...); got.Code != 1 || !strings.Contains(got.Stderr, "start once with --repair") {
		t.Errorf("exit code %d: %s", got.Code, got.Stderr)
	}
	rename(aside, path)
	b = brokertest.Start(t, b.Dir, flags...)
	b.Connect(t).WantReady("orders", messages)
	b.Stop()

	rename(path, aside)
	brokertest.Start(t, b.Dir, append(flags, "--repair")...).Stop()
	b = brokertest.Start(t, b.Dir, flags...) // one start with the flag is enough
	b.Connect(t).NewConsumer("orders", brokertest.ConsumerSpec{}).Next()
	b.Kill()
}

func protocolLargeProperties(t *testing.T) {
	b, c := protocolStart(t, nil)
	c.Must(c.QueueBind("orders", "t", "amq.topic", false, nil))
	var properties mqtt.Properties
	for _, name := range []string{"a", "b", "c"} {
		properties = properties.AppendPair([]byte(name), []byte(strings.Repeat("x", 50_000)))
	}
	p := mqtttest.DialClient(t, b.Announced(t, "^MQTT "), mqtt.V5, brokertest.Timeout)
	p.Connect("device")
	p.Publish(mqtt.Publish{Topic: []byte("t"), QoS: 1, Properties: properties})
	if d, _, err := c.Get("orders", false); err != nil {
		b.Connect(t).WantReady("orders", 1) // the client refuses the frame
	} else if d.Headers["a"] == nil || d.Headers["b"] == nil || d.Headers["c"] == nil {
		t.Errorf("only %d headers", len(d.Headers))
	}
}

func protocolSessionExpiry(t *testing.T) {
	b, _ := protocolStart(t, nil)
	c := mqtttest.DialClient(t, b.Announced(t, "^MQTT "), mqtt.V5, brokertest.Timeout)
	ack, err := c.Handshake("device", func(c *mqtt.Connect) { c.Properties = c.Properties.AppendNumber(mqtt.SessionExpiry, 1<<32-1) })
	if seconds, lowered := ack.Properties.Number(mqtt.SessionExpiry); lowered || err != nil {
		t.Errorf("an endless session ends after %d s: %v", seconds, err)
	}
}

func protocolRetainedQuota(t *testing.T) {
	b, _ := protocolStart(t, nil, "--mqtt-max-retained", "1")
	c := mqtttest.DialClient(t, b.Announced(t, "^MQTT "), mqtt.V311, brokertest.Timeout)
	c.Connect("device")
	c.Publish(mqtt.Publish{Topic: []byte("a"), Payload: []byte("x"), QoS: 1, Retain: true})
	c.Send(c.PublishPacket(mqtt.Publish{Topic: []byte("b"), Payload: []byte("x"), QoS: 1, ID: 9, Retain: true}))
	c.ExpectClose()
}
