package broker_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestDestinationsAreCountedWhileSomebodyLooks(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("orders", "topic")
	for queue, key := range map[string]string{"all": "#", "eu": "*.eu"} {
		c.Durable(queue)
		c.Bind("orders", queue, key)
	}
	c.DurableExchange("others", "fanout")
	s := c.Channel(1)
	publish := func(exchange string, keys ...string) {
		for _, key := range keys {
			c.Stage(s, exchange, key, amqp.Properties{}, "x")
		}
		c.MustFlush()
	}
	to := func(exchange string) string {
		now, _, _ := f.Broker.VHost("/").Destinations(exchange)
		counts := map[string]uint64{}
		for q, n := range now.To {
			counts[q.Name] = n
		}
		return fmt.Sprint(counts, now.Nowhere)
	}
	publish("orders", "created.eu") // nobody looks yet
	coretest.Want(t, "at the first look", to("orders"), "map[] 0")
	publish("orders", "created.eu", "created.eu", "created.uk", "created.eu")
	publish("others", "created.eu")
	publish("", "all")
	coretest.Want(t, "then", to("orders"), "map[all:4 eu:3] 0")
	coretest.Want(t, "of another exchange, at the first look", to("others"), "map[] 0")
	publish("others", "created.eu", "created.eu")
	coretest.Want(t, "of an exchange that leads nowhere", to("others"), "map[] 2")
	coretest.Want(t, "still", to("orders"), "map[all:4 eu:3] 0")
}
