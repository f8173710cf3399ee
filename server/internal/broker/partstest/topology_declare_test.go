package partstest_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestQueueRedeclaration(t *testing.T) { // QUEUE-07, QUEUE-08, EXCH-06
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{
		"x-message-ttl": int32(5), "x-dead-letter-exchange": "dlx", "mine": "anything",
	}})
	args := func(change amqp.Table) amqp.Table {
		t := amqp.Table{"x-message-ttl": int32(5), "x-dead-letter-exchange": "dlx"}
		for key, value := range change {
			if t[key] = value; value == nil {
				delete(t, key)
			}
		}
		return t
	}
	for _, test := range []struct {
		name string
		d    topology.QueueDeclaration
		want string // behind "inequivalent arg "; empty: no error
	}{
		{"the same", topology.QueueDeclaration{Durable: true, Arguments: args(nil)}, ""},
		{"passive, all else differs", topology.QueueDeclaration{Passive: true, AutoDelete: true, Arguments: amqp.Table{"x-expires": int32(1)}}, ""},
		{"integers of other widths", topology.QueueDeclaration{Durable: true, Arguments: args(amqp.Table{"x-message-ttl": int64(5)})}, ""},
		{"an unknown argument", topology.QueueDeclaration{Durable: true, Arguments: args(amqp.Table{"other": true})}, ""},
		{
			"durable",
			topology.QueueDeclaration{AutoDelete: true, Arguments: args(nil)},
			"'durable' for queue 'q' in vhost '/': received 'false' but current is 'true'",
		},
		{
			"auto-delete",
			topology.QueueDeclaration{Durable: true, AutoDelete: true, Arguments: args(nil)},
			"'auto_delete' for queue 'q' in vhost '/': received 'true' but current is 'false'",
		},
		{
			"argument",
			topology.QueueDeclaration{Durable: true, Arguments: args(amqp.Table{"x-message-ttl": int32(6)})},
			"'x-message-ttl' for queue 'q' in vhost '/': received '6' but current is '5'",
		},
		{
			"argument missing",
			topology.QueueDeclaration{Durable: true, Arguments: args(amqp.Table{"x-dead-letter-exchange": nil})},
			"'x-dead-letter-exchange' for queue 'q' in vhost '/': received none but current is the value 'dlx' of type 'longstr'",
		},
		{
			"argument too many",
			topology.QueueDeclaration{Durable: true, Arguments: args(amqp.Table{"x-max-length": int32(3)})},
			"'x-max-length' for queue 'q' in vhost '/': received the value '3' of type 'signedint' but current is none",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			test.d.Name = "q"
			_, err := c.DeclareQueue(test.d)
			if test.want == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			coretest.WantError(t, err, refusal.Precondition, "inequivalent arg "+test.want)
		})
	}
}

func TestExchangeRedeclaration(t *testing.T) { // EXCH-06, EXCH-07
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Exchange(topology.ExchangeDeclaration{Name: "e", Type: "topic", Durable: true, Arguments: amqp.Table{"alternate-exchange": "ae", "mine": "x"}})
	same := amqp.Table{"alternate-exchange": "ae"}
	for _, test := range []struct {
		name string
		d    topology.ExchangeDeclaration
		want string
	}{
		{"the same", topology.ExchangeDeclaration{Type: "topic", Durable: true, Arguments: same}, ""},
		{"passive, all else differs", topology.ExchangeDeclaration{Type: "direct", Passive: true}, ""},
		{"type first", topology.ExchangeDeclaration{Type: "direct"}, "'type' for exchange 'e' in vhost '/': received 'direct' but current is 'topic'"},
		{"durable", topology.ExchangeDeclaration{Type: "topic", AutoDelete: true}, "'durable' for exchange 'e' in vhost '/': received 'false' but current is 'true'"},
		{
			"auto-delete",
			topology.ExchangeDeclaration{Type: "topic", Durable: true, AutoDelete: true, Internal: true},
			"'auto_delete' for exchange 'e' in vhost '/': received 'true' but current is 'false'",
		},
		{
			"internal",
			topology.ExchangeDeclaration{Type: "topic", Durable: true, Internal: true},
			"'internal' for exchange 'e' in vhost '/': received 'true' but current is 'false'",
		},
		{
			"alternate",
			topology.ExchangeDeclaration{Type: "topic", Durable: true},
			"'alternate-exchange' for exchange 'e' in vhost '/': received none but current is the value 'ae' of type 'longstr'",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			test.d.Name = "e"
			err := c.DeclareExchange(test.d)
			if test.want == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			coretest.WantError(t, err, refusal.Precondition, "inequivalent arg "+test.want)
		})
	}
}

