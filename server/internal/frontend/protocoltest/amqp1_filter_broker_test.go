package protocoltest_test

import (
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/rig"
)

func startWithSession(t *testing.T) (*rig.Server, *amqp1test.Session) {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	return s, s.ConnectAMQP1(t, amqp1test.Options{}).Begin()
}

func from(address string, filters ...wire.Entry) wire.Attach {
	a := amqp1test.From(address)
	a.Source.Filter = filters
	return a
}

func browsing(address string, filters ...wire.Entry) wire.Attach {
	a := from(address, filters...)
	a.Source.DistributionMode = "copy"
	return a
}

// painted returns a durable message with the application property color.
func painted(body, color string) []byte {
	return amqp1test.Message{Header: &wire.Header{Durable: true}, Application: amqp1test.Strings("color", color), Data: body}.Encode()
}

// acceptAll accepts all that a link can get, and returns the bodies.
func acceptAll(l *amqp1test.Link) string {
	var bodies []string
	for _, d := range l.Drain(1000) {
		bodies = append(bodies, d.Body())
		d.Accept()
	}
	return strings.Join(bodies, " ")
}

// expectOnce attaches a link, checks that all its filters are in force and what it gets, and closes it.
func expectOnce(t *testing.T, s *amqp1test.Session, a wire.Attach, want string) {
	t.Helper()
	l := s.Attach(a)
	if got := l.Attached.Source.Filter; string(wire.Encode(got)) != string(wire.Encode(a.Source.Filter)) {
		t.Errorf("%v: the answer has the filters %v", a.Source.Filter, got)
	}
	if got := acceptAll(l); got != want {
		t.Errorf("%v: got %q, want %q", a.Source.Filter, got, want)
	}
	l.Detach(true)
}

func TestFiltersLeaveOtherMessagesInTheQueue(t *testing.T) {
	_, s := startWithSession(t)
	for _, queueType := range []string{"classic", "quorum"} {
		q := s.Conn.DeclareQueue(queueType, amqp1test.Strings("x-queue-type", queueType))
		s.Sender(q).Publish(painted("1", "red"), painted("2", "blue"), painted("3", "red"), painted("4", "green"), painted("5", "grey"),
			painted("6", "black"))
		s.ExpectRefusal(from(q, sql("color =")), wire.InvalidField)
		expectOnce(t, s, browsing(q, jms("color LIKE 'b%'"), sql("color > 'blb'")), "2")
		expectOnce(t, s, from(q, jms("color = 'red'")), "1 3")
		expectOnce(t, s, from(q, application("color", "&p:gr"), jms("color <> 'green'")), "5")
		expectOnce(t, s, from(q, sql("a.color != 'blue' AND UTC() > 0")), "4 6")
		l := s.Attach(from(q, named("unknown", "x"), offset("last"), noLocal()))
		if got := acceptAll(l); got != "2" || len(l.Attached.Source.Filter) > 0 {
			t.Errorf("with filters that do not apply: got %q, and %v in the answer", got, l.Attached.Source.Filter)
		}
	}
}

