package e2e_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// 7.3
func TestPublishSubscribeGivesEverySubscriberACopy(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	news := c.Exchange("news", "fanout", brokertest.ExchangeSpec{})
	var subscribers []*brokertest.Consumer
	for range 3 {
		q := c.Declare("", brokertest.QueueSpec{Exclusive: true})
		c.Bind(q, "ignored", news, nil)
		subscribers = append(subscribers, c.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true}))
	}
	c.SendAll(news, "any", "one", "two")
	for _, subscriber := range subscribers {
		subscriber.WantBodies("one", "two")
	}
}

// 7.2
func TestDirectExchangeRoutesByKey(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	logs := c.Exchange("logs", "direct", brokertest.ExchangeSpec{})
	errors, all := c.Queue("errors", brokertest.QueueSpec{}), c.Queue("all", brokertest.QueueSpec{})
	c.Bind(errors, "error", logs, nil)
	c.Bind(all, "error", logs, nil)
	c.Bind(all, "info", logs, nil)
	c.Send(logs, "error", "disk on fire")
	c.Send(logs, "info", "hello")
	c.Send(logs, "Error", "another key")
	c.WantBodies(errors, "disk on fire")
	c.WantBodies(all, "disk on fire", "hello")
	c.WantReady(errors, 0)
	c.WantReady(all, 0)
}

// TOPIC-01 to TOPIC-04
func TestTopicExchangeMatchesWords(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	cases := []struct {
		pattern      string
		hits, misses []string
	}{
		{"a.b", []string{"a.b"}, []string{"a", "a.b.c", "a.b.", ""}},
		{"*", []string{"a", "*"}, []string{"", "a.b", "a."}},
		{"*.*", []string{".", "a.", ".a", "a.b"}, []string{"a", "a.b.c"}},
		{"a.*.c", []string{"a.b.c", "a..c"}, []string{"a.c", "a.b.b.c"}},
		{"#", []string{"", "a", "a.b.c", "."}, nil},
		{"a.#", []string{"a", "a.b", "a.b.c"}, []string{"", "ab", "b.a"}},
		{"#.z", []string{"z", "a.z", "a.b.z"}, []string{"", "z.a"}},
		{"#.a.#", []string{"a", "x.a", "a.x", "x.a.y"}, []string{"", "x.y"}},
		{"a.#.z", []string{"a.z", "a.b.z", "a.b.c.z"}, []string{"a", "z", "a.z.b"}},
		{"", []string{""}, []string{"a", "."}},
		{"a*", []string{"a*"}, []string{"a", "ab"}},
	}
	for _, row := range cases {
		t.Run(row.pattern, func(t *testing.T) {
			ch := c.NewChannel()
			exchange := ch.Exchange("topics."+row.pattern, "topic", brokertest.ExchangeSpec{})
			q := ch.Queue("q."+row.pattern, brokertest.QueueSpec{})
			ch.Bind(q, row.pattern, exchange, nil)
			for _, key := range row.misses {
				ch.Send(exchange, key, "miss "+key)
			}
			for _, key := range row.hits {
				ch.Send(exchange, key, "hit "+key)
			}
			for _, key := range row.hits {
				ch.WantBodies(q, "hit "+key)
			}
			ch.WantReady(q, 0)
		})
	}
}

