package federation_test

import (
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/bridge/federation"
)

func TestExchangeGetsWhatItsBindingsAskFor(t *testing.T) {
	t.Parallel()
	up, down := pair(t, object{"expires": 600_000, "message-ttl": 500_000, "queue-type": "quorum"})
	var queue struct{ Arguments object }
	up.API().Call(t, "GET", "/api/"+linkQueuePath, nil, &queue)
	if want := (object{"x-expires": 600_000.0, "x-message-ttl": 500_000.0, "x-queue-type": "quorum", "x-internal-purpose": "federation"}); !reflect.DeepEqual(queue.Arguments, want) {
		t.Errorf("the upstream queue has arguments %v", queue.Arguments)
	}

	up.publish("b", "unwanted")
	up.SendConfirmed("x", "a.1", amqp.Publishing{Body: []byte("1"), UserId: "guest", Headers: amqp.Table{"own": "kept"}})
	up.SendConfirmed("x", "b", amqp.Publishing{Body: []byte("2"), Headers: amqp.Table{"CC": []any{"a.2"}}})
	up.SendConfirmed("x", "a.3", amqp.Publishing{Body: []byte("3"), Headers: amqp.Table{"BCC": []any{"hidden"}}})
	got := down.wantOnly("q", "1", "2", "3")
	want := amqp.Table{"own": "kept", "x-received-from": []any{amqp.Table{
		"cluster-identity": up.Conn.Properties["millrace_identity"],
		"uri":              "amqp://" + up.AMQP, "exchange": "x", "redelivered": false, "cluster-name": "up", "vhost": "/",
	}}}
	if m := got[0]; !reflect.DeepEqual(m.Headers, want) || m.UserId != "" || m.Exchange != "x" || m.RoutingKey != "a.1" {
		t.Errorf("got %+v", m)
	}
	if _, shown := got[2].Headers["BCC"]; shown {
		t.Error("BCC is visible")
	}
}

func TestBindingsFollowWithoutAReconnect(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	down.subscribe("second", "a.#", "b")
	down.Must(down.ExchangeBind("amq.fanout", "c", "x", false, nil))
	up.wantBound("down B a.#", "down B b", "down B c")
	down.Must(down.QueueUnbind("q", "a.#", "x", nil))
	down.Must(down.ExchangeUnbind("amq.fanout", "c", "x", false, nil))
	up.wantBound("down B a.#", "down B b")
	up.publish("a.1", "1")
	down.wantOnly("second", "1")
	down.drop("queues/%2F/second")
	up.wantBound()
}

func TestManyBindingsArePassedOn(t *testing.T) {
	t.Parallel()
	count := testsize.Pick(1200, 3000, 100_000)
	up, down := startNode(t, "up"), startNode(t, "down")
	down.federate("direct", nil)
	down.Declare("q", brokertest.QueueSpec{Exclusive: true})
	want := make([]string, count)
	for i := range want {
		want[i] = fmt.Sprint("down B ", i)
		down.Must(down.QueueBind("q", fmt.Sprint(i), "x", i < count-1, nil))
	}
	down.upstream("u", up.AMQP, nil)
	down.wantLink("running", "")
	up.wantBound(want...)
	down.Must(down.QueueUnbind("q", "0", "x", nil))
	up.wantBound(want[1:]...)
}

func TestEveryTypeOfExchangeIsFederated(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	down.upstream("u", up.AMQP, nil)
	for _, c := range []struct {
		kind, key         string
		exchange, binding amqp.Table
		headers           amqp.Table
	}{
		{kind: "direct", key: "k"},
		{kind: "fanout"},
		{kind: "headers", binding: amqp.Table{"x-match": "all", "n": int32(1)}, headers: amqp.Table{"n": int8(1)}},
		{kind: "headers", binding: amqp.Table{"x-match": "all-with-x", "x-n": 1}, headers: amqp.Table{"x-n": 1}},
		{kind: "x-consistent-hash", key: "1"},
		{kind: "x-modulus-hash"},
		{kind: "x-random"},
		{kind: "x-recent-history"},
		{kind: "x-selector", binding: amqp.Table{"x-selector": "n = 1"}, headers: amqp.Table{"n": 1}},
		{kind: "x-message-deduplication", exchange: amqp.Table{"x-cache-size": 10}, headers: amqp.Table{"x-deduplication-header": "1"}},
		{kind: "x-delayed-message", key: "k", exchange: amqp.Table{"x-delayed-type": "direct"}, headers: amqp.Table{"x-delay": 1}},
	} {
		down.federate(c.kind, c.exchange)
		down.subscribe("q")
		down.Bind("q", c.key, "x", c.binding)
		up.wantBound("down B " + c.key)
		up.SendConfirmed("x", "k", amqp.Publishing{Body: []byte(c.kind), Headers: c.headers})
		down.wantOnly("q", c.kind)
		down.drop("exchanges/%2F/x")
		up.wantLeft()
		up.drop("exchanges/%2F/x")
	}
}

