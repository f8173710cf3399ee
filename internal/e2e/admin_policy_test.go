package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// operator sets a broker's policies. For a Millrace started by the test it uses
// the definitions file. For a running RabbitMQ it uses the command and leading
// arguments in MILLRACE_TEST_RABBITMQCTL.
type operator struct {
	t        testing.TB
	broker   *brokertest.Broker
	file     string            // definitions file; Millrace only
	policies []json.RawMessage // policies in the file
	names    []string          // policy names, in the same order
}

const rabbitmqctl = "MILLRACE_TEST_RABBITMQCTL"

// newOperator starts a broker whose policies can be set.
func newOperator(t testing.TB) *operator {
	t.Helper()
	o := &operator{t: t, file: filepath.Join(t.TempDir(), "definitions.json")}
	if os.Getenv("MILLRACE_TEST_URL") != "" {
		if os.Getenv(rabbitmqctl) == "" {
			t.Skipf("needs %s, the command that sets policies of the broker under test", rabbitmqctl)
		}
		o.broker = brokertest.New(t)
		return o
	}
	o.write("{}")
	o.broker = brokertest.Start(t, t.TempDir(), "--definitions", o.file)
	return o
}

// set sets a queue policy, an exchange policy or an operator policy, depending
// on the suffix of name. The policy applies to objects named after the test.
func (o *operator) set(name, definition string) {
	o.t.Helper()
	applyTo := "queues"
	if strings.HasSuffix(name, "exchanges") {
		applyTo = "exchanges"
	}
	pattern := "^" + regexp.QuoteMeta(o.t.Name()) + "[.]"
	if o.broker.External() {
		o.control("set_"+kindOf(name), "--apply-to", applyTo, o.t.Name()+name, pattern, definition)
		o.t.Cleanup(func() { o.controlAnyhow("clear_"+kindOf(name), o.t.Name()+name) })
		return
	}
	p, err := json.Marshal(map[string]any{
		"vhost": "/", "name": name, "pattern": pattern, "apply-to": applyTo, "definition": json.RawMessage(definition),
	})
	check(o.t, err)
	o.forget(name)
	o.policies, o.names = append(o.policies, p), append(o.names, name)
	o.reload()
}

// clear removes a policy.
func (o *operator) clear(name string) {
	o.t.Helper()
	if o.broker.External() {
		o.control("clear_"+kindOf(name), o.t.Name()+name)
		return
	}
	o.forget(name)
	o.reload()
}

func (o *operator) forget(name string) {
	if i := slices.Index(o.names, name); i >= 0 {
		o.policies, o.names = slices.Delete(o.policies, i, i+1), slices.Delete(o.names, i, i+1)
	}
}

func kindOf(name string) string {
	if strings.HasSuffix(name, "operator") {
		return "operator_policy"
	}
	return "policy"
}

