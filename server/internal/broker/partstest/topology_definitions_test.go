package partstest_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// example is the file that the documentation shows.
func example(t testing.TB) string {
	t.Helper()
	text, err := os.ReadFile("../../../../docs/examples/definitions/definitions.json")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestDefinitionsAreBroughtAboutAndStay(t *testing.T) { // DUR-01
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.OpenWith(t, broker.Config{NoFirstStart: true})
		f.Define(example(t), nil)
		before := coretest.Tell(f.Broker.Access())
		end(f)
		coretest.Want(t, "access", coretest.Tell(f.Broker.Access()), before)
		f.User("operator", "change me")
		f.User("shop", "shop")
		if _, ok := f.Broker.Access().User("guest"); ok {
			t.Error("there is a default user beside those of the file") // AUTH-06
		}
		vh := f.Broker.VHost("shop")
		coretest.Want(t, "policies", len(vh.Policies(false)), 2)
		coretest.Want(t, "operator policies", len(vh.Policies(true)), 1)
		c := f.ClientOf(f.User("operator", "change me"), "shop")
		if !c.Stage(c.Ch, "orders", "shop.eu.1", coretest.Persistent, "m") {
			t.Error("the binding is missing")
		}
		if !c.Stage(c.Ch, "orders", "shop.asia", coretest.Persistent, "m") {
			t.Error("the alternate exchange is missing")
		}
		c.MustFlush()
		coretest.Want(t, "ready", c.Ready("orders.eu"), 1)
		coretest.Want(t, "ready dead letters", c.Ready("dead"), 1)
	})
}

func TestDefinitionsAppliedAgainWriteNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	d := f.Define(example(t), nil)
	before := f.Broker.Log().Last()
	f.Define(example(t), nil)
	f.Define(example(t), d)
	coretest.Want(t, "last record", f.Broker.Log().Last(), before)
}

func TestDefinitionsThatAreFaultyChangeNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	for _, test := range []struct{ name, text, want string }{
		{
			"unknown names",
			`{"queues":[{"vhost":"nowhere","name":"q"}],"policies":[{"vhost":"nowhere","name":"p","pattern":"","definition":{"max-length":1}}]}`,
			`d.json:1:12: queues[0]: virtual host "nowhere" not found; add it to "vhosts"
d.json:1:56: policies[0]: virtual host "nowhere" not found; add it to "vhosts"`,
		},
		{
			"exchanges that cannot be",
			`{"exchanges":[{"vhost":"/","name":"b","type":"direct","arguments":{"alternate-exchange":5}}]}`,
			`d.json:1:15: exchanges[0]: invalid type 'long' for arg 'alternate-exchange' in exchange 'b' in vhost '/'`,
		},
		{
			"bindings that cannot be",
			`{"bindings":[{"vhost":"/","source":"amq.headers","destination":"amq.direct","destination_type":"exchange","routing_key":"","arguments":{"x-match":"some"}}]}`,
			`d.json:1:14: bindings[0]: Invalid x-match field value <<"some">>; expected all, any, all-with-x, or any-with-x`,
		},
	} {
		before := f.Broker.Log().Last()
		err := f.Broker.ApplyDefinitions(coretest.ParseDefinitions(t, test.text), nil)
		var faulty *definitions.Faults
		if !errors.As(err, &faulty) || err.Error() != test.want {
			t.Errorf("%s: got\n%v\nwant\n%s", test.name, err, test.want)
		}
		coretest.Want(t, "last record after "+test.name, f.Broker.Log().Last(), before)
	}
}

// An export of RabbitMQ names what Millrace lacks, and what lived with a connection in the bindings of it only.
func TestOnlyTheLeftoversOfAnExportAreSkipped(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	const leftovers = `"exchanges":[{"vhost":"/","name":"b","type":"fanout"},{"vhost":"/","name":"amq.rabbitmq.log","type":"topic"}],
		"queues":[{"vhost":"/","name":"q"},{"vhost":"/","name":"amq.gen-1"}],
		"bindings":[{"vhost":"/","source":"b","destination":"q","destination_type":"queue"},
			{"vhost":"/","source":"b","destination":"exclusive","destination_type":"queue"},
			{"vhost":"/","source":"internal","destination":"q","destination_type":"queue"}]}`
	const export = `{"rabbit_version":"4.2.0",`
	strict := coretest.ParseDefinitions(t, export+leftovers)
	strict.Strict = true
	before := f.Broker.Log().Last()
	for _, d := range []*definitions.Definitions{strict, coretest.ParseDefinitions(t, "{"+leftovers)} {
		err := fmt.Sprint(f.Broker.ApplyDefinitions(d, nil))
		for _, want := range []string{"'amq.rabbitmq.log' not created", "'amq.gen-1' not created", "no queue 'exclusive'", "no exchange 'internal'"} {
			if !strings.Contains(err, want) {
				t.Errorf("strict %v: %s is missing from %s", d.Strict, want, err)
			}
		}
	}
	for part, want := range map[string]string{
		`"permissions":[{"user":"nobody","vhost":"/","configure":"","write":"","read":""}]}`:                    `user "nobody" not found`,
		`"topic_permissions":[{"user":"guest","vhost":"nowhere","exchange":"amq.topic","write":"","read":""}]}`: `virtual host "nowhere" not found`,
		`"exchanges":[{"vhost":"/","name":"a","type":"x-plug-in"}]}`:                                            "unknown exchange type",
	} {
		if err := f.Broker.ApplyDefinitions(coretest.ParseDefinitions(t, export+part), nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", part, err)
		}
	}
	coretest.Want(t, "last record after refused definitions", f.Broker.Log().Last(), before)

	f.Define(export+leftovers, nil)
	c := f.Client()
	coretest.Want(t, "routed", c.Stage(c.Ch, "b", "", coretest.Persistent, "m"), true)
	c.MustFlush()
	coretest.Want(t, "ready", c.Ready("q"), 1)
}