func TestTwoBrokersFederateEachOther(t *testing.T) {
	t.Parallel()
	a, b := pair(t, object{"max-hops": 5})
	a.upstream("u", b.AMQP, object{"max-hops": 5})
	a.federate("topic", nil)
	a.subscribe("q", "a.*")
	b.wantBound("up B a.*")
	a.wantBound("down B a.#") // neither binding comes back
	a.publish("a.1", "from a")
	b.wantOnly("q", "from a")
	b.publish("a.1", "from b")
	a.wantOnly("q", "from a", "from b") // an echo would stand between them
	a.publish("a.1", "last")
	b.wantOnly("q", "from b", "last")
}

func TestRingDeliversEachMessageOnce(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b", "c"}
	var ring []*node
	for _, name := range names {
		ring = append(ring, startNode(t, name))
	}
	for i, n := range ring {
		n.federate("topic", nil)
		n.subscribe("q", "#")
		n.upstream("u", ring[(i+2)%3].AMQP, object{"max-hops": 2})
	}
	for i, n := range ring {
		next := names[(i+1)%3] + " B #"
		n.wantBound(next, next) // its own binding, and that of its downstream
	}
	for round := range 2 { // an echo of the first round would come before a message of the second
		for i, from := range ring {
			body := fmt.Sprint(names[i], round)
			from.publish("k", body)
			for hops := range 3 {
				trail, _ := ring[(i+hops)%3].wantOnly("q", body)[0].Headers["x-received-from"].([]any)
				if len(trail) != hops {
					t.Errorf("%s has trail %v after %d hops", body, trail, hops)
				}
			}
		}
	}
}

func TestBindingsAndMessagesGoAsFarAsMaxHops(t *testing.T) {
	t.Parallel()
	var chain []*node
	for i, name := range []string{"a", "b", "c", "d"} {
		n := startNode(t, name)
		n.federate("direct", nil)
		if chain = append(chain, n); i > 0 {
			n.upstream("u", chain[i-1].AMQP, object{"max-hops": 2})
		}
	}
	a, b, c, d := chain[0], chain[1], chain[2], chain[3]
	d.subscribe("q", "k")
	b.wantBound("c B k")
	c.subscribe("q", "k")
	b.wantBound("c B k", "c B k")
	a.wantBound("b B k")
	a.publish("k", "too far")
	c.wantOnly("q", "too far")
	b.publish("k", "near")
	d.wantOnly("q", "near")
	c.drop("queues/%2F/q")
	a.wantBound()
	d.drop("queues/%2F/q")
	b.wantBound()
}

func TestReconnectRemovesStaleBindingsAndMissesNothing(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	proxy := brokertest.StartProxy(t, up.AMQP)
	down.upstream("u", proxy.Address, nil)
	down.federate("direct", nil)
	down.subscribe("q", "kept", "stale")
	down.wantLink("running", "")
	up.wantBound("down B kept", "down B stale")

	proxy.Refuse()
	proxy.Cut()
	down.wantLink("down", "source")
	down.Must(down.QueueUnbind("q", "stale", "x", nil))
	down.Bind("q", "new", "x", nil)
	up.publish("stale", "dropped")
	proxy.Resume()
	var bodies []string
	for done := false; !done && len(bodies) < 100_000; done = down.links()[0].State == "running" { // publish throughout the switch
		bodies = append(bodies, fmt.Sprint(len(bodies)))
		up.publish("kept", bodies[len(bodies)-1])
	}
	down.wantOnly("q", bodies...)
	up.wantBound("down A kept", "down A new")
	up.wantLeft("down", "down A")
}

