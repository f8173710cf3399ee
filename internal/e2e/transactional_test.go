package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

const decisionExchange = "amq.transaction"

// withTransactionID returns a persistent message with the header x-transaction-id, and further headers in pairs.
func withTransactionID(id any, body string, more ...string) amqp.Publishing {
	m := brokertest.Persistent(body)
	m.Headers = amqp.Table{"x-transaction-id": id}
	for i := 0; i < len(more); i += 2 {
		m.Headers[more[i]] = more[i+1]
	}
	return m
}

// startWithOrders starts a broker with the durable queues orders and checks, and returns a client in confirm mode.
func startWithOrders(t *testing.T, flags ...string) (*brokertest.Broker, *brokertest.Client) {
	t.Helper()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), flags...)
	brokertest.UseHeader(t, b.Dir, "x-transaction-id")
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("orders", brokertest.QueueSpec{Durable: true})
	c.Declare("checks", brokertest.QueueSpec{Durable: true})
	return b, c
}

// wantPublishRefused publishes on a new channel, which the broker must close with the code and a reason that contains text.
func wantPublishRefused(t *testing.T, c *brokertest.Client, exchange, key string, m amqp.Publishing, code int, text string) {
	t.Helper()
	ch := c.NewChannel()
	ch.SendMessage(exchange, key, m)
	wantClosedWith(t, ch, code, text)
}

func wantClosedWith(t *testing.T, ch *brokertest.Chan, code int, text string) {
	t.Helper()
	err := brokertest.ErrorOf(brokertest.Await(t, "channel.close", ch.ChanClosed))
	if why, _ := errors.AsType[*amqp.Error](err); why == nil || why.Code != code || !strings.Contains(why.Reason, text) {
		t.Errorf("got %v, want %d and %q", err, code, text)
	}
}

func TestTransactionalMessagesOverAMQP091(t *testing.T) {
	t.Parallel()
	b, c := startWithOrders(t, "--max-transactions", "3", "--max-transaction-messages", "2", "--max-transaction-size", "1KiB")
	c.SendConfirmed("", "orders", withTransactionID("a", "first", "x-transaction-check", "checks", "color", "red"))
	c.SendConfirmed("", "orders", withTransactionID("a", "second"))
	c.SendConfirmed("", "orders", withTransactionID("b", "dropped"))
	returns := c.NotifyReturn(make(chan amqp.Return, 1))
	c.Must(c.Publish("", "missing", true, false, withTransactionID("c", "unroutable")))
	if r := brokertest.Await(t, "the return", returns).Value; r.Headers["x-transaction-id"] != "c" {
		t.Errorf("returned with the headers %v", r.Headers)
	}
	c.WantReady("orders", 0)
	wantPublishRefused(t, c, "", "orders", withTransactionID("a", "third"), 406, "at most 2 messages")
	wantPublishRefused(t, c, "", "orders", withTransactionID("b", strings.Repeat("x", 1024)), 406, "at most 1024 bytes")
	wantPublishRefused(t, c, "", "orders", withTransactionID("d", "fourth"), 406, "limit of 3 open transactions")

	for range 2 {
		for id, key := range map[string]string{"a": "commit", "b": "rollback", "c": "commit", "overtaken": "rollback"} {
			c.SendConfirmed(decisionExchange, key, withTransactionID(id, ""))
		}
	}
	b.Kill()
	b = brokertest.Start(t, b.Dir)
	c = b.Connect(t)
	for _, refused := range []struct {
		exchange, key string
		m             amqp.Publishing
		code          int
		text          string
	}{
		{decisionExchange, "rollback", withTransactionID("a", ""), 406, "has already been committed"},
		{decisionExchange, "commit", withTransactionID("b", ""), 406, "has already been rolled back"},
		{decisionExchange, "commit", withTransactionID("unknown", ""), 404, "no transaction"},
		{decisionExchange, "abort", withTransactionID("a", ""), 406, "must be 'commit' or 'rollback'"},
		{decisionExchange, "commit", withTransactionID("a", "body"), 406, "must have an empty body"},
		{decisionExchange, "commit", amqp.Publishing{}, 406, "with the header 'x-transaction-id'"},
		{"", "orders", withTransactionID("a", "late"), 406, "has already been committed"},
		{"", "orders", withTransactionID("overtaken", "late"), 406, "has already been rolled back"},
		{"", "orders", withTransactionID("", "nameless"), 406, "invalid header 'x-transaction-id'"},
		{"missing", "", withTransactionID("e", "lost"), 404, "no exchange 'missing'"},
	} {
		wantPublishRefused(t, c, refused.exchange, refused.key, refused.m, refused.code, refused.text)
	}
	for _, exchange := range []string{"", decisionExchange} {
		ch := c.NewChannel()
		ch.Must(ch.Tx())
		ch.SendMessage(exchange, "rollback", withTransactionID("f", ""))
		wantClosedWith(t, ch, 406, "cannot be part of another transaction")
	}
	got := c.WantBodies("orders", "first", "second")
	if !reflect.DeepEqual(got[0].Headers, amqp.Table{"color": "red"}) || got[1].Headers != nil {
		t.Errorf("consumers see the headers %v and %v", got[0].Headers, got[1].Headers)
	}
	c.WantReady("orders", 0)

	c.Must(c.ExchangeDeclarePassive(decisionExchange, "direct", true, false, false, false, nil))
	for text, attempt := range map[string]func(*brokertest.Chan) error{
		"cannot be bound": func(ch *brokertest.Chan) error { return ch.QueueBind("orders", "commit", decisionExchange, false, nil) },
		"only takes decisions": func(ch *brokertest.Chan) error {
			return ch.ExchangeBind(decisionExchange, "", "amq.fanout", false, nil)
		},
		"deletion of system": func(ch *brokertest.Chan) error { return ch.ExchangeDelete(decisionExchange, false, false) },
	} {
		ch := c.NewChannel()
		_ = attempt(ch) // the channel's close has the error
		wantClosedWith(t, ch, 403, text)
	}
	c.ConfirmMode()
	c.SendConfirmed(decisionExchange, "commit", withTransactionID("a", ""))
	for _, command := range []string{"exchange ls", "definitions export"} {
		if out := b.Operate(t, strings.Fields(command)...); strings.Contains(out, decisionExchange) {
			t.Errorf("%s shows the exchange:\n%s", command, out)
		}
	}
}

