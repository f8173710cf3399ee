package partstest_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// awaitGone waits until a queue is not reached any more. To publish is not to use it (TTL-06).
func awaitGone(c *coretest.Client, name string) {
	c.F.Helper()
	for deadline := time.Now().Add(coretest.Patience); c.Stage(c.Ch, "", name, amqp.Properties{}, ""); c.MustFlush() {
		if time.Now().After(deadline) {
			c.F.Fatalf("queue %q is still there", name)
		}
	}
}

func TestPolicyShortensAQueueThatIsTooLong(t *testing.T) { // POL-04
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	c.Durable("other")
	c.Send("q", "a", "b", "c", "d")
	c.Send("other", "a", "b", "c", "d")
	f.Policy("^q$", amqp.Table{"max-length": int64(2)})
	coretest.Want(t, "ready", c.Ready("q"), 2)
	coretest.Want(t, "ready where the policy does not apply", c.Ready("other"), 4)
	c.Send("q", "e")
	coretest.Want(t, "messages", c.Drain("q"), "d e")
	f.DropPolicy("^q$", false)
	c.Send("q", "1", "2", "3")
	coretest.Want(t, "ready without the policy", c.Ready("q"), 3)
}

func TestOperatorPolicyBeatsPolicyAndArgument(t *testing.T) { // POL-03
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	f.Policy("q", amqp.Table{"max-length": int64(5)})
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-max-length": int64(10)}})
	send := func() {
		for i := range 12 {
			c.Send("q", fmt.Sprint(i))
		}
	}
	send()
	coretest.Want(t, "argument 10, policy 5", c.Ready("q"), 5)
	f.OperatorPolicy("q", amqp.Table{"max-length": int64(3)})
	coretest.Want(t, "and operator policy 3", c.Ready("q"), 3)
	f.DropPolicy("q", false)
	f.OperatorPolicy("q", amqp.Table{"max-length": int64(30)})
	send()
	coretest.Want(t, "argument 10, operator policy 30", c.Ready("q"), 10)
}

func TestPolicyRejectsPublishes(t *testing.T) { // LEN-03, POL-04
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	coretest.SelectConfirms(t, c.Ch)
	c.Durable("q")
	c.Send("q", "a")
	c.Send("q", "b") // now the route is remembered
	f.Policy("q", amqp.Table{"max-length": int64(2), "overflow": "reject-publish"})
	c.Send("q", "c")
	c.Sink.Await(t, "refusal", func() bool { return len(c.Sink.Mu.Refusals) == 1 })
	coretest.Want(t, "messages", c.Drain("q"), "a b")
}

func TestPolicyDeadLetters(t *testing.T) { // DLX-10, POL-04
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("dead")
	c.Durable("mine")
	f.Policy("^q", amqp.Table{"dead-letter-exchange": "", "dead-letter-routing-key": "dead"})
	c.Durable("q")
	c.Queue(topology.QueueDeclaration{Name: "q.own", Durable: true, Arguments: amqp.Table{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "mine",
	}})
	c.Send("q", "a", "b")
	c.Send("q.own", "c")
	f.OperatorPolicy("^q", amqp.Table{"max-length": int64(0)})
	c.AwaitReady("dead", 2)
	c.AwaitReady("mine", 1)
	coretest.Want(t, "dead messages", c.Drain("dead"), "a b")
	f.DropPolicy("^q", false)
	c.Send("q", "dropped")
	c.Send("q.own", "carried")
	c.AwaitReady("mine", 2)
	coretest.Want(t, "dead without an exchange", c.Ready("dead"), 0)
}

func TestPolicyExpiresQueuesAndMessages(t *testing.T) { // TTL-01, TTL-06, POL-04
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("unused")
	c.Durable("used")
	c.MustConsume("used", queue.Consumer{Tag: "c"})
	f.Policy("used$", amqp.Table{"expires": int64(50)})
	awaitGone(c, "unused")
	c.Durable("q")
	f.Policy("q", amqp.Table{"message-ttl": int64(50)})
	c.Send("q", "a")
	c.AwaitReady("q", 0)
	if !c.Exists("used") {
		t.Error("the queue with a consumer is gone")
	}
}

func TestPolicyThatChangesNothingForAQueueDoesNotPutOffItsExpiry(t *testing.T) { // TTL-06
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	f.Policy("^q$", amqp.Table{"expires": int64(100)})
	c.Durable("q")
	deadline := time.Now().Add(coretest.Patience)
	for i := 0; c.Stage(c.Ch, "", "q", amqp.Properties{}, ""); i++ {
		if time.Now().After(deadline) {
			t.Fatal("the queue outlives its time while policies of other queues change")
		}
		f.Policy("^other$", amqp.Table{"max-length": int64(i)})
		c.MustFlush()
	}
}