func TestStopKeepsTheQueueAndAnInterruptedSwitchIsFinished(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	down.Must(down.Shutdown())
	const other = "federation: x -> down A"
	up.Must(up.ExchangeDeclare(other, "x-federation-upstream", true, true, true, false, nil))
	up.Must(up.ExchangeBind(other, "stale", "x", false, nil))
	up.Must(up.ExchangeBind("federation: x -> down B", "stale", "x", false, nil))
	up.publish("a.1", "meanwhile")
	down = nodeOf(t, down.Restart(t))
	down.wantOnly("q", "meanwhile")
	up.wantBound("down A a.#")
	up.wantLeft("down", "down A")
}

func TestRemovedLinkCleansUp(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	for _, path := range []string{"policies/%2F/federate", "parameters/federation-upstream/%2F/u", "exchanges/%2F/x"} {
		down.drop(path)
		up.wantLeft()
		down.upstream("u", up.AMQP, nil)
		down.federate("topic", nil)
		down.wantLink("running", "")
		up.wantLeft("down", "down B")
	}
	down.subscribe("q", "again")
	up.wantBound("down B again")

	down.upstream("u", up.AMQP, object{"resource-cleanup-mode": "never"})
	up.wantBound("down A again")
	down.drop("policies/%2F/federate")
	await(t, "connections", "1", func() string {
		var all []object
		up.API().Call(t, "GET", "/api/connections", nil, &all)
		return fmt.Sprint(len(all))
	})
	up.publish("again", "kept")
	down.federate("topic", nil)
	down.wantOnly("q", "kept")
}

func TestDisplacedPolicyKeepsTheBacklog(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	down.upstream("u", up.AMQP, nil)
	down.federate("direct", nil)
	down.subscribe("q", "k")
	down.put("policies/%2F/full", object{"pattern": "^q$", "definition": object{"max-length": 0, "overflow": "reject-publish"}})
	up.wantBound("down B k")
	up.publish("k", "1")
	down.wantLink("stalled", "refused")
	down.put("policies/%2F/other", object{"pattern": "^x$", "priority": 9, "definition": object{"alternate-exchange": "amq.fanout"}})
	up.wantLeft("down")
	down.drop("policies/%2F/full")
	down.drop("policies/%2F/other")
	down.wantOnly("q", "1")
}

func TestLinkRepairsWhatIsDeletedUpstream(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	up.drop("exchanges/%2F/x")
	down.Bind("q", "b", "x", nil)
	up.wantBound("down A a.#", "down A b")
	down.wantLink("running", "")
	up.drop(linkQueuePath)
	up.wantBound("down B a.#", "down B b")
	up.publish("b", "1")
	down.wantOnly("q", "1")
}

func TestALostUpstreamQueueIsReportedAsAGap(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	up.publish("a.1", "1")
	down.wantOnly("q", "1")
	up.drop(linkQueuePath)
	brokertest.Eventually(t, "the finding", func() bool {
		type finding struct{ Kind string }
		var found []finding
		down.API().Call(t, "GET", "/api/attention", nil, &found)
		return slices.Contains(found, finding{"bridge-gap"})
	})
}

func TestChangedSettingsKeepTheQueue(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	down.upstream("u", up.AMQP, object{"message-ttl": 600_000, "trust-user-id": true})
	down.wantLink("running", "keeps its old settings")
	up.SendConfirmed("x", "a.1", amqp.Publishing{Body: []byte("1"), UserId: "guest"})
	if user := down.wantOnly("q", "1")[0].UserId; user != "guest" {
		t.Errorf("user id %q", user)
	}
	up.drop(linkQueuePath)
	down.wantLink("running", "")
}

func TestFullQueueLosesNothing(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	down.put("policies/%2F/short", object{"pattern": "^q$", "definition": object{"max-length": 2, "overflow": "reject-publish"}})
	down.subscribe("roomy", "a.#")
	up.publish("a.1", "1", "2", "3", "4", "5")
	down.wantLink("stalled", "refuse")
	down.drop("policies/%2F/short")
	down.wantOnly("q", "1", "2", "3", "4", "5")
	down.wantOnly("roomy", "1", "2", "3", "4", "5")
}

func TestRefusedBindingHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	up.put("topic-permissions/%2F/guest", object{"exchange": "x", "read": "^a", "write": ".*"})
	down.federate("topic", nil)
	down.subscribe("q", "a.1", "secret", "a.2")
	down.upstream("u", up.AMQP, nil)
	down.wantLink("running", "refused 1 of 3 bindings, such as 'secret'")
	up.wantBound("down B a.1", "down B a.2")
	down.Must(down.QueueUnbind("q", "secret", "x", nil))
	down.wantLink("running", "")
}

