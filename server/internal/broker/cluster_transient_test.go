package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// eachTakeover runs a test with fake time on an outdated cluster, once for each way in which the next leader gets its state.
func eachTakeover(t *testing.T, test func(t *testing.T, f *fixture, upgrade, takeOver func())) {
	t.Parallel()
	for name, reopen := range map[string]func(*fixture){
		"replay":     func(f *fixture) { f.broker.Drain(f.Context()); f.crash() },
		"checkpoint": func(f *fixture) { f.checkpoint(); f.broker.Drain(f.Context()); f.restart() },
		"lost index": func(f *fixture) { f.broker.Drain(f.Context()); f.restart(); f.crash(loseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := &grouptest.Cluster{Outdated: true}
				f := openWith(t, broker.Config{Cluster: cluster})
				test(t, f, func() { cluster.Upgrade(); synctest.Wait() }, func() { reopen(f) })
			})
		})
	}
}

func TestClusterKeepsTransientMessagesFromItsUpgradeOn(t *testing.T) {
	eachTakeover(t, func(t *testing.T, f *fixture, upgrade, takeOver func()) {
		c := f.client()
		session := c.durable(schema.MQTTQueuePrefix + "deviceqos1")
		c.sendTransient(c.durable("q"), "acked before")
		c.drain("q")
		c.ack(1, false)
		upgrade()
		c.sendTransient("q", "acked after")
		c.drain("q")
		c.ack(2, false)
		c.sendTransient("q", "kept")
		c.sendTransient(session, "QoS 0")
		takeOver()
		want(t, "the queue", f.client().drain("q"), "kept")
		want(t, "the MQTT session", f.client().ready(session), 0)
	})
}

func TestClusterKeepsNonDurableExchangesWithTheirBindingsAndDelayedMessages(t *testing.T) {
	eachTakeover(t, func(t *testing.T, f *fixture, upgrade, takeOver func()) {
		c := f.client()
		c.exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Arguments: amqp.Table{"x-delayed-type": "fanout"}})
		c.exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", AutoDelete: true})
		f.succeeds(c.BindExchange("later", "x", "", nil))
		c.durableBound("x", "q", "")
		upgrade()
		delayed := amqp.Properties{Headers: amqp.Table{"x-delay": int32(5000)}}
		c.post("later", "", delayed, "passed")
		time.Sleep(6 * time.Second) // pause: fake time
		takeOver()
		f.client().post("later", "", delayed, "waiting")
		takeOver()
		time.Sleep(6 * time.Second) // pause: fake time
		want(t, "the queue", f.client().drain("q"), "passed waiting")
	})
}

func TestConfirmOfATransientMessageWaitsForTheMajority(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		c.durable("q")
		selectConfirms(t, c.ch)
		release := cluster.Hold(t)
		c.sendTransient("q", "m")
		passTime()
		want(t, "early confirms", len(c.sink.confirms()), 0)
		release()
		passTime()
		want(t, "confirms", len(c.sink.confirms()), 1)
	})
}

func TestTransientMessageStagedBeforeAnUpgradeWaitsForTheMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := &grouptest.Cluster{Outdated: true}
		c := openWith(t, broker.Config{Cluster: cluster}).client()
		selectConfirms(t, c.ch)
		c.stage(c.ch, "", c.durable("q"), amqp.Properties{}, "m")
		cluster.Upgrade()
		passTime()
		release := cluster.Hold(t)
		c.flush()
		passTime()
		want(t, "early confirms", len(c.sink.confirms()), 0)
		release()
		passTime()
		want(t, "confirms", len(c.sink.confirms()), 1)
		c.f.crash(loseIndex)
		want(t, "messages on the next leader", c.f.client().ready("q"), 1)
	})
}

func TestSingleNodeWithAClustersFolderDropsNewTransientMessages(t *testing.T) {
	t.Parallel()
	f := open(t)
	r := f.follow()
	c := f.client()
	c.sendTransient(c.durable("q"), "before")
	f.succeeds(f.broker.KeepTransient(true))
	c.sendTransient("q", "kept")
	r.compare()
	f.restart()
	f.client().sendTransient("q", "after")
	r.compare()
	f.crash(loseIndex)
	want(t, "the queue", f.client().drain("q"), "kept")
}
