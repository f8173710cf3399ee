package partstest_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// configure applies a text as the configured file. A lenient one is that of a start with data.
func configure(f *coretest.Fixture, text string, lenient bool) error {
	f.Helper()
	d := coretest.ParseDefinitions(f, text)
	d.Configured, d.Lenient = true, lenient
	return f.Broker.ApplyDefinitions(d, nil)
}

// everyKind has an entry of each kind. Each capital word is a value in one entry.
const everyKind = `{
	"vhosts": [{"name": "/", "description": "HOST", "limits": {"max-queues": LIMIT}}, {"name": "spare", "description": "SPARE"}],
	"global_parameters": [{"name": "note", "value": "NOTE"}],
	"parameters": [
		{"vhost": "/", "component": "federation-upstream", "name": "up", "value": {"uri": "amqp://", "max-hops": HOPS}},
		{"vhost": "/", "component": "operator_policy", "name": "cap", "value": {"pattern": "^q$", "definition": {"max-length": OPERATOR}}}],
	"policies": [{"vhost": "/", "name": "cap", "pattern": "^q$", "definition": {"max-length": POLICY}}],
	"exchanges": [{"vhost": "/", "name": "x", "type": "direct", "durable": true, "arguments": {"note": "EXCHANGE"}}],
	"queues": [{"vhost": "/", "name": "q", "durable": true, "arguments": {"note": "QUEUE"}}, {"vhost": "spare", "name": "q", "durable": true}],
	"bindings": [
		{"vhost": "/", "source": "x", "destination": "q", "destination_type": "queue", "routing_key": "k"},
		{"vhost": "/", "source": "amq.direct", "destination": "q", "destination_type": "queue", "routing_key": "KEY"}]}`

// laterChanges undo the entry with a word. The function present reports whether the entry is in effect.
var laterChanges = map[string]struct {
	change  func(*coretest.Fixture)
	present func(*coretest.Fixture) bool
}{
	"HOST": {
		func(f *coretest.Fixture) { f.Define(`{"vhosts": [{"name": "/", "description": "mine"}]}`, nil) },
		func(f *coretest.Fixture) bool { v, _ := f.Broker.Access().VHost("/"); return v.Description != "mine" },
	},
	"SPARE": {
		changing(access.DeleteVHost{Name: "spare"}),
		func(f *coretest.Fixture) bool {
			h := f.Broker.VHost("spare")
			return h != nil && h.QueueNamed("q") != nil
		},
	},
	"LIMIT": {
		changing(access.SetVHostLimits{VHost: "/"}),
		func(f *coretest.Fixture) bool { return len(f.Broker.Access().VHostLimits("/")) > 0 },
	},
	"NOTE": {
		changing(access.ClearParameter{Name: "note"}),
		func(f *coretest.Fixture) bool { _, ok := f.Broker.Access().Parameter("note"); return ok },
	},
	"HOPS": {
		changing(access.ClearVHostParameter{VHost: "/", Component: "federation-upstream", Name: "up"}),
		func(f *coretest.Fixture) bool {
			_, ok := f.Broker.Access().VHostParameter("/", "federation-upstream", "up")
			return ok
		},
	},
	"OPERATOR": {
		func(f *coretest.Fixture) { f.DropPolicy("cap", true) },
		func(f *coretest.Fixture) bool { return len(f.Host().Policies(true)) > 0 },
	},
	"POLICY": {
		func(f *coretest.Fixture) {
			f.Define(`{"policies": [{"vhost": "/", "name": "cap", "pattern": "mine", "definition": {"max-length": 99}}]}`, nil)
		},
		func(f *coretest.Fixture) bool { return f.Host().Policies(false)[0].Pattern != "mine" },
	},
	"EXCHANGE": {
		func(f *coretest.Fixture) { f.Succeeds(f.Client().DeleteExchange("x", false)) },
		func(f *coretest.Fixture) bool { return countBindings(f) == 2 },
	},
	"QUEUE": {
		func(f *coretest.Fixture) { f.Client().DiscardQueue("q") },
		func(f *coretest.Fixture) bool { return f.Host().QueueNamed("q") != nil && countBindings(f) == 2 },
	},
	"KEY": {
		func(f *coretest.Fixture) { f.Succeeds(f.Client().UnbindQueue("amq.direct", "q", "1", nil)) },
		func(f *coretest.Fixture) bool { return countBindings(f) == 2 },
	},
}

func changing(c access.Change) func(*coretest.Fixture) {
	return func(f *coretest.Fixture) { f.Succeeds(f.Broker.ChangeAccess(c)) }
}

func countBindings(f *coretest.Fixture) int {
	return len(slices.Collect(f.Host().Inventory().Bindings()))
}

// version returns everyKind with the value 2 for some words, and 1 for the others.
func version(edited ...string) string {
	text := everyKind
	for word := range laterChanges {
		value := "1"
		if slices.Contains(edited, word) {
			value = "2"
		}
		text = strings.Replace(text, word, value, 1)
	}
	return text
}