func TestEqualClusterNamesGiveACause(t *testing.T) {
	t.Parallel()
	up, _ := pair(t, nil)
	twin := startNode(t, "up")
	twin.upstream("u", up.AMQP, nil)
	twin.federate("topic", nil)
	twin.wantLink("down", "the upstream has the same cluster name as this broker, 'up'")
	twin.put("cluster-name", object{"name": "down"})
	twin.wantLink("down", "another broker is also called 'down'")
	up.wantBound("down B a.#")
	twin.put("cluster-name", object{"name": "own"})
	twin.wantLink("running", "")
}

func TestCheckNoticesThatTheUpstreamExchangeWasDeleted(t *testing.T) {
	t.Parallel()
	up := startNode(t, "up")
	up.put("exchanges/%2F/x", object{"type": "direct"})
	conn, err := client.Dial(t.Context(), client.Address{Host: up.AMQP, User: "guest", Password: "guest", VHost: "/"}, client.Config{})
	up.Must(err)
	defer conn.HangUp()
	check, err := federation.BuildSite(conn, "k")
	up.Must(err)
	up.drop("exchanges/%2F/x")
	if err := check(); err == nil || err.Error() != "exchange 'x' was deleted" {
		t.Errorf("check: %v", err)
	}
	up.put("exchanges/%2F/x", object{"type": "direct"})
	up.wantBound()
	up.Must(check())
	up.wantBound("down B k")
}

func TestDownstreamDeduplicatesWhatTwoUpstreamsSend(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	other := startNode(t, "other")
	down.upstream("other", other.AMQP, nil)
	down.Declare("unique", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-message-deduplication": true}})
	down.Bind("unique", "a.#", "x", nil)
	other.wantBound("down B a.#")
	for _, from := range []*node{up, other} {
		from.SendConfirmed("x", "a.1", amqp.Publishing{Body: []byte("1"), Headers: amqp.Table{"x-deduplication-header": "1"}})
		down.wantOnly("q", "1")
	}
	down.wantOnly("unique", "1")
}

func TestScheduledMessageOutlastsThePolicyAndTheClusterName(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	up.SendConfirmed("x", "a.1", amqp.Publishing{Body: []byte("1"), Headers: amqp.Table{"x-opt-delivery-time": time.Now().Add(time.Hour).UnixMilli()}})
	down.drop("policies/%2F/federate")
	up.wantLeft("down")
	down.put("cluster-name", object{"name": "renamed"})
	down.federate("topic", nil)
	down.wantLink("running", "")
	up.API().Call(t, "POST", "/api/queues/%2F/"+url.PathEscape("federation: x -> down")+"/waiting/release", object{"all": true}, nil)
	down.wantOnly("q", "1")
}

func TestFederatedDeadLetterIsNoDuplicate(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	down.Declare("unique", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-deduplicate-ids": "1h"}})
	down.Bind("unique", "a.#", "x", nil)
	up.Declare("a.dies", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "x"}})
	for _, exchange := range []string{"x", ""} {
		up.SendConfirmed(exchange, "a.dies", amqp.Publishing{Body: []byte("1"), MessageId: "1"})
		down.wantOnly("unique", "1")
	}
}

func TestQueueIsRemovedOnceAFormerUpstreamIsReachable(t *testing.T) {
	t.Parallel()
	up, other, down := startNode(t, "up"), startNode(t, "up"), startNode(t, "down")
	down.federate("topic", nil)
	for _, leave := range []func(){
		func() { down.drop("parameters/federation-upstream/%2F/u") },
		func() { down.upstream("u", other.AMQP, nil) },
	} {
		proxy := brokertest.StartProxy(t, up.AMQP)
		down.upstream("u", proxy.Address, nil)
		down.wantLink("running", "")
		proxy.Redirect("")
		before := proxy.Accepted()
		leave()
		brokertest.Eventually(t, "failed cleanups", func() bool { return proxy.Accepted() > before+1 })
		proxy.Redirect(up.AMQP)
		up.wantLeft()
	}
	other.wantLeft("down", "down B")
}

// cutOff federates from up, and then makes up unreachable.
func (n *node) cutOff(up *node) *brokertest.Proxy {
	proxy := brokertest.StartProxy(n.T, up.AMQP)
	n.upstream("u", proxy.Address, nil)
	n.wantLink("running", "")
	proxy.Redirect("")
	proxy.Cut()
	brokertest.Eventually(n.T, "no consumer", func() bool {
		q, err := up.QueueDeclarePassive("federation: x -> down", true, false, false, false, nil)
		return err == nil && q.Consumers == 0
	})
	return proxy
}

