package permtest

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// shovelRows play a running shovel, which acts as the user who has set it. That of an administrator outlasts the user's token.
func shovelRows() []row {
	return []row{
		{name: "shovel: reads a queue", needs: makePolicies | own | read, effect: shows(laterSecret), readOnly: true, atExpiry: true, play: func(c *cell) {
			if c.shovel("empty", "mine", `"dest-exchange": "mine"`) {
				c.received = append(c.received, laterSecret...)
			}
		}},
		{name: "shovel: writes to an exchange", needs: makePolicies | own | write | topics, effect: changesSilently, readOnly: true, atExpiry: true, play: func(c *cell) {
			c.sawChanges = c.shovel("mine", "orders", `"dest-exchange": "events", "dest-exchange-key": "plant.orders"`)
		}},
		{name: "shovel: binds to an exchange", needs: makePolicies | permitted, effect: changesSilently, readOnly: true, play: shovelFromExchange},
	}
}

// shovelFromExchange sets a shovel that declares a durable queue, and binds it to the tenant's exchange.
func shovelFromExchange(c *cell) {
	defer c.changed()
	c.begin()
	set := c.fetch("http", c.expand("PUT /api/parameters/shovel/{vhost}/played"), c.expand(`{"value": {"src-uri": "amqp:///{vhost}",
		"src-exchange": "events", "src-exchange-key": "plant.bridged", "dest-uri": "amqp:///{vhost}", "dest-exchange": "mine"}}`), c.basicAuth)
	brokertest.Eventually(c.t, "the binding, or the shovel's failure", func() bool {
		failed := set.StatusCode >= 300 || c.shovelHasFailed()
		c.sawChanges = bytes.Contains(c.admin("GET /api/bindings/{vhost}", nil), []byte("plant.bridged"))
		return c.sawChanges || failed && !c.allowed()
	})
}

// shovel sets a shovel as the cell's user, and reports whether a message that is sent afterwards gets from one queue to the other.
func (c *cell) shovel(from, to, destination string) bool {
	defer c.changed()
	c.owner.call(&amqp.QueuePurge{Queue: from})
	c.owner.call(&amqp.QueuePurge{Queue: to})
	set := c.fetch("http", c.expand("PUT /api/parameters/shovel/{vhost}/played"), c.expand(`{"value": {
		"src-uri": "amqp:///{vhost}", "src-queue": "`+from+`", "src-predeclared": true, "dest-uri": "amqp:///{vhost}", `+destination+`}}`), c.basicAuth)
	arrives := func() (arrived bool) {
		c.send("", from, laterSecret)
		brokertest.Eventually(c.t, "the message, or the shovel's failure", func() bool {
			failed := set.StatusCode >= 300 || c.shovelHasFailed() || bytes.Contains(c.admin("GET /api/queues/{vhost}?columns=name", nil), []byte("set-aside."))
			c.owner.send(&amqp.QueuePurge{Queue: to})
			purged, ok := c.owner.answer().(*amqp.QueuePurgeOk)
			arrived = ok && purged.MessageCount > 0
			return arrived || failed && !c.allowed()
		})
		return arrived
	}
	if c.kind.revoke != nil && set.StatusCode < 300 {
		arrives()
	}
	c.begin()
	return !c.late && arrives()
}

func (c *cell) shovelHasFailed() bool {
	type bridge struct{ Name, Cause string }
	var all []bridge
	check(c.t, json.Unmarshal(c.admin("GET /api/bridges/{vhost}", nil), &all))
	return slices.ContainsFunc(all, func(b bridge) bool { return b.Name == "played" && b.Cause != "" })
}