func TestTheFileOverridesALaterChangeOnlyWhenItsOwnEntryChanges(t *testing.T) {
	t.Parallel()
	for word, later := range laterChanges {
		t.Run(word, func(t *testing.T) {
			t.Parallel()
			other := "NOTE"
			if word == other {
				other = "LIMIT"
			}
			f := coretest.Open(t)
			f.Succeeds(configure(f, version(), false))
			coretest.Want(t, "in effect at first", later.present(f), true)
			later.change(f)
			f.Crash()
			last := f.Broker.Log().Last()
			f.Succeeds(configure(f, version(), false))
			coretest.Want(t, "records of the same file", fmt.Sprint(f.OperationsAfter(last)), "[]")
			f.Succeeds(configure(f, version(other), false))
			coretest.Want(t, "in effect after an edit of another entry", later.present(f), false)
			f.Succeeds(configure(f, version(other, word), false))
			coretest.Want(t, "in effect after its own edit", later.present(f), true)
		})
	}
}

func TestTheFileThatAnEarlierReleaseAppliedOverridesNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	f.Define(version(), nil)
	text := sha256.Sum256([]byte(version()))
	f.Succeeds(f.Broker.ChangeAccess(f.Broker.Access().NoteApplied([]access.Fingerprint{access.Fingerprint(text[:])})...))
	laterChanges["POLICY"].change(f)
	for range 2 {
		f.Succeeds(configure(f, version(), false))
		coretest.Want(t, "the policy is reset", laterChanges["POLICY"].present(f), false)
	}
}

func TestTheFileCreatesAgainWhatTheBrokerDeletesByItself(t *testing.T) {
	t.Parallel()
	const file = `{
		"exchanges": [{"vhost": "/", "name": "x", "type": "fanout", "durable": false}],
		"queues": [
			{"vhost": "/", "name": "transient", "durable": false}, {"vhost": "/", "name": "auto", "durable": true, "auto_delete": true},
			{"vhost": "/", "name": "expiring", "durable": true, "arguments": {"x-expires": 3600000}}, {"vhost": "/", "name": "deleted", "durable": true}],
		"bindings": [
			{"vhost": "/", "source": "x", "destination": "transient", "destination_type": "queue", "routing_key": ""},
			{"vhost": "/", "source": "amq.fanout", "destination": "auto", "destination_type": "queue", "routing_key": ""},
			{"vhost": "/", "source": "amq.fanout", "destination": "expiring", "destination_type": "queue", "routing_key": ""},
			{"vhost": "/", "source": "x", "destination": "deleted", "destination_type": "queue", "routing_key": ""}]}`
	f := coretest.Open(t)
	f.Succeeds(configure(f, file, false))
	for _, name := range []string{"auto", "expiring", "deleted"} {
		f.Client().DiscardQueue(name)
	}
	f.Restart()
	f.Succeeds(configure(f, file, false))
	coretest.Want(t, "bindings", countBindings(f), 3)
	coretest.Want(t, "the durable queue returns", f.Client().Exists("deleted"), false)
}

func TestOtherPropertiesAreRefusedUnlessAClientHasReplacedTheObject(t *testing.T) {
	t.Parallel()
	const file = `{"exchanges": [{"vhost": "/", "name": "x", "type": "fanout"}]}`
	f := coretest.Open(t)
	c := f.Client()
	f.Succeeds(configure(f, file, false), c.DeleteExchange("x", false))
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "direct", Durable: true})
	f.Succeeds(configure(f, file+"\n", false))
	if err := configure(f, strings.Replace(file, "fanout", "topic", 1), false); !strings.Contains(fmt.Sprint(err), "exchange 'x' exists with other properties") {
		t.Errorf("a changed entry: %v", err)
	}
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "direct", Durable: true})
}

func TestAStartWithDataLeavesOutFaultyEntriesUntilTheyFit(t *testing.T) {
	t.Parallel()
	const file = `{
		"permissions": [{"user": "ann", "vhost": "/", "configure": "", "write": "", "read": ""}],
		"parameters": [{"vhost": "v", "component": "vhost-limits", "name": "limits", "value": {"max-queues": 9}}],
		"queues": [{"vhost": "/", "name": "other", "durable": true}, {"vhost": "v", "name": "q", "durable": true}, {"vhost": "/", "name": "fits", "durable": true}],
		"bindings": [{"vhost": "/", "source": "x", "destination": "fits", "destination_type": "queue", "routing_key": ""}]}`
	f := coretest.Open(t)
	c := f.Client()
	coretest.Want(t, "a new broker has data", f.Broker.HasData(), false)
	c.DurableWith("other", amqp.Table{"x-max-length": int32(5)})
	coretest.Want(t, "a queue is data", f.Broker.HasData(), true)
	f.Succeeds(configure(f, file, true))
	coretest.Want(t, "the sound entry is applied", c.Exists("fits"), true)

	c.DiscardQueue("other")
	c.DurableExchange("x", "fanout")
	f.Define(`{"users": [{"name": "ann", "password": "secret"}], "vhosts": [{"name": "v"}]}`, nil)
	f.Succeeds(configure(f, file, true))
	s := f.Broker.Access()
	got := fmt.Sprint(s.MayEnter("ann", "/"), len(s.VHostLimits("v")), c.Exists("other"), f.Broker.VHost("v").QueueNamed("q") != nil, countBindings(f))
	coretest.Want(t, "permission, limits, queues and binding", got, "true 1 true true 1")
}