func TestRefusedTopology(t *testing.T) { // chapter 27
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	c.Send("q", "m")
	c.Exchange(topology.ExchangeDeclaration{Name: "e", Type: "direct"})
	c.Bind("e", "q", "k")
	const onDefault = "operation not permitted on the default exchange"
	for _, test := range []struct {
		name  string
		do    func() error
		cause refusal.Cause
		text  string
	}{
		{
			"passive queue", func() error {
				return coretest.ErrorOf(c.DeclareQueue(topology.QueueDeclaration{Name: "noq", Passive: true}))
			},
			refusal.NotFound, "no queue 'noq' in vhost '/'",
		},
		{
			"passive queue without a name", func() error { return coretest.ErrorOf(c.DeclareQueue(topology.QueueDeclaration{Passive: true})) },
			refusal.NotFound, "no queue '' in vhost '/'",
		},
		{
			"reserved queue", func() error { return coretest.ErrorOf(c.DeclareQueue(topology.QueueDeclaration{Name: "amq.foo"})) },
			refusal.Forbidden, "queue name 'amq.foo' contains reserved prefix 'amq.*'",
		},
		{"purge", func() error { return coretest.ErrorOf(c.Purge("noq")) }, refusal.NotFound, "no queue 'noq' in vhost '/'"},
		{
			"consume", func() error { return c.Consume("noq", &queue.Consumer{Session: c.Ch.Session}, func() {}) },
			refusal.NotFound, "no queue 'noq' in vhost '/'",
		},
		{"get", func() error { return coretest.ErrorOf(c.Take("noq", c.Ch, true)) }, refusal.NotFound, "no queue 'noq' in vhost '/'"},
		{
			"delete if empty", func() error { return coretest.ErrorOf(c.DeleteQueue("q", true, true)) },
			refusal.Precondition, "queue 'q' in vhost '/' not empty",
		},
		{
			"bind to no exchange", func() error { return c.BindQueue("nox", "noq", "", nil) },
			refusal.NotFound, "no exchange 'nox' in vhost '/'",
		},
		{"bind no queue", func() error { return c.BindQueue("e", "noq", "", nil) }, refusal.NotFound, "no queue 'noq' in vhost '/'"},
		{"bind to the default exchange", func() error { return c.BindQueue("", "q", "", nil) }, refusal.Forbidden, onDefault},
		{"unbind from the default exchange", func() error { return c.UnbindQueue("", "q", "", nil) }, refusal.Forbidden, onDefault},
		{
			"bind with a bad x-match", func() error { return c.BindQueue("amq.headers", "q", "", amqp.Table{"x-match": "foo"}) },
			refusal.Precondition, `Invalid x-match field value <<"foo">>; expected all, any, all-with-x, or any-with-x`,
		},
		{
			"exchange of no type", func() error { return c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "x-nope"}) },
			refusal.Precondition, "unknown exchange type 'x-nope'",
		},
		{
			"reserved exchange", func() error { return c.DeclareExchange(topology.ExchangeDeclaration{Name: "amq.foo", Type: "direct"}) },
			refusal.Forbidden, "exchange name 'amq.foo' contains reserved prefix 'amq.*'",
		},
		{
			"default exchange", func() error { return c.DeclareExchange(topology.ExchangeDeclaration{Type: "direct"}) },
			refusal.Forbidden, onDefault,
		},
		{
			"passive default exchange", func() error { return c.DeclareExchange(topology.ExchangeDeclaration{Passive: true}) },
			refusal.Forbidden, onDefault,
		},
		{
			"passive exchange", func() error { return c.DeclareExchange(topology.ExchangeDeclaration{Name: "nox", Passive: true}) },
			refusal.NotFound, "no exchange 'nox' in vhost '/'",
		},
		{"alternate of a wrong type", func() error {
			return c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "direct", Arguments: amqp.Table{"alternate-exchange": int64(1)}})
		}, refusal.Precondition, "invalid type 'long' for arg 'alternate-exchange' in exchange 'x' in vhost '/'"},
		{
			"delete system exchange", func() error { return c.DeleteExchange("amq.direct", false) },
			refusal.Forbidden, "deletion of system exchange 'amq.direct' in vhost '/' not allowed",
		},
		{"delete default exchange", func() error { return c.DeleteExchange("", false) }, refusal.Forbidden, onDefault},
		{
			"delete if unused", func() error { return c.DeleteExchange("e", true) },
			refusal.Precondition, "exchange 'e' in vhost '/' in use",
		},
		{"bind exchanges", func() error { return c.BindExchange("nox", "e", "", nil) }, refusal.NotFound, "no exchange 'nox' in vhost '/'"},
		{"bind no exchange", func() error { return c.BindExchange("e", "nox", "", nil) }, refusal.NotFound, "no exchange 'nox' in vhost '/'"},
		{"bind the default exchange", func() error { return c.BindExchange("e", "", "", nil) }, refusal.Forbidden, onDefault},
		{"unbind the default exchange", func() error { return c.UnbindExchange("e", "", "", nil) }, refusal.Forbidden, onDefault},
	} {
		t.Run(test.name, func(t *testing.T) { coretest.WantError(t, test.do(), test.cause, test.text) })
	}
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	_, err := c.DeleteQueue("q", true, true) // if-unused is checked first (QUEUE-12)
	coretest.WantError(t, err, refusal.Precondition, "queue 'q' in vhost '/' in use")
	_, err = f.Broker.Connect(f.User("guest", "guest"), "nope", coretest.NewSink(f.Broker))
	coretest.WantError(t, err, refusal.NotAllowed, "vhost nope not found")
}