func TestPolicyGivesExchangesAnAlternate(t *testing.T) { // ROUTE-03, POL-05
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableBound("amq.fanout", "lost", "")
	c.DurableExchange("x", "direct")
	c.Exchange(topology.ExchangeDeclaration{Name: "x.own", Type: "direct", Durable: true, Arguments: amqp.Table{"alternate-exchange": "nowhere"}})
	routed := func(exchange string) bool {
		defer c.MustFlush()
		return c.Stage(c.Ch, exchange, "key", coretest.Persistent, "m")
	}
	for _, exchange := range []string{"x", "x.own", "amq.direct"} {
		coretest.Want(t, exchange+" without a policy", routed(exchange), false)
	}
	f.Policy("^(x|amq.direct)", amqp.Table{"alternate-exchange": "amq.fanout"})
	c.Exchange(topology.ExchangeDeclaration{Name: "x.new", Type: "topic"})
	for exchange, reached := range map[string]bool{"x": true, "x.new": true, "amq.direct": true, "amq.topic": false, "x.own": false} {
		coretest.Want(t, exchange+" with the policy", routed(exchange), reached)
	}
	f.DropPolicy("^(x|amq.direct)", false)
	coretest.Want(t, "x without the policy again", routed("x"), false)
}

func TestPolicyForQuorumQueuesLimitsDeliveries(t *testing.T) { // QQ-03
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum"}})
	f.SetPolicy(policy.Policy{Name: "p", Pattern: "", ApplyTo: policy.ApplyToQuorumQueues, Definition: amqp.Table{"delivery-limit": int64(1)}})
	c.Send("q", "a")
	for round := range 2 {
		coretest.Want(t, "delivery", len(c.Drain("q")) > 0, true)
		c.Ch.Settle(0, queue.Tag(round+1), false, queue.Failed)
		c.MustFlush()
	}
	coretest.Want(t, "messages after two returns", c.Drain("q"), "")
}

func TestPoliciesReturnAfterTheEnd(t *testing.T) { // DUR-01
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		f.Policy("gone", amqp.Table{"max-length": int64(1)})
		c.Durable("before")
		c.Send("before", "a", "b", "c")
		f.Policy("e", amqp.Table{"max-length": int64(100)})
		f.SetPolicy(policy.Policy{Name: "e", Pattern: "e", Priority: -3, ApplyTo: policy.ApplyToClassicQueues, Definition: amqp.Table{"max-length": int64(2)}})
		f.OperatorPolicy("op", amqp.Table{"message-ttl": int64(3600000)})
		f.DropPolicy("gone", false)
		f.Policy("^amq", amqp.Table{"alternate-exchange": "amq.fanout"})
		c.Bind("amq.fanout", "before", "")
		c.SendConfirmed("before", "d")
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "policies", f.Host().Policies(false), []policy.Policy{
			{VHost: "/", Name: "^amq", Pattern: "^amq", ApplyTo: "all", Definition: amqp.Table{"alternate-exchange": "amq.fanout"}},
			{VHost: "/", Name: "e", Pattern: "e", Priority: -3, ApplyTo: "classic_queues", Definition: amqp.Table{"max-length": int64(2)}},
		})
		coretest.Want(f, "operator policies", f.Host().Policies(true), []policy.Policy{
			{VHost: "/", Name: "op", Pattern: "op", ApplyTo: "all", Operator: true, Definition: amqp.Table{"message-ttl": int64(3600000)}},
		})
		coretest.Want(f, "routed by the alternate exchange", c.Stage(c.Ch, "amq.direct", "nobody's", coretest.Persistent, "e"), true)
		c.MustFlush()
		coretest.Want(f, "messages", c.Drain("before"), "d e")
		c.Durable("after here")
		c.Send("after here", "1", "2", "3")
		coretest.Want(f, "ready in a new queue", c.Ready("after here"), 2)
	})
}

func TestPoliciesSurviveTheSegmentThatTheyWereSetIn(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10})
	c := f.Client()
	f.Policy("^q$", amqp.Table{"max-length": int64(2)})
	c.Durable("q")
	set := f.Broker.Log().First()
	body := string(make([]byte, 4<<10))
	for f.Broker.Log().First() <= set+4 {
		for range 20 {
			c.Send("q", body)
		}
		f.FlushJournal()
		f.Checkpoint()
	}
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	coretest.Want(t, "policies", len(f.Host().Policies(false)), 1)
	c.Send("q", "a", "b", "c")
	coretest.Want(t, "ready", c.Ready("q"), 2)
}

func TestBadPoliciesChangeNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	vh := f.Host()
	for _, p := range []policy.Policy{
		{Name: "p", Pattern: "(", Definition: amqp.Table{"max-length": int64(1)}},
		{Name: "p", Pattern: "", Definition: amqp.Table{"max-lenght": int64(1)}},
		{Name: "p", Pattern: ""},
		{Name: "", Pattern: "", Definition: amqp.Table{"max-length": int64(1)}},
		{Name: "p", Pattern: "", ApplyTo: "everything", Definition: amqp.Table{"max-length": int64(1)}},
		{Name: "p", Pattern: "", Operator: true, Definition: amqp.Table{"dead-letter-exchange": "x"}},
	} {
		var invalid *policy.Invalid
		if err := vh.SetPolicy(p); !errors.As(err, &invalid) {
			t.Errorf("policy %v: %v", p, err)
		}
	}
	if err := vh.DeletePolicy("p", false); !errors.Is(err, topology.ErrNoPolicy) {
		t.Errorf("deletion of a policy that is not there: %v", err)
	}
	coretest.Want(t, "policies", len(vh.Policies(false))+len(vh.Policies(true)), 0)
}