func TestPropertyFilters(t *testing.T) {
	_, s := startWithSession(t)
	q := s.Conn.DeclareQueue("q", nil)
	id := wire.UUID{1, 2, 3}
	fields := map[int]any{
		wire.MessageID: uint64(7), wire.UserID: []byte("guest"), wire.To: "50%_!", wire.Subject: "&it's", wire.ReplyTo: "back",
		wire.CorrelationID: id, wire.ContentType: wire.Symbol("a/b"), wire.ContentEncoding: wire.Symbol("c"),
		wire.AbsoluteExpiryTime: wire.Timestamp(1001), wire.CreationTime: wire.Timestamp(-5), wire.GroupID: "g", wire.GroupSequence: uint32(0),
		wire.ReplyToGroupID: "",
	}
	values := []any{
		"[a]", true, "", int8(-3), "p.to", uint64(math.MaxUint64), "min", int64(math.MinInt64), "f", float32(1.1), "inf", math.Inf(-1),
		"char", wire.Char('\''), "id", id, "raw",
		[]byte{0xff},
		"empty",
		[]byte{},
		"money",
		wire.Decimal{1, 2, 3, 4},
		"void", nil,
		"time", wire.Timestamp(1), "name", wire.Symbol("&x"),
	}
	s.Sender(q).Publish(amqp1test.Data("bare"),
		amqp1test.Message{Properties: fields, Application: amqp1test.Strings(append(values, "nan", math.NaN())...), Data: "full"}.Encode())

	fields[wire.Subject] = "&&it's"
	for i, value := range fields {
		expectOnce(t, s, browsing(q, properties(wire.PropertyNames[i], value)), "full")
	}
	for i := 0; i < len(values); i += 2 {
		expectOnce(t, s, browsing(q, application(values[i], values[i+1])), "full")
	}
	for want, filters := range map[string]wire.Map{
		"bare full": {properties("subject", nil)},
		"full":      {properties("to", "&p:50%_", "subject", "&s:'s", "group-sequence", 0.0), application("", -3.0, "f", nil)},
		"": {
			properties("to", "&p:5_"), properties("to", "&s:%"), properties("to", "50%_!", "subject", "other"), properties("message-id", "7"),
			properties("absolute-expiry-time", wire.Timestamp(1000)), application("missing", nil), application("nan", math.NaN()),
			application("min", "&p:"),
		},
	} {
		for _, f := range filters {
			expectOnce(t, s, browsing(q, f), want)
		}
	}
	expectOnce(t, s, browsing(q, properties("group-id", "g"), application("[a]", false)), "")
}

func TestSelectorOnTheDeliveryCount(t *testing.T) {
	_, s := startWithSession(t)
	q := s.Conn.DeclareQueue("q", nil)
	s.Sender(q).Publish(amqp1test.Data("1"), amqp1test.Data("2"))
	first, retries := s.Attach(from(q, jms("JMSXDeliveryCount = 1"))), s.Attach(from(q, jms("JMSXDeliveryCount = 2")))
	if got := acceptAll(retries); got != "" {
		t.Errorf("before any failure: %q", got)
	}
	one := first.Take() // the broker has by now found that both match
	two := s.Receiver(q).Take()
	two.Settle(wire.State{Code: wire.CodeModified, DeliveryFailed: true})
	one.Settle(wire.State{Code: wire.CodeReleased})
	if a, b := acceptAll(first), acceptAll(retries); a != "1" || b != "2" {
		t.Errorf("first attempts: %q; retries: %q", a, b)
	}
}

func TestStreamFilters(t *testing.T) {
	_, s := startWithSession(t)
	q := s.Conn.DeclareQueue("s", amqp1test.Strings("x-queue-type", "stream"))
	sender := s.Sender(q)
	for i, value := range []any{"a", "b", nil, "a", "", "b"} {
		m := amqp1test.Message{Application: amqp1test.Strings("x", int32(i)), Data: fmt.Sprint(i)}
		if value != nil {
			m.Annotations = amqp1test.Symbols("x-stream-filter-value", value)
		}
		sender.Publish(m.Encode())
	}
	first := offset("first")
	for _, c := range []struct {
		filters wire.Map
		want    string
	}{
		{nil, ""},
		{wire.Map{offset("next")}, ""},
		{wire.Map{offset("last")}, "5"},
		{wire.Map{offset(uint8(4))}, "4 5"},
		{wire.Map{offset(uint64(math.MaxUint64))}, ""},
		{wire.Map{offset("1D")}, "0 1 2 3 4 5"},
		{wire.Map{offset(wire.Timestamp(math.MinInt64))}, "0 1 2 3 4 5"},
		{wire.Map{offset(wire.Timestamp(math.MaxInt64))}, ""},
		{wire.Map{first, streamValues("a")}, "0 3"},
		{wire.Map{first, streamValues(wire.List{"b", "c"}), unfiltered(true)}, "1 2 4 5"},
		{wire.Map{first, sql("a.x > 3")}, "4 5"},
		{wire.Map{first, application("x", 2.0)}, "2"},
		{wire.Map{offset(int64(1)), streamValues(wire.List{"a", "b"}), sql("x != 3"), jms("x < 5")}, "1"},
	} {
		expectOnce(t, s, from(q, c.filters...), c.want)
	}
}