func TestWhatIsNotThereIsDeletedWithoutError(t *testing.T) { // EXCH-11, EXCH-22, QUEUE-12, QUEUE-16
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	if n, err := c.DeleteQueue("noq", true, true); n != 0 || err != nil {
		t.Errorf("delete queue: %d, %v", n, err)
	}
	for what, err := range map[string]error{
		"delete exchange": c.DeleteExchange("nox", true), "unbind from nothing": c.UnbindQueue("nox", q, "", nil),
		"unbind nothing": c.UnbindQueue("amq.direct", "noq", "", nil), "unbind no binding": c.UnbindQueue("amq.direct", q, "", nil),
		"unbind exchanges": c.UnbindExchange("nox", "nox2", "", nil),
	} {
		if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestNamesOfTheServersChoice(t *testing.T) { // QUEUE-01, QUEUE-05
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	name := c.Queue(topology.QueueDeclaration{})
	if !regexp.MustCompile(`^amq\.gen-[A-Za-z0-9_-]{22}$`).MatchString(name) {
		t.Errorf("name %q", name)
	}
	coretest.Want(t, "declared again by its name", c.Queue(topology.QueueDeclaration{Name: name}), name)
	coretest.Want(t, "line breaks", c.Queue(topology.QueueDeclaration{Name: "a\r\nb\n"}), "ab")
	if other := c.Queue(topology.QueueDeclaration{}); other == name {
		t.Error("the same name twice")
	}
}

func TestCountsOfADeclaration(t *testing.T) { // QUEUE-06
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Queue(topology.QueueDeclaration{Name: "q"})
	c.Send(q, "a", "b", "c")
	c.MustConsume(q, queue.Consumer{Tag: "c", Limit: 1})
	info, err := c.DeclareQueue(topology.QueueDeclaration{Name: "q"})
	if err != nil || info.Ready != 2 || info.Consumers != 1 {
		t.Errorf("%+v, %v; want 2 ready, 1 consumer", info, err)
	}
	n, err := c.Purge(q)
	coretest.Want(t, "purged", n, 2)
	if err != nil {
		t.Error(err)
	}
}

func TestExclusiveQueueIsItsConnectionsOwn(t *testing.T) { // QUEUE-09, QUEUE-10
	t.Parallel()
	f := coretest.Open(t)
	owner, other := f.Client(), f.Client()
	q := owner.Queue(topology.QueueDeclaration{Name: "q", Exclusive: true, Durable: true}) // stored as not durable
	text := "cannot obtain exclusive access to locked queue 'q' in vhost '/'. It could be originally declared on another " +
		"connection or the exclusive property value does not match that of the original declaration."
	for what, err := range map[string]error{
		"declare": coretest.ErrorOf(other.DeclareQueue(topology.QueueDeclaration{Name: q, Exclusive: true})),
		"bind":    other.BindQueue("amq.direct", q, "", nil),
		"unbind":  other.UnbindQueue("amq.direct", q, "", nil),
		"consume": other.Consume(q, &queue.Consumer{Session: other.Ch.Session}, func() {}),
		"get":     coretest.ErrorOf(other.Take(q, other.Ch, true)),
		"purge":   coretest.ErrorOf(other.Purge(q)),
		"delete":  coretest.ErrorOf(other.DeleteQueue(q, false, false)),
	} {
		t.Run(what, func(t *testing.T) { coretest.WantError(t, err, refusal.Locked, text) })
	}
	for _, d := range []topology.QueueDeclaration{{Passive: true}, {}, {Durable: true}} {
		d.Name = q
		_, err := other.DeclareQueue(d)
		coretest.WantError(t, err, refusal.Locked, text)
	}
	other.Send(q, "anybody may publish")
	coretest.Want(t, "got", owner.Drain(q), "anybody may publish")
	for _, d := range []topology.QueueDeclaration{{Passive: true}, {Exclusive: true}, {Exclusive: true, Durable: true}} {
		d.Name = q
		if _, err := owner.DeclareQueue(d); err != nil {
			t.Errorf("owner declares %+v: %v", d, err)
		}
	}
	two := owner.Channel(2)
	owner.MustConsume(q, queue.Consumer{Tag: "other channel", Session: two.Session})

	plain := owner.Queue(topology.QueueDeclaration{Name: "plain"})
	_, err := owner.DeclareQueue(topology.QueueDeclaration{Name: plain, Exclusive: true})
	coretest.WantError(t, err, refusal.Locked, strings.Replace(text, "'q'", "'plain'", 1))

	owner.Disconnect()
	if other.Exists(q) {
		t.Error("outlived its connection")
	}
	other.Queue(topology.QueueDeclaration{Name: q, Exclusive: true}) // the name is free at once (ERR-08)
}

func TestOwnerMustRedeclareExclusiveAsExclusive(t *testing.T) { // QUEUE-08: the owner is compared first
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Exclusive: true})
	_, err := c.DeclareQueue(topology.QueueDeclaration{Name: "q"})
	coretest.WantError(t, err, refusal.Locked,
		"cannot obtain exclusive access to locked queue 'q' in vhost '/'. It could be originally declared on another "+
			"connection or the exclusive property value does not match that of the original declaration.")
}

