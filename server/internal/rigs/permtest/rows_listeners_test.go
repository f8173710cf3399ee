package permtest

import (
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// listenerRows read a secret through each listener. The rows of the protocols use the plain ones.
func listenerRows() []row {
	overAMQP := func(listener string) row {
		return row{name: "listener " + listener, needs: read, effect: shows(secretBody), play: func(c *cell) {
			conn := c.amqpOver(listener)
			c.begin()
			conn.call(&amqp.BasicGet{Queue: []byte("orders"), NoAck: true})
		}}
	}
	overAMQP1 := func(listener string) row {
		return row{name: "listener " + listener + ": AMQP 1.0", needs: read, effect: shows(secretBody), readOnly: true, play: func(c *cell) {
			conn := c.amqp1Over(listener)
			c.begin()
			conn.consume(amqp1test.From(ordersAddress), 1) // the message returns when the connection ends
			c.expect(conn, secretBody)
		}}
	}
	overAMQP010 := func(listener string) row {
		return row{name: "listener " + listener + ": AMQP 0-10", needs: read, effect: shows(secretBody), readOnly: true, play: func(c *cell) {
			conn := c.amqp010Over(listener)
			c.begin()
			conn.subscribe(amqp010.MessageSubscribe{Queue: "orders"}, 1) // the message returns when the connection ends
			c.expect(conn, secretBody)
		}}
	}
	overMQTT := func(listener string) row {
		return row{name: "listener " + listener, needs: subscribe, effect: shows(secretBody), readOnly: true, play: func(c *cell) {
			conn := c.mqttOver(listener, mqtt.Connect{Version: mqtt.V5, Clean: true})
			c.begin()
			conn.subscribe(deviceTopic)
			c.expect(conn, secretBody)
		}}
	}
	overHTTP := func(listener string) row {
		return row{name: "listener " + listener, needs: seeHost, effect: shows(secretName), readOnly: true, play: func(c *cell) {
			if c.kind.revoke != nil {
				c.fetch(listener, "GET /api/whoami", "", c.basicAuth) // the connection stays open
			}
			c.begin()
			c.fetch(listener, c.expand("GET /api/queues/{vhost}"), "", c.basicAuth)
		}}
	}
	// The port for Prometheus has no login by design. It shows what the tag monitoring shows, and has no other route.
	overMetrics := func(line string, needs rights, e effect) row {
		return row{name: "listener http/prometheus: " + line, needs: needs, effect: e, public: monitor, request: true, readOnly: true, play: func(c *cell) {
			c.console()
			c.begin()
			c.fetch("http/prometheus", line, "", c.basicAuth)
		}}
	}
	return []row{
		overAMQP("amqp"),
		overAMQP("amqp/ssl"),
		overAMQP("http/web-amqp"),
		overAMQP("https/web-amqp"),
		overAMQP1("amqp/ssl"),
		overAMQP1("http/web-amqp"),
		overAMQP1("https/web-amqp"),
		overAMQP010("amqp/ssl"),
		overAMQP010("http/web-amqp"),
		overAMQP010("https/web-amqp"),
		overMQTT("mqtt"),
		overMQTT("mqtt/ssl"),
		overMQTT("http/web-mqtt"),
		overMQTT("https/web-mqtt"),
		overHTTP("http"),
		overHTTP("https"),
		overMetrics("GET /metrics/per-object", anybody, shows(secretName)),
		overMetrics("GET /health/ready", anybody, answers),
	}
}
