package broker_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// waysToAnExchange are the paths by which a message reaches the exchange "work".
var waysToAnExchange = map[string]func(c *coretest.Client, p amqp.Properties, body string){
	"publish": func(c *coretest.Client, p amqp.Properties, body string) { c.SendNow("work", "", p, body) },
	"transaction": func(c *coretest.Client, p amqp.Properties, body string) {
		tx := c.Channel(2)
		c.F.Succeeds(tx.SelectTx())
		postAll(c, tx, "work", "", p, []string{body})
		c.F.Succeeds(tx.Commit())
	},
	"transactional message": func(c *coretest.Client, p amqp.Properties, body string) {
		c.F.Succeeds(c.StageHeldAs("held", "work", "", p, body))
		c.MustFlush()
		c.CommitEach("held")
	},
	"dead letter": func(c *coretest.Client, p amqp.Properties, body string) {
		c.DeadLettering("source", "work", nil)
		c.SendNow("", "source", p, body)
		coretest.Elapse(time.Second)
		rejectAll(c, "source")
	},
	"move": func(c *coretest.Client, p amqp.Properties, body string) {
		c.SendNow("", c.Durable("source"), p, body)
		coretest.Elapse(time.Second)
		_, err := c.MoveAll("source", broker.Address{Exchange: "work"}, nil)
		c.F.Succeeds(err)
	},
}

func TestAListenerBreaksNeitherThePublisherNorOtherQueues(t *testing.T) {
	for name, l := range map[string]struct {
		listen  func(c *coretest.Client)
		headers amqp.Table
		body    string
	}{
		"stream and a scheduled message": {func(c *coretest.Client) {
			c.Stream("audit", nil)
			c.Bind("work", "audit", "")
		}, amqp.Table{"x-opt-delivery-delay": int32(100)}, "job"},
		"cache and an invalid TTL": {func(c *coretest.Client) {
			c.Deduplicating("audit", coretest.ByCache(5))
			c.Bind("work", "audit", "")
		}, amqp.Table{"x-deduplication-header": "a", "x-cache-ttl": "soon"}, "job"},
		"costly filter": {func(c *coretest.Client) {
			filter := amqp.Table{"x-amqp1-selector": "text LIKE '%" + strings.Repeat("a", 1000) + "b'"}
			c.F.Succeeds(c.BindQueue("work", c.Durable("audit"), "", filter))
		}, amqp.Table{"text": strings.Repeat("a", 50_000)}, "job"},
	} {
		for way, enter := range waysToAnExchange {
			t.Run(name+"/"+way, func(t *testing.T) {
				withFakeTime(t, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
					c.DurableExchange("work", "fanout")
					c.DurableBound("work", "jobs", "")
					l.listen(c)
					enter(c, amqp.Properties{DeliveryMode: amqp.Persistent, Headers: l.headers}, l.body)
					coretest.Elapse(time.Second)
					f.Crash(coretest.LoseIndex)
					c = f.Client()
					coretest.Want(t, "messages", []int{c.Ready("jobs"), c.Ready("audit")}, []int{1, 1})
				})
			})
		}
	}
}

func TestAStreamTakesAScheduledMessageAtOnce(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		later := amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-opt-delivery-delay": int32(100)}}
		c.Stream("audit", nil)
		c.Bind("amq.fanout", "audit", "")
		c.SendNow("amq.fanout", "", later, "alone")
		c.DurableBound("amq.fanout", "jobs", "")
		c.SendNow("amq.fanout", "", later, "job")
		coretest.Elapse(50 * time.Millisecond)
		coretest.Want(t, "before it is due", []int{c.Ready("jobs"), c.Ready("audit")}, []int{0, 2})
		coretest.Elapse(100 * time.Millisecond)
		coretest.Want(t, "when it is due", c.Empty("jobs"), "job")
	})
}
