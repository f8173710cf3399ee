package protocoltest_test

import (
	"encoding/json"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/rig"
)

func durable(name string, args object) *wire.QueueDeclare {
	return &wire.QueueDeclare{Queue: name, Durable: true, Arguments: wire.MapOf(args)}
}

// keyed returns a message for each body, whose first letter is its header "k".
func keyed(queue string, bodies ...string) (messages []*amqp010test.Message) {
	for _, body := range bodies {
		messages = append(messages, amqp010test.Persistent("", queue, body).WithHeaders(object{"k": body[:1]}))
	}
	return messages
}

func declareQpidQueues(s *session) {
	s.run(
		durable("count", object{"qpid.max_count": "2", "qpid.max_size": "0"}),
		durable("ring", object{"qpid.max_size": 2, "qpid.policy_type": "ring"}),
		durable("levels", object{"x-qpid-priorities": 3}),
		durable("priority ring", object{"qpid.priorities": 10, "qpid.policy_type": "ring", "qpid.max_count": 2}),
		durable("last", object{"qpid.last_value_queue_key": []byte("k")}),
		durable("groups", object{"qpid.group_header_key": "k", "qpid.shared_msg_group": 1}),
	)
}

func checkQpidQueues(t *testing.T, s *session) {
	t.Helper()
	s.publish("count", "a", "b")
	if err := s.another().Publish(amqp010test.Transient("", "count", "c")); amqp010test.ErrorCode(err) != wire.ResourceLimitExceeded {
		t.Errorf("publish to a full queue: %v", err)
	}
	s.publish("ring", "a", "b", "c")
	s.wantMessages("ring", "b", "c")
	must(t, s.Publish(prioritized("levels", 0, 3, 2, 4, 5, 9)...))
	s.wantMessages("levels", "5", "9", "4", "0", "3", "2")
	must(t, s.Publish(prioritized("priority ring", 9, 1, 5, 2)...))
	s.wantMessages("priority ring", "9", "5")
	must(t, s.Publish(keyed("last", "a1", "b1", "a2")...))
	s.wantMessages("last", "b1", "a2")
	must(t, s.Publish(keyed("groups", "a1", "a2", "b1")...))
	_, err := s.Fetch("groups", 1)
	must(t, err)
	s.another().wantMessages("groups", "b1")
}

func TestQpidsArgumentsSurviveARestartAndAnImport(t *testing.T) {
	f := setUpEntities(t)
	declareQpidQueues(f.session())
	var definitions json.RawMessage
	f.API().Call(t, "GET", "/api/definitions", nil, &definitions)
	f.restart()
	s := f.session()
	checkQpidQueues(t, s)
	if got := s.query("count").Arguments.Decode()["qpid.max_count"]; got != "2" {
		t.Errorf("queue.query has qpid.max_count = %v", got)
	}

	other := &entityFixture{rig.Start(t, rig.Options{}), t}
	other.API().Call(t, "POST", "/api/definitions", definitions, nil)
	checkQpidQueues(t, other.session())
}

func TestQpidsArgumentsWorkWithAnyDefaultQueueType(t *testing.T) {
	f := setUpEntities(t)
	for _, kind := range []string{"quorum", "stream"} {
		f.put("vhosts/"+kind, object{"default_queue_type": kind})
		f.put("permissions/"+kind+"/guest", object{"configure": ".*", "write": ".*", "read": ".*"})
		s := f.sessionWith(amqp010test.Options{VHost: kind})
		declareQpidQueues(s)
		checkQpidQueues(t, s)
		s.run(durable("plain", nil), &wire.QueueDeclare{Queue: "own", Durable: true, Exclusive: true})
		for name, want := range map[string]string{"plain": kind, "own": "classic", "levels": "classic"} {
			var shown struct{ Type string }
			f.API().Call(t, "GET", "/api/queues/"+kind+"/"+name, nil, &shown)
			if shown.Type != want {
				t.Errorf("queue %s has the type %s, want %s", name, shown.Type, want)
			}
		}
	}
}

func TestPoliciesAndOtherClientsShareAQueue(t *testing.T) {
	f := setUpEntities(t)
	s := f.session()
	s.declareAlternate()
	declaration := durable("q", object{"qpid.max_count": 5, "qpid.policy_type": "ring"})
	declaration.AlternateExchange = "alt"
	s.run(declaration)
	f.put("queues/%2F/q", object{"durable": true, "arguments": object{"x-max-length": 5, "x-overflow": "drop-head", "x-dead-letter-exchange": "alt"}})
	f.put("policies/%2F/short", object{"pattern": "^q$", "definition": object{"max-length": 1}})
	s.publish("q", "dropped", "kept")
	s.wantMessages("q", "kept")
	s.run(&wire.QueueDelete{Queue: "q"})
	s.wantMessages("orphans", "dropped", "kept")
}

func TestInvalidArgumentsDeclareNothing(t *testing.T) {
	s := setUpEntities(t).session()
	for _, args := range []object{
		{"qpid.max_count": -1},
		{"qpid.max_count": "2.5"},
		{"qpid.max_size": 3.0},
		{"qpid.max_size": "many"},
		{"qpid.policy_type": "self-destruct"},
		{"qpid.priorities": true},
		{"qpid.auto_delete_timeout": -1},
		{"qpid.last_value_queue_key": 1},
		{"qpid.group_header_key": "k", "qpid.priorities": 10},
		{"qpid.group_header_key": "k", "qpid.last_value_queue_key": "k"},
		{"x-min-priority": 3},
	} {
		s.refused(wire.InvalidArgument, durable("q", args))
	}
	s.wantQueue("q", false)
}

func TestAutoDeleteTimeoutOutlastsTheSession(t *testing.T) {
	s := setUpEntities(t).session()
	owner := s.another()
	owner.run(&wire.QueueDeclare{Queue: "q", Exclusive: true, AutoDelete: true, Arguments: wire.MapOf(object{"qpid.auto_delete_timeout": 3600})})
	owner.wantMessages("q")
	must(t, owner.Detach())
	if r := s.query("q"); !r.AutoDelete || r.Exclusive || r.Arguments.Decode()["x-expires"] != int64(3_600_000) {
		t.Errorf("queue.query: %+v with %v", r, r.Arguments.Decode())
	}
}

func TestNoLocalDropsWhatTheOwnersConnectionPublishes(t *testing.T) {
	f := setUpEntities(t)
	owner, stranger := f.session(), f.session()
	noLocal := wire.MapOf(object{"no-local": "true"})
	owner.run(&wire.QueueDeclare{Queue: "owned", Exclusive: true, Arguments: noLocal}, &wire.QueueDeclare{Queue: "shared", Arguments: noLocal})
	owner.publish("shared", "before")
	owner.run(&wire.MessageSubscribe{Queue: "shared", Destination: "d", Exclusive: true})
	for _, name := range []string{"owned", "shared"} {
		owner.another().publish(name, "local")
		stranger.publish(name, "remote")
	}
	owner.run(&wire.MessageCancel{Destination: "d"})
	owner.publish("shared", "after")
	owner.wantMessages("owned", "remote")
	owner.wantMessages("shared", "before", "remote", "after")
}
