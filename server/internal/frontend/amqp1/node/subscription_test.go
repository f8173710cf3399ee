package node

import (
	"strconv"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

const news = "jms.durable:app:news"

func TestTransientSubscriptionsEndWithTheirLastLink(t *testing.T) {
	f := start(t)
	a, b := f.connect("app"), f.connect("other")
	plain := a.source("plain", terminus("/exchanges/amq.direct/k"))
	own := a.source("work|volatile1", terminus("t.*", capTopic, capShared))
	first := a.source("work|global-volatile1", terminus("t.*", capTopic, capShared, capGlobal))
	b.source("work|global-volatile1", terminus("/topic/t.*", capShared, capGlobal))
	f.hasQueues("amq.sub-", "jms.shared::work", "jms.shared:app:work")
	f.equal("capabilities", first.Terminus.Capabilities, []wire.Symbol{capTopic, capShared, capGlobal, capSelector})
	f.equal("routed", []bool{b.publish("amq.direct", "k", nil), b.publish(topicExchange, "t.1", nil), b.publish(topicExchange, "u", nil)}, []bool{true, true, false})
	f.refused(errorOf(b.trySource("work", terminus("u", capTopic, capShared, capGlobal))), wire.PreconditionFailed, "in use with another topic")
	f.must(plain.detach(false))
	f.must(own.detach(false))
	f.must(first.detach(true))
	f.hasQueues("jms.shared::work")
	b.close()
	f.hasQueues()
}

func TestOnlyDurableSubscriptionsOutlastTheBroker(t *testing.T) {
	for name, end := range map[string]func(*fixture){"restart": (*fixture).restart, "crash": (*fixture).crash} {
		t.Run(name, func(t *testing.T) {
			f := start(t)
			f.must(f.broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: "/", DefaultQueueType: "stream"}}))
			p, red := f.connect("app"), selector("color = 'red'")
			p.source("plain", terminus("t", capTopic))
			p.source("work", terminus("t", capTopic, capShared))
			p.source("news", durable("t"), red)
			p.source("all|global", durable("t", capShared, capGlobal))
			p.publish(topicExchange, "t", amqp.Table{"color": "red"})
			end(f)

			p = f.connect("app")
			f.hasQueues("jms.durable::all", news)
			p.publish(topicExchange, "t", amqp.Table{"color": "red"})
			p.publish(topicExchange, "t", amqp.Table{"color": "blue"})
			f.equal("messages", []int{p.ready(news), p.ready("jms.durable::all")}, []int{2, 3})
			q := p.vhost.QueueNamed(news)
			f.equal("type", q.Type(), "classic")
			p.source("news", durable("/topic/t"), red)
			f.equal("the queue was kept", p.vhost.QueueNamed(news) == q, true)
			f.refused(errorOf(p.trySource("all", durable("t", capGlobal))), wire.PreconditionFailed, "is shared")
		})
	}
}

func TestAChangedSubscriptionStartsEmpty(t *testing.T) {
	f := start(t)
	p := f.connect("app")
	noLocal := wire.Entry{Key: wire.Symbol("no-local"), Value: wire.Described{Descriptor: wire.Symbol("apache.org:no-local-filter:list"), Value: wire.List{}}}
	for _, c := range []struct {
		topic   string
		filters []wire.Entry
	}{{"t", nil}, {"u", nil}, {"u", []wire.Entry{selector("n > 0")}}, {"u", []wire.Entry{selector("n > 1")}}, {"u", []wire.Entry{noLocal}}, {"u", nil}} {
		f.must(p.source("news", durable(c.topic), c.filters...).detach(false))
		p.publish(topicExchange, "t", nil)
		if c.topic != "t" {
			p.publish(topicExchange, c.topic, amqp.Table{"n": 2})
		}
		f.equal("messages", p.ready(news), 1)
	}
	f.refused(errorOf(p.trySource("news", durable("v"), selector("n >"))), wire.InvalidField, "")
	f.refused(errorOf(p.trySource("news", durable("/exchanges/missing/v"))), wire.NotFound, "no exchange 'missing'")
	f.refused(errorOf(p.trySource("news", durable("u", capShared))), wire.PreconditionFailed, "is unshared")
	f.equal("messages after refused changes", p.ready(news), 1)
}