// HEADERS-01 to HEADERS-05
func TestHeadersExchangeMatchesArguments(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	cases := map[string]struct {
		binding      amqp.Table
		hits, misses []amqp.Table
	}{
		"all is the default": {
			amqp.Table{"a": "1", "b": int32(2)},
			[]amqp.Table{{"a": "1", "b": int32(2)}, {"a": "1", "b": int64(2), "c": true}},
			[]amqp.Table{{"a": "1"}, {"a": "1", "b": "2"}, {"A": "1", "b": int32(2)}, nil},
		},
		"any": {
			amqp.Table{"x-match": "any", "a": "1", "b": "2"},
			[]amqp.Table{{"a": "1"}, {"b": "2", "a": "0"}},
			[]amqp.Table{{"a": "2"}, {"c": "1"}, nil},
		},
		"void needs only presence": {
			amqp.Table{"x-match": "all", "a": nil},
			[]amqp.Table{{"a": "anything"}, {"a": int32(5)}},
			[]amqp.Table{{"b": "1"}, nil},
		},
		"keys that start x- are ignored": {
			amqp.Table{"x-match": "all", "x-a": "1", "b": "2"},
			[]amqp.Table{{"b": "2"}, {"b": "2", "x-a": "other"}},
			[]amqp.Table{{"x-a": "1"}},
		},
		"keys that start x- count with all-with-x": {
			amqp.Table{"x-match": "all-with-x", "x-a": "1", "b": "2"},
			[]amqp.Table{{"x-a": "1", "b": "2"}},
			[]amqp.Table{{"b": "2"}, {"x-a": "2", "b": "2"}},
		},
		"all of nothing": {amqp.Table{"x-match": "all"}, []amqp.Table{nil, {"a": "1"}}, nil},
		"any of nothing": {amqp.Table{"x-match": "any"}, nil, []amqp.Table{nil, {"a": "1"}}},
	}
	for name, row := range cases {
		t.Run(name, func(t *testing.T) {
			ch := c.NewChannel()
			exchange := ch.Exchange("headers."+name, "headers", brokertest.ExchangeSpec{})
			q := ch.Queue("q."+name, brokertest.QueueSpec{})
			ch.Bind(q, "", exchange, row.binding)
			for _, headers := range row.misses {
				ch.SendMessage(exchange, "", amqp.Publishing{Headers: headers, Body: []byte("miss")})
			}
			for _, headers := range row.hits {
				ch.SendMessage(exchange, "", amqp.Publishing{Headers: headers, Body: []byte("hit")})
			}
			for range row.hits {
				ch.WantBodies(q, "hit")
			}
			ch.WantReady(q, 0)
		})
	}
}

// HEADERS-01
func TestHeadersBindingWithAnUnknownMatch(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	exchange, q := c.Exchange("headers", "headers", brokertest.ExchangeSpec{}), c.Queue("q", brokertest.QueueSpec{})
	err := c.QueueBind(q, "", exchange, false, amqp.Table{"x-match": "foo"})
	brokertest.WantError(t, err, 406,
		"PRECONDITION_FAILED - Invalid x-match field value <<\"foo\">>; expected all, any, all-with-x, or any-with-x")
}

// ROUTE-02, EXCH-23
func TestExchangeToExchangeBindings(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	source := c.Exchange("source", "topic", brokertest.ExchangeSpec{})
	middle := c.Exchange("middle", "fanout", brokertest.ExchangeSpec{})
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "", middle, nil)
	for _, binding := range [][2]string{{middle, source}, {source, middle}} { // a cycle
		check(t, c.ExchangeBind(binding[0], "kern.#", binding[1], false, nil))
	}
	c.Send(source, "kern.disk", "through")
	c.Send(source, "user", "stays out")
	message := c.WantBodies(q, "through")[0]
	if message.Exchange != source || message.RoutingKey != "kern.disk" {
		t.Errorf("delivered from %q with key %q", message.Exchange, message.RoutingKey)
	}
	check(t, c.ExchangeUnbind(middle, "kern.#", source, false, nil))
	c.Send(source, "kern.disk", "nowhere")
	c.WantReady(q, 0)
}

// ROUTE-01
func TestQueueGetsOneCopyWhateverItsBindings(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	exchange, q := c.Exchange("topics", "topic", brokertest.ExchangeSpec{}), c.Queue("q", brokertest.QueueSpec{})
	for _, pattern := range []string{"#", "a.*", "*.b", "a.b", "a.b"} {
		c.Bind(q, pattern, exchange, nil)
	}
	c.Send(exchange, "a.b", "once")
	c.WantBodies(q, "once")
	c.WantReady(q, 0)
}

// EXCH-20, EXCH-22
func TestUnbindNeedsTheSameArguments(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	exchange, q := c.Exchange("direct", "direct", brokertest.ExchangeSpec{}), c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "key", exchange, amqp.Table{"note": "a"})
	unbind := func(key string, args amqp.Table) {
		t.Helper()
		check(t, c.QueueUnbind(q, key, exchange, args))
	}
	unbind("key", nil)
	unbind("other", nil)
	c.Send(exchange, "key", "still bound")
	c.WantBodies(q, "still bound")
	unbind("key", amqp.Table{"note": "a"})
	c.Send(exchange, "key", "nowhere")
	c.WantReady(q, 0)
}

