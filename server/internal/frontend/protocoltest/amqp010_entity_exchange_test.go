package protocoltest_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
)

func TestMistakesGetQpidsCodes(t *testing.T) {
	s := setUpEntities(t).session()
	s.declareAlternate()
	match := wire.MapOf(object{"x-match": "all", "a": 1})
	s.run(&wire.ExchangeDeclare{Exchange: "x", Type: "direct", AlternateExchange: "alt"}, &wire.QueueDeclare{Queue: "q"},
		&wire.ExchangeBind{Queue: "q", Exchange: "amq.match", BindingKey: "k", Arguments: match})
	s.publish("q", "m")
	for code, commands := range map[wire.ErrorCode][]wire.Method{
		wire.NotFound: {
			&wire.ExchangeDeclare{Exchange: "new", Type: "odd"},
			&wire.ExchangeDeclare{Exchange: "new", Passive: true},
			&wire.ExchangeDeclare{Exchange: "new", Type: "topic", AlternateExchange: "missing"},
			&wire.ExchangeDelete{Exchange: "missing"},
			&wire.ExchangeBind{Queue: "missing", Exchange: "x"},
			&wire.ExchangeUnbind{Queue: "q", Exchange: "missing"},
			&wire.QueueDeclare{Queue: "new", Passive: true},
			&wire.QueueDeclare{Queue: "new", AlternateExchange: "missing"},
			&wire.QueueDelete{Queue: "missing"},
			&wire.QueuePurge{Queue: "missing"},
		},
		wire.PreconditionFailed: {&wire.QueueDelete{Queue: "q", IfEmpty: true}},
		wire.NotAllowed: {
			&wire.ExchangeDeclare{Exchange: "x", Type: "topic"},
			&wire.ExchangeDeclare{Exchange: "x", Type: "direct", AlternateExchange: "amq.fanout"},
			&wire.ExchangeDeclare{Exchange: "amq.new", Type: "direct"},
			&wire.ExchangeDeclare{Exchange: "qpid.new", Type: "direct"},
			&wire.ExchangeDelete{Exchange: "alt"},
			&wire.ExchangeDelete{Exchange: "amq.direct"},
		},
		wire.IllegalArgument: {&wire.QueueDeclare{}, &wire.QueuePurge{}, &wire.QueueDelete{}},
		wire.InternalError: {
			&wire.ExchangeBind{Queue: "q", Exchange: "amq.match"},
			&wire.ExchangeBind{Queue: "q", Exchange: "amq.match", BindingKey: "k", Arguments: wire.MapOf(object{"x-match": "any"})},
		},
		wire.InvalidArgument: {
			&wire.ExchangeBind{Queue: "q"},
			&wire.ExchangeUnbind{Queue: "q"},
			&wire.ExchangeDelete{},
			&wire.QueueDeclare{Queue: "\xff"},
		},
	} {
		for _, command := range commands {
			s.refused(code, command)
		}
	}
	s.wantQueue("new", false)
	s.run(&wire.ExchangeDeclare{Exchange: "x", Type: "direct", Durable: true}, &wire.ExchangeDeclare{Exchange: "amq.topic", Type: "topic"},
		&wire.QueueDeclare{Queue: "q", Durable: true, Arguments: wire.MapOf(object{"qpid.max_count": 1})},
		&wire.ExchangeBind{Queue: "q", Exchange: "amq.match", BindingKey: "k", Arguments: match},
		&wire.ExchangeDelete{Exchange: "x"}, &wire.ExchangeDelete{Exchange: "alt"})
}

func TestUnroutableMessagesGoToTheAlternate(t *testing.T) {
	s := setUpEntities(t).session()
	s.declareAlternate()
	s.run(&wire.ExchangeDeclare{Exchange: "x", Type: "direct", AlternateExchange: "alt"})
	must(t, s.Publish(amqp010test.Transient("x", "k", "lost")))
	s.wantMessages("orphans", "lost")
}

func TestTheKeyIdentifiesAHeadersBinding(t *testing.T) {
	s := setUpEntities(t).session()
	s.run(&wire.QueueDeclare{Queue: "q"},
		&wire.ExchangeBind{Queue: "q", Exchange: "amq.match", BindingKey: "a", Arguments: wire.MapOf(object{"x-match": "all", "a": []byte("1")})},
		&wire.ExchangeBind{Queue: "q", Exchange: "amq.match", BindingKey: "b", Arguments: wire.MapOf(object{"x-match": "all", "b": nil})})
	publish := func() {
		must(t, s.Publish(amqp010test.Transient("amq.match", "", "a").WithHeaders(object{"a": "1"}),
			amqp010test.Transient("amq.match", "", "b").WithHeaders(object{"b": 2})))
	}
	publish()
	s.run(&wire.ExchangeUnbind{Queue: "q", Exchange: "amq.match", BindingKey: "a"})
	publish()
	s.wantMessages("q", "a", "b", "b")
}