func TestDefinitionsReadAgainRemoveWhatIsGone(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	first := f.Define(`{
		"users":[{"name":"ann","password":"a"},{"name":"bob","password":"b","limits":{"max-channels":5}}],
		"vhosts":[{"name":"/"},{"name":"v"}],
		"permissions":[{"user":"ann","vhost":"/","configure":"","write":"","read":""},{"user":"bob","vhost":"/","configure":"","write":"","read":""},
			{"user":"bob","vhost":"v","configure":"","write":"","read":""}],
		"topic_permissions":[{"user":"bob","vhost":"/","exchange":"amq.topic","write":"a","read":"b"}],
		"parameters":[{"component":"vhost-limits","vhost":"v","name":"limits","value":{"max-queues":1}},
			{"component":"operator_policy","vhost":"/","name":"p","value":{"pattern":"q","definition":{"max-length":3}}}],
		"policies":[{"vhost":"/","name":"p","pattern":"q","definition":{"max-length":2}},{"vhost":"v","name":"p","pattern":"q","definition":{"max-length":2}}],
		"queues":[{"vhost":"/","name":"q"}],"exchanges":[{"vhost":"/","name":"x","type":"fanout"}],
		"bindings":[{"vhost":"/","source":"x","destination":"q","destination_type":"queue","routing_key":""}]}`, nil)
	f.Policy("mine", amqp.Table{"max-length": int64(1)})
	f.Define(`{"users":[{"name":"bob","password":"other"}],"permissions":[{"user":"bob","vhost":"/","configure":"","write":".","read":""}],
		"policies":[{"vhost":"/","name":"new","pattern":"q","definition":{"max-length":5}}]}`, first)
	state := f.Broker.Access()
	if _, ok := state.User("ann"); ok {
		t.Error("ann is still there")
	}
	f.User("bob", "other")
	if _, ok := state.User("guest"); !ok {
		t.Error("a user is gone that the file has never had")
	}
	coretest.Want(t, "bob's limits", len(state.UserLimits("bob")), 0)
	coretest.Want(t, "v's limits", len(state.VHostLimits("v")), 0)
	coretest.Want(t, "bob may enter v", state.MayEnter("bob", "v"), false)
	for p := range state.TopicPermissions() {
		t.Errorf("topic permission %v is still there", p)
	}
	permission, _ := state.Permission("bob", "/")
	coretest.Want(t, "bob may write", permission.Write, ".")
	var names []string
	for _, p := range f.Host().Policies(false) {
		names = append(names, p.Name)
	}
	coretest.Want(t, "policies", strings.Join(names, " "), "mine new")
	coretest.Want(t, "policies of v", len(f.Broker.VHost("v").Policies(false)), 0)
	coretest.Want(t, "operator policies", len(f.Host().Policies(true)), 0)
	if !c.Stage(c.Ch, "x", "", coretest.Persistent, "m") {
		t.Error("exchange, queue or binding is gone")
	}
	c.MustFlush()
}

func TestNamesOfDefinitionsAreThoseOfClients(t *testing.T) { // EXCH-05
	t.Parallel()
	f := coretest.Open(t)
	f.Define(`{"queues":[{"vhost":"/","name":"q\r\n"}],"exchanges":[{"vhost":"/","name":"x\n","type":"fanout"}],
		"bindings":[{"vhost":"/","source":"x\n","destination":"q\n","destination_type":"queue","routing_key":""}]}`, nil)
	c := f.Client()
	coretest.Want(t, "routed", c.Stage(c.Ch, "x", "", coretest.Persistent, "m"), true)
	c.MustFlush()
	coretest.Want(t, "ready", c.Ready("q"), 1)
}

func TestDefinitionsWithoutVirtualHostsHaveTheDefaultOne(t *testing.T) { // CONN-15
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{NoFirstStart: true})
	f.Define(`{"users":[{"name":"u","password":"p"}],"permissions":[{"user":"u","vhost":"/","configure":".*","write":".*","read":".*"}]}`, nil)
	f.ClientOf(f.User("u", "p"), "/").Durable("q")
}

func TestQueuesOfDefinitionsHaveTheDefaultTypeOfTheirHost(t *testing.T) { // QUEUE-18
	t.Parallel()
	f := coretest.Open(t)
	f.Define(`{"vhosts":[{"name":"v","default_queue_type":"quorum"}],"queues":[{"vhost":"v","name":"q","arguments":{"x-delivery-limit":3}}],
		"permissions":[{"user":"guest","vhost":"v","configure":".*","write":".*","read":".*"}]}`, nil)
	f.Define(`{"vhosts":[{"name":"v","default_queue_type":"classic"}]}`, nil)
	c := f.ClientOf(f.User("guest", "guest"), "v")
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int64(3)}})
}