// ROUTE-03
func TestAlternateExchangeTakesWhatNobodyWanted(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	spare := c.Exchange("spare", "fanout", brokertest.ExchangeSpec{})
	main := c.Exchange("main", "direct", brokertest.ExchangeSpec{Args: amqp.Table{"alternate-exchange": spare}})
	wanted, unwanted := c.Queue("wanted", brokertest.QueueSpec{}), c.Queue("unwanted", brokertest.QueueSpec{})
	c.Bind(wanted, "key", main, nil)
	c.Bind(unwanted, "", spare, nil)
	c.Send(main, "key", "wanted")
	c.Send(main, "other", "unwanted")
	c.WantBodies(wanted, "wanted")
	c.WantBodies(unwanted, "unwanted")
	c.WantReady(unwanted, 0)
}

// ROUTE-05, EXCH-03
func TestDefaultExchangeRoutesByQueueName(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Send("", q, "direct to it")
	c.WantBodies(q, "direct to it")
}

// EXCH-03, EXCH-04, EXCH-09, EXCH-11: invalid operations on exchanges.
func TestExchangeRefusals(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	inUse := c.Exchange("in use", "direct", brokertest.ExchangeSpec{})
	c.Bind(q, "key", inUse, nil)
	const onDefault = "ACCESS_REFUSED - operation not permitted on the default exchange"
	cases := map[string]struct {
		code int
		text string
		do   func(*brokertest.Chan) error
	}{
		"declare the default exchange": {403, onDefault, func(ch *brokertest.Chan) error {
			return ch.ExchangeDeclare("", "direct", true, false, false, false, nil)
		}},
		"delete the default exchange": {403, onDefault, func(ch *brokertest.Chan) error {
			return ch.ExchangeDelete("", false, false)
		}},
		"bind to the default exchange": {403, onDefault, func(ch *brokertest.Chan) error {
			return ch.QueueBind(q, "key", "", false, nil)
		}},
		"unbind from the default exchange": {403, onDefault, func(ch *brokertest.Chan) error {
			return ch.QueueUnbind(q, q, "", nil)
		}},
		"bind an exchange to the default exchange": {403, onDefault, func(ch *brokertest.Chan) error {
			return ch.ExchangeBind(inUse, "key", "", false, nil)
		}},
		"declare a reserved name": {
			403, "ACCESS_REFUSED - exchange name 'amq.foo' contains reserved prefix 'amq.*'",
			func(ch *brokertest.Chan) error {
				return ch.ExchangeDeclare("amq.foo", "direct", true, false, false, false, nil)
			},
		},
		"delete a system exchange": {
			403, "ACCESS_REFUSED - deletion of system exchange 'amq.direct' in vhost '/' not allowed",
			func(ch *brokertest.Chan) error { return ch.ExchangeDelete("amq.direct", false, false) },
		},
		"passive declare of a missing exchange": {
			404, "NOT_FOUND - no exchange 'nox' in vhost '/'",
			func(ch *brokertest.Chan) error {
				return ch.ExchangeDeclarePassive("nox", "direct", true, false, false, false, nil)
			},
		},
		"delete if-unused while bound": {
			406, "PRECONDITION_FAILED - exchange '" + inUse + "' in vhost '/' in use",
			func(ch *brokertest.Chan) error { return ch.ExchangeDelete(inUse, true, false) },
		},
		"bind from a missing exchange": {
			404, "NOT_FOUND - no exchange 'nox' in vhost '/'",
			func(ch *brokertest.Chan) error { return ch.QueueBind(q, "key", "nox", false, nil) },
		},
		"bind a missing queue": {
			404, "NOT_FOUND - no queue 'noq' in vhost '/'",
			func(ch *brokertest.Chan) error { return ch.QueueBind("noq", "key", inUse, false, nil) },
		},
		"bind a missing exchange to an exchange": {
			404, "NOT_FOUND - no exchange 'nox' in vhost '/'",
			func(ch *brokertest.Chan) error { return ch.ExchangeBind("nox", "key", inUse, false, nil) },
		},
	}
	for name, row := range cases {
		t.Run(name, func(t *testing.T) {
			brokertest.WantError(t, row.do(c.NewChannel()), row.code, row.text)
		})
	}
}