func TestCleanupOutlastsARestart(t *testing.T) {
	t.Parallel()
	up, other, down := startNode(t, "up"), startNode(t, "up"), startNode(t, "down")
	down.federate("topic", nil)
	for _, leave := range []func(){
		func() { down.drop("parameters/federation-upstream/%2F/u") },
		func() { down.upstream("u", other.AMQP, nil); down.wantLink("running", "") },
	} {
		proxy := down.cutOff(up)
		leave()
		down = nodeOf(t, down.Restart(t))
		proxy.Redirect(up.AMQP)
		up.wantLeft()
	}
}

func TestResumedCleanupSparesTheQueueOfARenamedUpstream(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	down.federate("topic", nil)
	down.subscribe("q", "k")
	old, renamed := down.cutOff(up), brokertest.StartProxy(t, "")
	up.publish("k", "kept")
	down.drop("parameters/federation-upstream/%2F/u")
	down = nodeOf(t, down.Restart(t))
	down.upstream("v", renamed.Address, object{"reconnect-delay": 0}) // stays down, so no consumer protects the queue
	down.wantLink("down", renamed.Address)
	before := renamed.Accepted()
	renamed.Redirect(up.AMQP)
	old.Redirect(up.AMQP)
	brokertest.Eventually(t, "the cleanup's probe", func() bool { return renamed.Accepted() > before })
	down.upstream("v", renamed.Address, nil)
	down.wantOnly("q", "kept")
}

func TestRestartKeepsTheBacklogOfATransientExchange(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	down.Must(down.ExchangeDeclare("x", "topic", false, false, false, false, nil))
	down.put("policies/%2F/federate", object{"pattern": "^x$", "definition": object{"federation-upstream": "u"}})
	down.subscribe("q", "k")
	proxy := down.cutOff(up)
	up.publish("k", "kept")
	up.Must(down.Shutdown())
	proxy.Redirect(up.AMQP)
	down = nodeOf(t, down.Restart(t))
	down.drop("policies/%2F/federate")
	down.Must(down.ExchangeDeclare("x", "topic", true, false, false, false, nil))
	down.subscribe("q", "k")
	down.federate("topic", nil)
	down.wantOnly("q", "kept")
}

func TestAnotherAddressOfTheUpstreamKeepsTheQueue(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	proxy := brokertest.StartProxy(t, up.AMQP)
	down.upstream("u", proxy.Address, nil)
	brokertest.Eventually(t, "the end of the cleanup", func() bool { // the link has two connections, and the test has one
		probed, open := proxy.Accepted() > 2, []object{}
		up.API().Call(t, "GET", "/api/connections", nil, &open)
		return probed && len(open) == 3
	})
	up.publish("a.1", "1")
	down.wantOnly("q", "1")
}

func TestDistantBrokersMayShareAClusterName(t *testing.T) {
	t.Parallel()
	first, hub, last := startNode(t, "same"), startNode(t, "hub"), startNode(t, "same")
	for _, link := range [][2]*node{{hub, first}, {last, hub}} {
		link[0].upstream("u", link[1].AMQP, object{"max-hops": 2})
		link[0].federate("topic", nil)
		link[0].wantLink("running", "")
	}
	last.subscribe("q", "k")
	first.wantBound("hub B k")
	first.publish("k", "far")
	last.wantOnly("q", "far")
}

func TestDeletionKeepsTheBacklogAtTheUpstream(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"parameters/federation-upstream/%2F/u", "exchanges/%2F/x"} {
		up, down := pair(t, nil)
		down.put("policies/%2F/full", object{"pattern": "^q$", "definition": object{"max-length": 0, "overflow": "reject-publish"}})
		up.publish("a.1", "waiting")
		down.wantLink("stalled", "refused")
		down.drop(path)
		up.wantLeft("down")
		down.drop("policies/%2F/full")
		down.Must(down.ExchangeDeclare("x", "topic", true, false, false, false, nil))
		down.drop("policies/%2F/federate")
		down.subscribe("q", "a.#")
		down.upstream("u", up.AMQP, nil)
		down.federate("topic", nil)
		down.wantOnly("q", "waiting")
	}
}