func TestSubscriptionsSelectWhenAMessageIsRouted(t *testing.T) {
	broker, s := startWithSession(t)
	for _, exchange := range []string{"amq.topic", "amq.direct", "amq.fanout", "amq.headers"} {
		address := "/exchanges/" + exchange
		red := s.Attach(from(address+"/k", jms("color = 'red'")))
		blue := s.Attach(from(address+"/other", application("color", "blue"), bindingKey("k")))
		sender := s.Sender(address + "/k")
		sender.Publish(painted("1", "red"), painted("2", "blue"), painted("3", "red"))
		if outcome := sender.Outcome(sender.Send(painted("4", "green"))); outcome.Code != wire.CodeReleased {
			t.Errorf("%s: a message that no subscription wants is %v", exchange, outcome.Code)
		}
		publish091(t, broker, exchange, "5", "blue")
		if a, b := acceptAll(red), acceptAll(blue); a != "1 3" || b != "2 5" {
			t.Errorf("%s: red got %q and blue %q", exchange, a, b)
		}
	}
}

func publish091(t *testing.T, broker *rig.Server, exchange, body, color string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := amqp091.Dial("amqp://guest:guest@" + broker.AMQP)
	must(err)
	defer c.Close()
	ch, err := c.Channel()
	must(err)
	must(ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm(exchange, "k", false, false,
		amqp091.Publishing{DeliveryMode: amqp091.Persistent, Headers: amqp091.Table{"color": color}, Body: []byte(body)})
	must(err)
	if !confirm.Wait() {
		t.Fatal("the message was not confirmed")
	}
}

func TestDurableSubscriptionKeepsItsFilters(t *testing.T) {
	t.Parallel()
	own := amqp1test.Options{Open: wire.Open{ContainerID: "app"}}
	subscription := from("k", jms("color = 'red'"), noLocal())
	subscription.Name = "sub"
	subscription.Source.Durable, subscription.Source.ExpiryPolicy, subscription.Source.Capabilities = 2, "never", []wire.Symbol{"topic"}
	publish := func(broker *rig.Server) {
		broker.ConnectAMQP1(t, own).Begin().Sender("k", "topic").Publish(painted("own", "red"))
		broker.ConnectAMQP1(t, amqp1test.Options{}).Begin().Sender("k", "topic").Publish(painted("blue", "blue"), painted("red", "red"))
		publish091(t, broker, "amq.topic", "basic", "red")
	}
	expect := func(broker *rig.Server, want string) {
		t.Helper()
		s := broker.ConnectAMQP1(t, own).Begin()
		lookup := s.Attach(wire.Attach{Name: "sub", Role: wire.Receiver})
		if got := lookup.Attached.Source.Filter; len(got) != 2 || !reflect.DeepEqual(got[0], subscription.Source.Filter[0]) {
			t.Errorf("the lookup has the filters %v", got)
		}
		lookup.Detach(false)
		expectOnce(t, s, subscription, want)
	}

	broker := rig.Start(t, rig.Options{})
	broker.ConnectAMQP1(t, own).Begin().Attach(subscription).Detach(false)
	publish(broker)
	broker = broker.Restart(t)
	publish(broker)
	var definitions map[string]any
	broker.API().Call(t, "GET", "/api/definitions", nil, &definitions)
	expect(broker, "red basic red basic")

	broker = rig.Start(t, rig.Options{})
	broker.API().Call(t, "POST", "/api/definitions", definitions, nil)
	publish(broker)
	expect(broker, "red basic")
}

func TestBackfillObeysTheFiltersOfABinding(t *testing.T) {
	broker, s := startWithSession(t)
	s.Conn.DeclareQueue("all", nil)
	s.Conn.Bind("all", "amq.topic", "#")
	s.Sender("/exchanges/amq.topic/k").Publish(painted("1", "red"), painted("2", "blue"))
	q := s.Conn.DeclareQueue("late", nil)
	broker.API().Call(t, "POST", "/api/bindings/%2F/e/amq.topic/q/late", map[string]any{
		"routing_key": "k", "arguments": map[string]any{"x-backfill-from": "first", "x-amqp1-sql-filter": "color = 'blue' AND UTC() > 0"},
	}, nil)
	expectOnce(t, s, from(q), "2")
}