// EXCH-06
func TestExchangeRedeclaredOtherwise(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	e := c.Exchange("e", "direct", brokertest.ExchangeSpec{Durable: true})
	mismatch := func(arg, received, current string) string {
		return "PRECONDITION_FAILED - inequivalent arg '" + arg + "' for exchange '" + e +
			"' in vhost '/': received " + received + " but current is " + current
	}
	cases := map[string]struct {
		kind string
		spec brokertest.ExchangeSpec
		text string
	}{
		"type":        {"fanout", brokertest.ExchangeSpec{Durable: true}, mismatch("type", "'fanout'", "'direct'")},
		"durable":     {"direct", brokertest.ExchangeSpec{}, mismatch("durable", "'false'", "'true'")},
		"auto-delete": {"direct", brokertest.ExchangeSpec{Durable: true, AutoDelete: true}, mismatch("auto_delete", "'true'", "'false'")},
		"internal":    {"direct", brokertest.ExchangeSpec{Durable: true, Internal: true}, mismatch("internal", "'true'", "'false'")},
		"alternate exchange": {
			"direct",
			brokertest.ExchangeSpec{Durable: true, Args: amqp.Table{"alternate-exchange": "x"}},
			mismatch("alternate-exchange", "the value 'x' of type 'longstr'", "none"),
		},
	}
	for name, row := range cases {
		t.Run(name, func(t *testing.T) {
			err := c.NewChannel().ExchangeDeclare(e, row.kind, row.spec.Durable, row.spec.AutoDelete, row.spec.Internal, false, row.spec.Args)
			brokertest.WantError(t, err, 406, row.text)
		})
	}
	same := c.NewChannel()
	if err := same.ExchangeDeclare(e, "direct", true, false, false, false, amqp.Table{"other": "ignored"}); err != nil {
		t.Errorf("the same declaration again: %v", err)
	}
	if err := same.ExchangeDeclarePassive(e, "topic", false, false, false, false, nil); err != nil {
		t.Errorf("passive: %v", err)
	}
}

// EXCH-02
func TestUnknownExchangeType(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	err := c.ExchangeDeclare(c.Name("e"), "x-nope", false, false, false, false, nil)
	if c.IsRabbitMQ3() {
		brokertest.WantError(t, err, 503, "COMMAND_INVALID - unknown exchange type 'x-nope'")
		return
	}
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - unknown exchange type 'x-nope'")
}

// 6.1
func TestPredeclaredExchangesExist(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	for name, kind := range map[string]string{
		"amq.direct": "direct", "amq.fanout": "fanout", "amq.topic": "topic",
		"amq.headers": "headers", "amq.match": "headers",
	} {
		if err := c.ExchangeDeclare(name, kind, true, false, false, false, nil); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
}

// EXCH-09
func TestInternalExchangeTakesNoPublish(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	front := c.Exchange("front", "fanout", brokertest.ExchangeSpec{})
	inner := c.Exchange("inner", "fanout", brokertest.ExchangeSpec{Internal: true})
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "", inner, nil)
	check(t, c.ExchangeBind(inner, "", front, false, nil))
	c.Send(front, "", "through the front")
	c.WantBodies(q, "through the front")
	c.Send(inner, "", "refused")
	c.WantClosed(403, "ACCESS_REFUSED - cannot publish to internal exchange '"+inner+"' in vhost '/'")
}

// EXCH-10
func TestAutoDeleteExchangeGoesWithItsLastBinding(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	e := c.Exchange("e", "direct", brokertest.ExchangeSpec{AutoDelete: true})
	one, two := c.Queue("one", brokertest.QueueSpec{}), c.Queue("two", brokertest.QueueSpec{})
	c.Bind(one, "key", e, nil)
	c.Bind(two, "key", e, nil)
	check(t, c.QueueUnbind(one, "key", e, nil))
	c.Send(e, "key", "still there")
	c.WantBodies(two, "still there")
	if _, err := c.QueueDelete(two, false, false, false); err != nil {
		t.Fatal(err)
	}
	err := c.ExchangeDeclarePassive(e, "direct", false, false, false, false, nil)
	brokertest.WantError(t, err, 404, "NOT_FOUND - no exchange '"+e+"' in vhost '/'")
}

// EXCH-11
func TestDeletedExchangeTakesItsBindingsAlong(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	e, q := c.Exchange("e", "fanout", brokertest.ExchangeSpec{}), c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "", e, nil)
	check(t, c.ExchangeDelete(e, false, false))
	if err := c.ExchangeDelete(e, false, false); err != nil {
		t.Fatalf("deleting it again: %v", err)
	}
	c.Exchange("e", "fanout", brokertest.ExchangeSpec{})
	c.Send(e, "", "nowhere")
	c.WantReady(q, 0)
}