func (o *operator) control(args ...string) {
	o.t.Helper()
	if out, err := o.controlAnyhow(args...); err != nil {
		o.t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func (o *operator) controlAnyhow(args ...string) ([]byte, error) {
	command := append(strings.Fields(os.Getenv(rabbitmqctl)), args...)
	return exec.Command(command[0], command[1:]...).CombinedOutput()
}

// reload writes the policies to the definitions file and has the broker read it.
func (o *operator) reload() {
	o.t.Helper()
	var policies, parameters []string
	for i, p := range o.policies {
		if kindOf(o.names[i]) == "policy" {
			policies = append(policies, string(p))
		} else {
			parameters = append(parameters, fmt.Sprintf(`{"component":"operator_policy","vhost":"/","name":%q,"value":%s}`, o.names[i], p))
		}
	}
	o.write(fmt.Sprintf(`{"policies":[%s],"parameters":[%s]}`, strings.Join(policies, ","), strings.Join(parameters, ",")))
	o.broker.Hangup(o.t, "definitions applied")
}

func (o *operator) write(definitions string) {
	o.t.Helper()
	check(o.t, os.WriteFile(o.file, []byte(definitions), 0o600))
}

// POL-04, LEN-02: lowering a limit drops the surplus at once.
func TestPolicyShortensALiveQueue(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	c := o.broker.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.SendAll("", q, "a", "b", "c", "d")
	c.WantReady(q, 4)
	o.set("short", `{"max-length":2}`)
	c.WantReady(q, 2)
	o.set("short", `{"max-length":3}`)
	c.SendAll("", q, "e", "f")
	c.WantReady(q, 3)
	o.clear("short")
	c.SendAll("", q, "g")
	c.WantReady(q, 4)
	c.WantBodies(q, "d", "e", "f", "g")
}

// POL-01, POL-03: an operator policy caps the values of policies and arguments.
func TestOperatorPolicyBeatsPolicyAndArgument(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	c := o.broker.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-length": 10}})
	for range 12 {
		c.Send("", q, "m")
	}
	c.WantReady(q, 10)
	o.set("user", `{"max-length":5}`)
	c.WantReady(q, 5)
	o.set("operator", `{"max-length":3}`)
	c.WantReady(q, 3)
}

// POL-04, TTL-01: new messages get the policy's TTL.
func TestPolicyExpiresMessages(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	c := o.broker.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	dlq := c.Declare("dlq of the expired", brokertest.QueueSpec{Durable: true})
	o.set("ttl", `{"message-ttl":50,"dead-letter-exchange":"","dead-letter-routing-key":"dlq of the expired"}`)
	brokertest.Eventually(t, "message that expires", func() bool { // RabbitMQ applies policies asynchronously
		c.Send("", q, "m")
		return c.Ready(dlq) > 0
	})
	wantDeath(t, buried(c.Chan, dlq), "expired", q, 1)
	o.clear("ttl")
	brokertest.Eventually(t, "a message that stays", func() bool {
		c.Send("", q, "m")
		return c.Ready(q) > 1
	})
}

// POL-04
func TestPolicyLengthensTheTTLOfQueuedMessages(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	c := o.broker.Connect(t)
	q, clock := c.Queue("q", brokertest.QueueSpec{Durable: true}), c.Queue("clock", brokertest.QueueSpec{Durable: true})
	o.set("ttl", `{"message-ttl":3000}`)
	c.Send("", q, "spared")
	c.SendMessage("", clock, amqp.Publishing{Expiration: "3001"})
	c.WantReady(clock, 1)
	o.set("ttl", `{"message-ttl":3600000}`)
	c.WantReady(clock, 0)
	c.WantBodies(q, "spared")
}

// POL-04, TTL-06: an unused queue expires, counted from when the policy was
// set.
func TestPolicyExpiresALiveQueue(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	c := o.broker.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.Exchange("lost", "fanout", brokertest.ExchangeSpec{Durable: true})
	o.set("expires", `{"expires":100}`)
	returns := c.NotifyReturn(make(chan amqp.Return, 1))
	brokertest.Eventually(t, "queue that is gone", func() bool { // publishing does not count as use
		c.Must(c.PublishWithContext(t.Context(), "", q, true, false, amqp.Publishing{Body: []byte("m")}))
		select {
		case <-returns:
			return true
		default:
			return false
		}
	})
}

// POL-04, DLX-02, DLX-10: the next dead letter goes to the policy's exchange.
func TestPolicyDeadLetters(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	c := o.broker.Connect(t)
	q, own := c.Queue("q", brokertest.QueueSpec{Durable: true}), c.Queue("own", brokertest.QueueSpec{Durable: true, Args: amqp.Table{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dlq of its own",
	}})
	ownDLQ := c.Declare("dlq of its own", brokertest.QueueSpec{Durable: true})
	dlx := c.Exchange("dlx", "fanout", brokertest.ExchangeSpec{Durable: true})
	dlq := c.Declare("dlq of the policy", brokertest.QueueSpec{Durable: true}) // not matched by the policy
	c.Bind(dlq, "", dlx, nil)
	c.SendAll("", q, "a", "b")
	c.SendAll("", own, "c")
	c.WantReady(q, 2)
	o.set("letters", fmt.Sprintf(`{"dead-letter-exchange":%q,"max-length":1}`, dlx))
	got := buried(c.Chan, dlq)
	wantDeath(t, got, "maxlen", q, 1)
	if string(got.Body) != "a" {
		t.Errorf("message %q died, want the oldest", got.Body)
	}
	c.Must(c.Fetch(own).Reject(false))
	if got := buried(c.Chan, ownDLQ); string(got.Body) != "c" {
		t.Errorf("dead message %q, want c", got.Body)
	}
}

// POL-04, LEN-03: publishes that a policy refuses are nacked.
func TestPolicyRejectsPublishes(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	c := o.broker.Connect(t)
	c.ConfirmMode()
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.SendConfirmed("", q, amqp.Publishing{Body: []byte("a")})
	o.set("reject", `{"max-length":1,"overflow":"reject-publish"}`)
	brokertest.Eventually(t, "refusal", func() bool {
		confirmation, err := c.PublishWithDeferredConfirmWithContext(t.Context(), "", q, false, false, amqp.Publishing{Body: []byte("b")})
		c.Must(err)
		brokertest.Await(t, "confirm", confirmation.Done())
		return !confirmation.Acked()
	})
	if got := string(c.Fetch(q).Body); got != "a" && got != "b" { // b if RabbitMQ had not applied the policy yet
		t.Errorf("message %q", got)
	}
}

// ROUTE-03, POL-04, POL-05: a policy sets the alternate exchange, also on
// predeclared exchanges.
func TestPolicyGivesAnAlternateExchange(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	c := o.broker.Connect(t)
	x := c.Exchange("x", "direct", brokertest.ExchangeSpec{Durable: true})
	lost := c.Exchange("lost", "fanout", brokertest.ExchangeSpec{Durable: true, Args: amqp.Table{"alternate-exchange": "amq.fanout"}}) // the argument overrides the policy
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "", lost, nil)
	c.Send(x, "nowhere", "a")
	c.WantReady(q, 0)
	o.set("exchanges", fmt.Sprintf(`{"alternate-exchange":%q}`, lost))
	brokertest.Eventually(t, "message in the alternate exchange", func() bool {
		c.Send(x, "nowhere", "b")
		return c.Ready(q) > 0
	})
	o.clear("exchanges")
	brokertest.Eventually(t, "no message in the alternate exchange", func() bool {
		before := c.Ready(q)
		c.Send(x, "nowhere", "c")
		return c.Ready(q) == before
	})
}