func TestTransactionalMessagesOverAMQP1(t *testing.T) {
	t.Parallel()
	b, c := startWithOrders(t, "--transaction-check-after", "10ms", "--transaction-checks", "1")
	socket, err := net.Dial("tcp", b.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	s := amqp1test.Connect(t, socket, amqp1test.Options{}).Begin()
	orders := s.Sender("/queues/orders")
	commits, rollbacks := s.Sender("/exchanges/amq.transaction/commit"), s.Sender("/exchanges/amq.transaction/rollback")
	about := func(id, body string) []byte {
		return amqp1test.Message{Annotations: amqp1test.Symbols("x-transaction-id", id), Value: body}.Encode()
	}
	orders.Publish(about("b", "dropped"),
		amqp1test.Message{Application: amqp1test.Strings("x-transaction-id", "a", "x-transaction-check", "checks"), Value: "tea"}.Encode())
	if check := s.Receiver("/queues/checks").Take(); check.Annotation("x-transaction-id") != "a" || check.Property(amqp1.CorrelationID) != "a" {
		t.Errorf("the check-back is %q", check.Sections.MessageAnnotations)
	}
	c.WantReady("orders", 0)

	commits.ExpectRejection(about("unknown", ""), amqp1.NotFound)
	commits.ExpectRejection(about("a", "body"), amqp1.InvalidField)
	commits.Publish(about("a", ""), about("a", ""))
	rollbacks.Publish(about("b", ""))
	rollbacks.ExpectRejection(about("a", ""), amqp1.PreconditionFailed)
	orders.ExpectRejection(about("b", "late"), amqp1.PreconditionFailed)
	if outcome := orders.Outcome(orders.SendIn(s.Coordinator().Declare(), about("c", "nested"))); outcome.Code != amqp1.CodeRejected {
		t.Errorf("in a transaction the outcome is %v", outcome.Code)
	}
	c.Declare("full", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"}})
	s.Sender("/queues/full").ExpectRejection(about("d", "too much"), amqp1.ResourceLimitExceeded)

	c.WantReady("orders", 1)
	d := s.Receiver("/queues/orders").Take()
	if !bytes.Equal(d.Bare(), amqp1test.Message{Value: "tea"}.Encode()) || d.Annotation("x-transaction-id") != nil {
		t.Errorf("received %q with the annotations %q", d.Bare(), d.Sections.MessageAnnotations)
	}
}

func TestTransactionalMessagesOverAMQP010(t *testing.T) {
	t.Parallel()
	b, c := startWithOrders(t)
	conn, err := amqp010test.Dial(b.Address(t), amqp010test.Options{})
	c.Must(err)
	defer conn.Close()
	s, err := conn.Attach("shop")
	c.Must(err)
	id := map[string]any{"x-transaction-id": "a"}
	// CC gives the message an x-native header, as messages of MQTT have.
	c.Must(s.Publish(amqp010test.Persistent("", "orders", "tea").WithHeaders(map[string]any{"x-transaction-id": "a", "CC": "b"})))
	c.WantReady("orders", 0)
	c.Must(s.Publish(amqp010test.Transient(decisionExchange, "commit", "").WithHeaders(id)))
	got, err := s.Fetch("orders", 2)
	c.Must(err)
	if len(got) != 1 || !bytes.Equal(got[0].Header.Message.ApplicationHeaders, amqp010.MapOf(map[string]any{"CC": "b"})) {
		t.Errorf("received %+v", got)
	}
	err = s.Publish(amqp010test.Transient(decisionExchange, "rollback", "").WithHeaders(id))
	if why, _ := errors.AsType[*amqp010.ExecutionException](err); why == nil || why.ErrorCode != amqp010.PreconditionFailed {
		t.Errorf("a contradiction gives %v", err)
	}
}

func TestCommittedMessagesAndCheckBacksAreNeverHeldAgain(t *testing.T) {
	t.Parallel()
	b, c := startWithOrders(t, "--transaction-check-after", "10ms", "--transaction-checks", "1")
	c.Declare("first", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}})
	c.Declare("dead", brokertest.QueueSpec{Durable: true})
	c.SendConfirmed("", "first", withTransactionID("a", "tea"))
	c.SendConfirmed("", "first", withTransactionID("open", "undecided", "x-transaction-check", "checks"))
	c.SendConfirmed(decisionExchange, "commit", withTransactionID("a", ""))
	c.Must(c.Fetch("first").Reject(false))
	c.Must(c.Fetch("dead").Reject(true))
	c.Must(c.Fetch("checks").Reject(true))
	c.WantReady("dead", 1)
	b.Operate(t, "queue", "move", "dead", "orders")
	c.WantReady("orders", 1)

	other, to := startWithOrders(t)
	to.Declare("first", brokertest.QueueSpec{Durable: true})
	archive := filepath.Join(t.TempDir(), "archive")
	run(t, "log", "export", "--data", b.Dir, "--held", "--queue", "orders", "--queue", "checks", "-o", archive)
	run(t, "log", "import", archive, "--url", other.URL)
	to.WantBodies("orders", "tea")
	to.WantBodies("checks", "")

	run(t, "replay", "--data", b.Dir, "--to-url", other.URL, "--flat-out", "--yes")
	to.WantBodies("first", "tea")
	to.WantReady("first", 0)
	to.WantBodies("checks", "")
}

func TestTransactionHeadersCanBeIgnored(t *testing.T) {
	t.Parallel()
	_, c := startWithOrders(t, "--ignore-transaction-headers")
	c.SendConfirmed("", "orders", withTransactionID("a", "tea"))
	if got := c.Fetch("orders").Headers; fmt.Sprint(got) != "map[x-transaction-id:a]" {
		t.Errorf("delivered with the headers %v", got)
	}
	wantPublishRefused(t, c, decisionExchange, "rollback", withTransactionID("a", ""), 406, "disabled by --ignore-transaction-headers")
}
