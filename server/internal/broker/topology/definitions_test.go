package topology_test

import (
	"errors"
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
func TestWhatABrokerLacksIsSkippedAndNamed(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	const text = `{"vhosts":[{"name":"/"},{"name":"v"}],
		"permissions":[{"user":"nobody","vhost":"/","configure":"","write":"","read":""},{"user":"guest","vhost":"nowhere","configure":"","write":"","read":""},
			{"user":"guest","vhost":"v","configure":".*","write":".*","read":".*"}],
		"topic_permissions":[{"user":"nobody","vhost":"/","exchange":"amq.topic","write":"","read":""}],
		"exchanges":[{"vhost":"/","name":"a","type":"x-plug-in"},{"vhost":"/","name":"b","type":"fanout"},{"vhost":"/","name":"amq.rabbitmq.log","type":"topic"}],
		"queues":[{"vhost":"/","name":"q"},{"vhost":"/","name":"amq.gen-1"}],
		"bindings":[{"vhost":"/","source":"b","destination":"q","destination_type":"queue","routing_key":""},
			{"vhost":"/","source":"b","destination":"exclusive","destination_type":"queue","routing_key":""},
			{"vhost":"/","source":"internal","destination":"q","destination_type":"queue","routing_key":""},
			{"vhost":"/","source":"b","destination":"a","destination_type":"exchange","routing_key":""}]}`
	strict := coretest.ParseDefinitions(t, text)
	strict.Strict = true
	before := f.Broker.Log().Last()
	err := f.Broker.ApplyDefinitions(strict, nil)
	const wanted = `d.json:2:18: permissions[0]: user "nobody" not found
d.json:2:84: permissions[1]: virtual host "nowhere" not found
d.json:4:24: topic_permissions[0]: user "nobody" not found
d.json:5:16: exchanges[0]: unknown exchange type 'x-plug-in'
d.json:5:101: exchanges[2]: exchange 'amq.rabbitmq.log' not created: the prefix amq. is reserved
d.json:6:38: queues[1]: queue 'amq.gen-1' not created: the prefix amq. is reserved
d.json:8:4: bindings[1]: no queue 'exclusive' in vhost '/'
d.json:9:4: bindings[2]: no exchange 'internal' in vhost '/'
d.json:10:4: bindings[3]: no exchange 'a' in vhost '/'`
	if err == nil || err.Error() != wanted {
		t.Errorf("strict: got\n%v\nwant\n%s", err, wanted)
	}
	coretest.Want(t, "last record after strict definitions", f.Broker.Log().Last(), before)

	f.Define(text, nil)
	coretest.Want(t, "guest may enter v", f.Broker.Access().MayEnter("guest", "v"), true)
	c := f.Client()
	coretest.Want(t, "routed", c.Stage(c.Ch, "b", "", coretest.Persistent, "m"), true)
	c.MustFlush()
	coretest.Want(t, "ready", c.Ready("q"), 1)
	if err := c.DeclareExchange(topology.ExchangeDeclaration{Name: "a", Passive: true}); err == nil {
		t.Error("an exchange of a plug-in was made")
	}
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

func TestDefinitionsLeaveWhatExistsAsItIs(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-max-length": int64(1)}})
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "direct"})
	f.Define(`{"queues":[{"vhost":"/","name":"q","durable":false}],
		"exchanges":[{"vhost":"/","name":"x","type":"fanout"},{"vhost":"/","name":"amq.topic","type":"topic"},{"vhost":"/","name":"amq.rabbitmq.log","type":"topic"}],
		"bindings":[{"vhost":"/","source":"x","destination":"q","destination_type":"queue","routing_key":"k"}]}`, nil)
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-max-length": int64(1)}})
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "direct"})
	coretest.Want(t, "routed", c.Stage(c.Ch, "x", "k", coretest.Persistent, "m"), true)
	if err := c.DeclareExchange(topology.ExchangeDeclaration{Name: "amq.rabbitmq.log", Passive: true}); err == nil {
		t.Error("a name of the broker's own was taken from a file")
	}
	c.MustFlush()
}

// A name has no line breaks, wherever it comes from: nobody could use it.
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
