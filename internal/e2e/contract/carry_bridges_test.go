package contract

import (
	"maps"
	"strings"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// bridgePrefetch bounds the messages that a failure repeats.
const bridgePrefetch = 20

// peerURI has small frames, which limit the headers that RabbitMQ takes.
func (c *crossing) peerURI() string {
	return c.uri(c.via(c.peer.AMQP)) + "?heartbeat=1&frame_max=32768"
}

// setParameter makes the cell's user the owner of a bridge.
func (c *crossing) setParameter(component string, value settings) {
	c.home.API().As(c.vhost, c.vhost).Must(c.t, "PUT", "/api/parameters/"+component+"/"+c.vhost+"/link", settings{"value": value})
}

func because(reason string, obstacles ...string) map[string]string {
	reasons := map[string]string{}
	for _, name := range obstacles {
		reasons[name] = reason
	}
	return reasons
}

// shovelWay is a row of a shovel. Its source is "queue", "exchange", "stream" from the first message, or "stream end".
type shovelWay struct{ protocol, direction, source string }

func shovelWays() (ways []wayAcross) {
	for _, s := range []shovelWay{
		{"amqp091", "push", "queue"},
		{"amqp091", "push", "exchange"},
		{"amqp091", "push", "stream"},
		{"amqp091", "pull", "queue"},
		{"amqp091", "pull", "exchange"},
		{"amqp091", "pull", "stream"},
		{"amqp091", "pull", "stream end"},
		{"amqp10", "push", "queue"},
		{"amqp10", "pull", "queue"},
		{"amqp10", "pull", "stream end"},
		{"local", "within", "queue"},
	} {
		w := wayAcross{name: "shovel " + s.protocol + " " + s.direction + " " + s.source, command: "bridge add shovel", pulls: s.direction == "pull", open: s.open}
		w.follows = strings.HasPrefix(s.source, "stream")
		switch s.protocol {
		case "amqp10":
			w.notFor = because("all messages go to one address", "forbidden topic", "no route")
		case "local":
			w.notFor = because("both ends are in one broker", "large body", "interrupted", "slow")
		}
		ways = append(ways, w)
	}
	return ways
}

func (s shovelWay) open(c *crossing) carrier {
	value := settings{
		"src-protocol": s.protocol, "dest-protocol": s.protocol, "src-uri": "amqp:///" + c.vhost, "dest-uri": "amqp:///" + c.vhost,
		"src-prefetch-count": bridgePrefetch, "reconnect-delay": 1,
	}
	switch s.direction {
	case "push":
		value["dest-uri"] = c.peerURI()
	case "pull":
		value["src-uri"] = c.peerURI()
	default:
		c.to = c.home
	}
	switch {
	case s.protocol == "amqp10":
		maps.Copy(value, settings{"src-address": "/queues/from", "dest-address": "/queues/to"})
	case s.source == "exchange":
		maps.Copy(value, settings{"src-exchange": "from", "src-exchange-key": "#", "dest-exchange": "to"})
	default:
		maps.Copy(value, settings{"src-queue": "from", "dest-exchange": "to"})
	}
	sourceType := "stream"
	switch s.source {
	case "stream":
		value["src-consumer-args"] = settings{"x-stream-offset": "first"}
	case "queue", "exchange":
		sourceType = "classic"
	}
	k := c.betweenQueues(sourceType)
	k.start = func() { c.setParameter("shovel", value) }
	k.change = func() {
		value["reconnect-delay"] = 2
		k.start()
	}
	if stockPeers || s.protocol == "amqp10" || sourceType == "stream" {
		k.repeats = bridgePrefetch
	}
	if s.source == "stream" && s.direction == "push" { // neither end is a queue of this broker
		k.retry = func() {
			c.home.SetParameter(c.t, "shovel", c.vhost, "retry", settings{
				"src-uri": value["src-uri"], "src-queue": "set-aside.link", "src-delete-after": "queue-length", "dest-uri": value["dest-uri"], "dest-exchange": "to",
			})
		}
	}
	if s.source == "exchange" || s.source == "stream end" { // it gets only later messages
		k.start()
		c.awaitBridge()
	}
	return k
}

func federationWays() []wayAcross {
	return []wayAcross{
		{
			name: "federated exchange", command: "bridge add upstream", pulls: true, open: openFederatedExchange,
			notFor: because("the link asks only for what the bindings want", "no route"),
		},
		{
			name: "federated queue", command: "bridge add upstream", pulls: true, open: openFederatedQueue,
			notFor: because("the link fetches only for a waiting consumer of its one queue", "no route", "forbidden topic", "full"),
		},
	}
}

func (c *crossing) federate(kind string) carrier {
	k := c.betweenQueues("classic")
	value := settings{"uri": c.peerURI(), kind: "from", "prefetch-count": bridgePrefetch, "reconnect-delay": 1}
	c.home.Put(c.t, "/api/policies/"+c.vhost+"/link", settings{"pattern": "^to$", "apply-to": kind + "s", "definition": settings{"federation-upstream": "link"}})
	k.start = func() { c.setParameter("federation-upstream", value) }
	k.change = func() {
		value["reconnect-delay"] = 2
		k.start()
	}
	if stockPeers {
		k.repeats = bridgePrefetch
	}
	return k
}

func openFederatedExchange(c *crossing) carrier {
	k := c.federate("exchange")
	k.start()
	c.awaitBridge()
	return k
}

func openFederatedQueue(c *crossing) carrier {
	k := c.federate("queue")
	deliveries := c.to.Connect(c.t, c.vhost).NewConsumer("to", brokertest.ConsumerSpec{NoAck: true}).Deliveries
	bodies := make(chan string, 1000) // more than a cell sends
	go func() {
		for m := range deliveries {
			bodies <- string(m.Body)
		}
	}()
	k.arrived = func() (arrived []string) {
		for range len(bodies) {
			arrived = append(arrived, <-bodies)
		}
		return arrived
	}
	return k
}