func TestManyQueuesObeyAChangedPolicy(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	for i := range 50 {
		f.Policy(fmt.Sprintf("^some%d[.].*$", i), amqp.Table{"max-length": int64(i)})
	}
	for i := range 200 {
		c.Queue(topology.QueueDeclaration{Name: fmt.Sprintf("q%d", i)})
		c.Send(fmt.Sprintf("q%d", i), "a", "b")
	}
	f.Policy("^q", amqp.Table{"max-length": int64(1)})
	for i := range 200 {
		coretest.Want(t, "ready", c.Ready(fmt.Sprintf("q%d", i)), 1)
	}
}

func hours(n int64) amqp.Table { return amqp.Table{"message-ttl": n * time.Hour.Milliseconds()} }

func TestShorterTTLSparesWhatIsInTheQueueAlready(t *testing.T) { // POL-04
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.SendAged(c.Durable("q"), 20*time.Hour, coretest.Persistent, "without")
	f.Policy("q", hours(12))
	c.SendAged("q", 9*time.Hour, coretest.Persistent, "twelve")
	f.OperatorPolicy("q", hours(7))
	c.SendAged("q", 9*time.Hour, coretest.Persistent, "expired")
	c.Send("q", "young")
	c.AwaitReady("q", 3)
	coretest.Want(t, "messages", c.Drain("q"), "without twelve young")
}

// A TTL that was lengthened, and one that was taken away, hold for what is in the queue too.
func TestPolicyLetsMessagesLiveLonger(t *testing.T) { // POL-04
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	c.Durable("mark")
	f.Policy("^q$", hours(1))
	c.SendAged("q", time.Hour-300*time.Millisecond, coretest.Persistent, "a") // is about to expire
	f.Policy("^q$", hours(2))
	f.Policy("^mark$", amqp.Table{"message-ttl": int64(600)})
	c.Send("mark", "m")
	c.AwaitReady("mark", 0)
	coretest.Want(t, "ready", c.Ready("q"), 1)
}

func TestChangedTTLHoldsAfterTheEnd(t *testing.T) { // POL-04, DUR-01
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.SendAged(c.Durable("q"), 20*time.Hour, coretest.Persistent, "without")
		f.Checkpoint()
		f.Policy("q", hours(10))
		c.SendAged("q", 9*time.Hour, coretest.Persistent, "twelve")
		f.Policy("q", hours(12))
		f.Policy("q", hours(7))
		c.SendConfirmed("q", "young")
		f.Traffic(500) // the records of the policies are compacted away
		f.Pass()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		f.Policy("q", hours(3))
		c.SendAged("q", 5*time.Hour, coretest.Persistent, "expired")
		c.AwaitReady("q", 3)
		coretest.Want(f, "messages", c.Drain("q"), "without twelve young")
	})
}

// The last checkpoint has the policy, and no message with the deadline that it makes.
func TestMessagesThatWereNotRetimedBeforeTheEndAreAfterIt(t *testing.T) { // POL-04
	t.Parallel()
	clocks := &coretest.Clocks{}
	f := coretest.OpenOn(t, clocks, 0)
	c := f.Client()
	f.Policy("q", hours(20))
	c.Durable("q")
	for i := range 20 {
		c.SendAged("q", time.Duration(i)*time.Hour, coretest.Persistent, fmt.Sprint(i))
	}
	f.Broker.Stop() // so nobody retimes
	f.Policy("q", hours(30))
	f.Checkpoint()
	clocks.Set(18 * time.Hour)
	f.Restart()
	f.Client().AwaitReady("q", 12)
	f.Checkpoint() // now it has them
	f.Crash()
	f.Client().AwaitReady("q", 12)
}

// A policy whose pattern takes too long for a name is not applied to it, and the log says so.
func TestPolicyThatTakesTooLongToMatchIsTold(t *testing.T) { // POL-01
	t.Parallel()
	told := make(coretest.LogLines, 100)
	f := coretest.OpenWith(t, broker.Config{Logger: slog.New(slog.NewTextHandler(told, nil))})
	f.SetPolicy(policy.Policy{Name: "slow", Pattern: `^(a+)+$(?<!b)`, Priority: 1, Definition: amqp.Table{"max-length": int64(1)}})
	f.Policy(`^((?!dlq).)*!$`, amqp.Table{"max-length": int64(2)})
	c := f.Client()
	evil := strings.Repeat("a", 60) + "!"
	c.Durable(evil)
	for range 3 {
		c.Stage(c.Ch, "", evil, coretest.Persistent, "m")
	}
	c.MustFlush()
	coretest.Want(t, "ready", c.Ready(evil), 2) // the other policy counts
	for line := ""; !strings.Contains(line, "its pattern takes too long") || !strings.Contains(line, evil); line = <-told {
	}
}