func TestASubscriptionKeepsItsMessagesWhenItsExchangeIsDeclaredAgain(t *testing.T) {
	f := start(t)
	p := f.connect("app")
	for _, ready := range []int{1, 2} {
		f.must(p.conn.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "direct", Durable: true}))
		l, err := p.OpenSource(&wire.Attach{Name: "news", Source: &wire.Source{Terminus: durable("/exchanges/x/k")}}, nil)
		f.must(err)
		f.must(l.Close(false))
		p.publish("x", "k", nil)
		f.equal("messages", p.ready(news), ready)
		f.must(p.conn.DeleteExchange("x", false))
	}
	f.must(p.unsubscribe("news"))
}

func TestAnUnsharedSubscriptionHasOneConsumer(t *testing.T) {
	f := start(t)
	a, b := f.connect("app"), f.connect("app")
	l := a.source("news", durable("t"))
	f.refused(errorOf(b.trySource("news", durable("t"))), wire.ResourceLocked, "in use")
	f.refused(errorOf(b.trySource("news", durable("u"))), wire.ResourceLocked, "in use")
	f.refused(errorOf(b.trySource("in", terminus(QueueAddress(news)))), wire.ResourceLocked, "exclusive use")
	f.refused(b.unsubscribe("news"), wire.ResourceLocked, "in use")
	f.must(l.detach(false))

	other := &queue.Consumer{Session: a.session.Session}
	f.must(a.conn.Consume(news, other, func() {}))
	f.refused(errorOf(b.trySource("news", durable("t"))), wire.ResourceLocked, "in use")
	f.refused(b.unsubscribe("news"), wire.ResourceLocked, "in use")
	a.conn.CancelConsumer(other)
	f.must(b.source("news", durable("t")).detach(true))
	f.hasQueues()
}

func TestASharedDurableSubscriptionIsDeletedOnlyByItsLastLink(t *testing.T) {
	f := start(t)
	p := f.connect("app")
	first, second := p.source("news", durable("t", capShared)), p.source("news|2", durable("t", capShared))
	f.must(first.detach(true))
	f.hasQueues(news)
	f.must(second.detach(true))
	f.hasQueues()
}

func TestSubscriptionsAreLookedUpAndDeleted(t *testing.T) {
	f := start(t)
	p, other := f.connect("app"), f.connect("other")
	l := p.source("news", durable("t"), selector("n > 1"))
	f.must(l.detach(false))
	f.must(p.source("all|global", durable("t", capShared, capGlobal)).detach(false))
	found, err := p.attach(&wire.Attach{Name: "news"})
	f.must(err)
	f.equal("source", []any{found.Queue, found.Terminus.Terminus, found.Terminus.DistributionMode}, []any{"", l.Terminus.Terminus, modeCopy})
	f.equal("selector", found.Terminus.Filter[0].Value.(wire.Described).Value, "n > 1")
	f.must(found.detach(false))
	f.refused(other.unsubscribe("news"), wire.NotFound, "no subscription 'jms.durable:other:news'")
	f.must(other.unsubscribe("all|global", capShared, capGlobal))
	f.hasQueues(news)

	stale, err := p.attach(&wire.Attach{Name: "news"})
	f.must(err)
	f.must(p.unsubscribe("news"))
	f.equal("routed", p.publish(topicExchange, "t", amqp.Table{"n": 2}), false)
	f.must(p.source("news", durable("t")).detach(false))
	f.must(stale.detach(true))
	f.hasQueues(news)
}

