package broker_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/server/amqp"
)

func TestDestinationsAreCountedWhileSomebodyLooks(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durableExchange("orders", "topic")
	for queue, key := range map[string]string{"all": "#", "eu": "*.eu"} {
		c.durable(queue)
		c.bind("orders", queue, key)
	}
	c.durableExchange("others", "fanout")
	s := c.channel(1)
	publish := func(exchange string, keys ...string) {
		for _, key := range keys {
			c.stage(s, exchange, key, amqp.Properties{}, "x")
		}
		c.flush()
	}
	to := func(exchange string) string {
		now, _, _ := f.broker.VHost("/").Destinations(exchange)
		counts := map[string]uint64{}
		for q, n := range now.To {
			counts[q.Name] = n
		}
		return fmt.Sprint(counts, now.Nowhere)
	}
	publish("orders", "created.eu") // nobody looks yet
	want(t, "at the first look", to("orders"), "map[] 0")
	publish("orders", "created.eu", "created.eu", "created.uk", "created.eu")
	publish("others", "created.eu")
	publish("", "all")
	want(t, "then", to("orders"), "map[all:4 eu:3] 0")
	want(t, "of another exchange, at the first look", to("others"), "map[] 0")
	publish("others", "created.eu", "created.eu")
	want(t, "of an exchange that leads nowhere", to("others"), "map[] 2")
	want(t, "still", to("orders"), "map[all:4 eu:3] 0")
}