func TestBoundSaysWhatDoesNotMatch(t *testing.T) {
	s := setUpEntities(t).session()
	args := wire.MapOf(object{"a": int8(1)})
	s.run(&wire.QueueDeclare{Queue: "q"}, &wire.QueueDeclare{Queue: "idle"},
		&wire.ExchangeBind{Queue: "q", Exchange: "amq.direct", BindingKey: "k", Arguments: args})
	type query = wire.ExchangeBound
	type answer = wire.ExchangeBoundResult
	for _, c := range []struct {
		query
		want answer
	}{
		{query{Exchange: "amq.direct", Queue: "q", BindingKey: "k", Arguments: wire.MapOf(object{"a": 1})}, answer{}},
		{query{Exchange: "amq.direct", Queue: "idle", BindingKey: "k"}, answer{QueueNotMatched: true}},
		{query{Exchange: "amq.direct", Queue: "q", BindingKey: "other"}, answer{KeyNotMatched: true}},
		{query{Exchange: "amq.direct", Arguments: wire.MapOf(object{"a": 2})}, answer{ArgsNotMatched: true}},
		{query{Exchange: "q", Queue: "q"}, answer{ExchangeNotFound: true}},
		{query{Exchange: "amq.direct", Queue: "amq.direct"}, answer{QueueNotFound: true}},
		{query{Queue: "q", BindingKey: "q"}, answer{}},
		{query{Queue: "q", BindingKey: "k"}, answer{KeyNotMatched: true}},
	} {
		if got := s.bound(c.query); got != c.want {
			t.Errorf("%+v: got %+v, want %+v", c.query, got, c.want)
		}
	}
}

func TestUsersLearnNothingOfWhatTheyMayNotUse(t *testing.T) {
	f := setUpEntities(t)
	f.put("users/ann", object{"password": "p", "tags": ""})
	f.put("permissions/%2F/ann", object{"configure": "^ann", "write": "^ann", "read": `^(ann|amq\.topic$)`})
	guest := f.session()
	guest.declareAlternate()
	guest.run(&wire.QueueDeclare{Queue: "secret", Exclusive: true}, &wire.ExchangeBind{Queue: "secret", Exchange: "amq.topic", BindingKey: "k"})

	ann := f.sessionWith(amqp010test.Options{User: "ann", Password: "p"})
	ann.wantQueue("secret", false)
	if r, err := amqp010test.Call[*wire.ExchangeQueryResult](ann.Session, &wire.ExchangeQuery{Name: "alt"}); err != nil || !r.NotFound {
		t.Errorf("exchange.query: %+v, %v", r, err)
	}
	if r := ann.bound(wire.ExchangeBound{Exchange: "alt", Queue: "orphans"}); !r.ExchangeNotFound || !r.QueueNotFound {
		t.Errorf("exchange.bound of hidden names: %+v", r)
	}
	byKey := wire.ExchangeBound{Exchange: "amq.topic", BindingKey: "k"}
	if !ann.bound(byKey).KeyNotMatched || guest.bound(byKey).KeyNotMatched {
		t.Error("the key of a binding must be visible only with its queue")
	}
	ann.run(&wire.QueueDeclare{Queue: "ann"}, &wire.ExchangeBind{Queue: "ann", Exchange: "amq.topic"})
	for _, name := range []string{"secret", "alt", "missing"} {
		for _, command := range []wire.Method{
			&wire.QueueDeclare{Queue: name},
			&wire.QueueDeclare{Queue: name, Passive: true},
			&wire.QueueDeclare{Queue: "ann2", AlternateExchange: name},
			&wire.QueueDelete{Queue: name},
			&wire.QueuePurge{Queue: name},
			&wire.MessageSubscribe{Queue: name},
			&wire.ExchangeDeclare{Exchange: name, Type: "topic"},
			&wire.ExchangeDeclare{Exchange: name, Passive: true},
			&wire.ExchangeDeclare{Exchange: "ann", Type: "topic", AlternateExchange: name},
			&wire.ExchangeDelete{Exchange: name},
			&wire.ExchangeBind{Queue: "ann", Exchange: name},
			&wire.ExchangeUnbind{Queue: name, Exchange: "amq.topic"},
		} {
			ann.refused(wire.UnauthorizedAccess, command)
		}
	}
}
