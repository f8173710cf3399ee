package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// eachTakeover runs a test with fake time on a cluster whose log begins as those of the first clusters do, without transient messages. It
// runs it once for each way in which the next leader gets its state.
func eachTakeover(t *testing.T, test func(t *testing.T, f *coretest.Fixture, upgrade, takeOver func())) {
	t.Parallel()
	for name, reopen := range map[string]func(*coretest.Fixture){
		"replay":     func(f *coretest.Fixture) { f.Broker.Drain(f.Context()); f.Crash() },
		"checkpoint": func(f *coretest.Fixture) { f.Checkpoint(); f.Broker.Drain(f.Context()); f.Restart() },
		"lost index": func(f *coretest.Fixture) { f.Broker.Drain(f.Context()); f.Restart(); f.Crash(coretest.LoseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := coretest.OpenWith(t, broker.Config{Cluster: new(grouptest.Cluster)})
				f.Succeeds(f.KeepTransient(false))
				test(t, f, func() { f.Succeeds(f.KeepTransient(true)) }, func() { reopen(f) })
			})
		})
	}
}

func TestClusterKeepsTransientMessagesFromItsUpgradeOn(t *testing.T) {
	eachTakeover(t, func(t *testing.T, f *coretest.Fixture, upgrade, takeOver func()) {
		c := f.Client()
		session := c.Durable(schema.MQTTQueuePrefix + "deviceqos1")
		c.SendTransient(c.Durable("q"), "acked before")
		c.Drain("q")
		c.Ack(1, false)
		upgrade()
		c.SendTransient("q", "acked after")
		c.Drain("q")
		c.Ack(2, false)
		c.SendTransient("q", "kept")
		c.SendTransient(session, "QoS 0")
		takeOver()
		coretest.Want(t, "the queue", f.Client().Drain("q"), "kept")
		coretest.Want(t, "the MQTT session", f.Client().Ready(session), 0)
	})
}

func TestClusterKeepsNonDurableExchangesWithTheirBindingsAndDelayedMessages(t *testing.T) {
	eachTakeover(t, func(t *testing.T, f *coretest.Fixture, upgrade, takeOver func()) {
		c := f.Client()
		c.Exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Arguments: amqp.Table{"x-delayed-type": "fanout"}})
		c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", AutoDelete: true})
		f.Succeeds(c.BindExchange("later", "x", "", nil))
		c.DurableBound("x", "q", "")
		upgrade()
		delayed := amqp.Properties{Headers: amqp.Table{"x-delay": int32(5000)}}
		c.Post("later", "", delayed, "passed")
		time.Sleep(6 * time.Second) // pause: fake time
		takeOver()
		f.Client().Post("later", "", delayed, "waiting")
		takeOver()
		time.Sleep(6 * time.Second) // pause: fake time
		coretest.Want(t, "the queue", f.Client().Drain("q"), "passed waiting")
	})
}

func TestConfirmOfATransientMessageWaitsForTheMajority(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		c.Durable("q")
		coretest.SelectConfirms(t, c.Ch)
		release := cluster.Hold(t)
		c.SendTransient("q", "m")
		passTime()
		coretest.Want(t, "early confirms", len(c.Sink.Confirms()), 0)
		release()
		passTime()
		coretest.Want(t, "confirms", len(c.Sink.Confirms()), 1)
	})
}

func TestSingleNodeWithAClustersFolderDropsNewTransientMessages(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	r := follow(f)
	c := f.Client()
	c.SendTransient(c.Durable("q"), "before")
	f.Succeeds(f.KeepTransient(true))
	c.SendTransient("q", "kept")
	r.compare()
	f.Restart()
	f.Client().SendTransient("q", "after")
	r.compare()
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "the queue", f.Client().Drain("q"), "kept")
}