func TestAutoDeleteQueueGoesWithItsLastConsumer(t *testing.T) { // QUEUE-11
	t.Parallel()
	for name, leave := range map[string]func(*coretest.Client, *queue.Consumer){
		"cancel":        func(c *coretest.Client, consumer *queue.Consumer) { c.CancelConsumer(consumer) },
		"channel close": func(c *coretest.Client, _ *queue.Consumer) { c.Ch.Close() },
		"connection":    func(c *coretest.Client, _ *queue.Consumer) { c.Disconnect() },
	} {
		t.Run(name, func(t *testing.T) {
			f := coretest.Open(t)
			c, watcher := f.Client(), f.Client()
			q := watcher.Queue(topology.QueueDeclaration{Name: "q", AutoDelete: true, Durable: true})
			other := watcher.MustConsume(q, queue.Consumer{Tag: "other"})
			watcher.CancelConsumer(other)
			if watcher.Exists(q) {
				t.Fatal("there after its only consumer left")
			}
			watcher.Queue(topology.QueueDeclaration{Name: "q", AutoDelete: true, Durable: true})
			if found, err := watcher.Take(q, watcher.Ch, true); found || err != nil {
				t.Fatalf("get: %v, %v", found, err)
			}
			if !watcher.Exists(q) {
				t.Fatal("gone after a get")
			}
			leave(c, c.MustConsume(q, queue.Consumer{Tag: "c"}))
			if watcher.Exists(q) {
				t.Error("there after its last consumer left")
			}
			coretest.Want(t, "cancels to who left", c.Sink.Cancels(), "")
		})
	}
}

func TestAutoDeleteExchangeGoesWithItsLastBinding(t *testing.T) { // EXCH-10
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", AutoDelete: true})
	passive := func() error { return c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Passive: true}) }
	if err := passive(); err != nil {
		t.Fatal(err)
	}
	q := c.Durable("q")
	c.Bind("x", q, "")
	c.DiscardQueue(q)
	coretest.WantError(t, passive(), refusal.NotFound, "no exchange 'x' in vhost '/'")
}