func TestAnOperatorCanPrepareASubscription(t *testing.T) {
	f := start(t)
	p := f.connect("app")
	p.declare(topology.QueueDeclaration{Name: news, Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum", "x-single-active-consumer": true}})
	f.must(p.conn.BindQueue(topicExchange, news, "t", nil))
	for _, asked := range []wire.Terminus{durable("t"), durable("t", capShared)} {
		l := p.source("news", asked)
		f.equal("quorum", l.Quorum, true)
		f.must(l.detach(false))
	}
	found, err := p.attach(&wire.Attach{Name: "news"})
	f.must(err)
	f.equal("address", found.Terminus.Address, "/exchanges/amq.topic/t")
}

func TestPoliciesApplyToSubscriptions(t *testing.T) {
	f := start(t)
	p := f.connect("app")
	f.must(p.conn.SetPolicy(policy.Policy{VHost: "/", Name: "short", Pattern: "^jms[.]durable:", ApplyTo: "queues", Definition: amqp.Table{"max-length": 2}}))
	f.must(p.source("news", durable("t")).detach(false))
	for range 3 {
		p.publish(topicExchange, "t", nil)
	}
	f.equal("messages", p.ready(news), 2)
}

func TestSubscriptionsNeedRightsOnTheirQueuesAndTopics(t *testing.T) {
	f := start(t)
	owner := f.connect("app")
	f.must(owner.source("news", durable("ann.t")).detach(false))
	owner.publish(topicExchange, "ann.t", nil)
	f.permit("ann", "", "", "")
	topics := func(read string) {
		f.must(f.broker.ChangeAccess(access.SetTopicPermission{Permission: access.TopicPermission{User: "ann", VHost: "/", Exchange: topicExchange, Read: read}}))
	}
	topics(`^{username}\.`)
	ann := f.connectAs("ann", "app")
	for _, c := range []struct{ configure, read, topic, text string }{
		{"", ".*", "ann.t", "configure access to queue"},
		{"", ".*", "ann.u", "configure access to queue"},
		{".*", "^amq.topic$", "ann.u", "read access to queue"},
		{".*", "^jms", "ann.u", "read access to exchange"},
		{".*", ".*", "#", "read access to topic '#'"},
	} {
		f.permit("ann", c.configure, "", c.read)
		f.refused(errorOf(ann.trySource("news", durable(c.topic))), wire.UnauthorizedAccess, c.text)
	}
	key := wire.Entry{Key: wire.Symbol("key"), Value: wire.Described{Descriptor: wire.Symbol("apache.org:legacy-amqp-topic-binding:string"), Value: "#"}}
	f.refused(errorOf(ann.trySource("plain", terminus("/topic/ann.t"), key)), wire.UnauthorizedAccess, "topic '#'")
	found, err := ann.attach(&wire.Attach{Name: "news"})
	f.must(err)
	f.permit("ann", `^amq\.sub-`, "", `^amq\.(sub-|topic$)`)
	f.refused(found.detach(true), wire.UnauthorizedAccess, "configure access")
	f.refused(ann.unsubscribe("news"), wire.UnauthorizedAccess, "configure access")
	f.refused(ann.unsubscribe("missing"), wire.UnauthorizedAccess, "configure access")
	f.hasQueues(news)
	f.equal("messages", owner.ready(news), 1)

	ann.source("a", terminus("ann.a", capTopic))
	ann.source("b", terminus("ann.b", capTopic))
	topics(`^ann\.a$`)
	f.equal("revoked with a topic", ann.sink.revoked, []string{"b"})
	f.permit("ann", "", "", `^amq\.sub-`)
	f.equal("revoked with the exchange", ann.sink.revoked, []string{"b", "a"})
	ann.close()
	f.hasQueues(news)
}

func TestConnectionsRaceForSubscriptions(t *testing.T) {
	f := start(t)
	var all sync.WaitGroup
	for i := range 4 {
		p := f.connect("app")
		all.Go(func() {
			for round := range 50 {
				// The last link of a shared subscription must not delete the queue that another has just joined.
				if l, err := p.trySource("work", terminus("t", capTopic, capShared)); err != nil {
					t.Errorf("shared: %v", err)
				} else if p.conn.Ended(l.consumer) || l.detach(true) != nil {
					t.Error("a shared subscription ended under its consumer")
				}
				if l, err := p.trySource("news", durable("t"+strconv.Itoa(i%2))); err != nil {
					f.refused(err, wire.ResourceLocked, "in use")
				} else if p.conn.Ended(l.consumer) || l.detach(round%2 == 0) != nil {
					t.Error("a durable subscription ended under its consumer")
				}
				if e := Condition(p.unsubscribe("news")); e != nil && e.Condition != wire.NotFound && e.Condition != wire.ResourceLocked {
					t.Errorf("unsubscribe: %v", e)
				}
			}
		})
	}
	all.Wait()
	f.must(f.connect("app").source("news", durable("t")).detach(true))
	f.hasQueues()
}

func TestADurableSubscriptionFillsAgainOnceItsPermissionIsBack(t *testing.T) {
	f := start(t)
	owner := f.connect("other")
	f.permit("ann", ".*", "", ".*")
	f.must(f.connectAs("ann", "app").source("news", durable("t")).detach(false))
	publish := func(read string, want int) {
		f.permit("ann", ".*", "", read)
		owner.publish(topicExchange, "t", nil)
		f.equal("messages with the permission "+read, owner.ready(news), want)
	}
	publish("^jms", 0)
	publish(".*", 1)
	publish("^jms", 1)
	f.must(f.connect("app").source("news", durable("t")).detach(false)) // another user takes the subscription over
	owner.publish(topicExchange, "t", nil)
	f.equal("messages of the other user", owner.ready(news), 2)
}
