package broker_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// connectAs connects a new user who may do in / what the patterns say.
func connectAs(f *coretest.Fixture, name, configure, write, read string, tags ...string) *coretest.Client {
	f.Helper()
	changeAccess(f, account(f, name, "/", configure, write, read, tags...)...)
	return f.ClientOf(f.User(name, name), "/")
}

// may describes which of the three permissions an operation needs, by trying it without each of them.
func TestWhatEachOperationNeeds(t *testing.T) { // AUTH-01, AUTH-02
	t.Parallel()
	args := func(key, value string) amqp.Table { return amqp.Table{key: value} }
	for _, test := range []struct {
		name  string
		do    func(*coretest.Client) error
		needs []string // in the order in which they are asked for: operation, kind, name
	}{
		{"declare exchange", func(c *coretest.Client) error {
			return c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout"})
		}, []string{"configure exchange x"}},
		{"declare exchange with alternate", func(c *coretest.Client) error {
			return c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", Arguments: args("alternate-exchange", "ae")})
		}, []string{"configure exchange x", "read exchange x", "write exchange ae"}},
		{"delete exchange", func(c *coretest.Client) error { return c.DeleteExchange("x", false) }, []string{"configure exchange x"}},
		{"bind exchange", func(c *coretest.Client) error { return c.BindExchange("from", "to", "", nil) }, []string{"write exchange to", "read exchange from"}},
		{"unbind exchange", func(c *coretest.Client) error { return c.UnbindExchange("from", "to", "", nil) }, []string{"write exchange to", "read exchange from"}},
		{"declare queue", func(c *coretest.Client) error {
			return coretest.ErrorOf(c.DeclareQueue(topology.QueueDeclaration{Name: "q"}))
		}, []string{"configure queue q"}},
		{"declare queue with dead letters", func(c *coretest.Client) error {
			return coretest.ErrorOf(c.DeclareQueue(topology.QueueDeclaration{Name: "q", Arguments: args("x-dead-letter-exchange", "")}))
		}, []string{"configure queue q", "read queue q", "write exchange amq.default"}},
		{"delete queue", func(c *coretest.Client) error { return coretest.ErrorOf(c.DeleteQueue("q", false, false)) }, []string{"configure queue q"}},
		{"purge", func(c *coretest.Client) error { return coretest.ErrorOf(c.Purge("q")) }, []string{"read queue q"}},
		{"bind queue", func(c *coretest.Client) error { return c.BindQueue("from", "q", "", nil) }, []string{"write queue q", "read exchange from"}},
		{"unbind queue", func(c *coretest.Client) error { return c.UnbindQueue("from", "q", "", nil) }, []string{"write queue q", "read exchange from"}},
		{"get", func(c *coretest.Client) error { return coretest.ErrorOf(c.Take("q", c.Ch, true)) }, []string{"read queue q"}},
		{"consume", func(c *coretest.Client) error { return c.Rights.MayConsume("q", nil) }, []string{"read queue q"}},
		{"publish", func(c *coretest.Client) error {
			return coretest.ErrorOf(c.Ch.Publish(coretest.Publication("x", "", coretest.Persistent)))
		}, []string{"write exchange x"}},
		{"publish to the default exchange", func(c *coretest.Client) error {
			return coretest.ErrorOf(c.Ch.Publish(coretest.Publication("", "q", coretest.Persistent)))
		}, []string{"write exchange amq.default"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			f := coretest.Open(t)
			for i, missing := range test.needs {
				var operation, kind, name string
				fmt.Sscan(missing, &operation, &kind, &name)
				patterns := map[string]string{"configure": ".*", "write": ".*", "read": ".*"}
				patterns[operation] = "^(?!" + name + "$)"
				user := fmt.Sprint("u", i)
				c := connectAs(f, user, patterns["configure"], patterns["write"], patterns["read"])
				coretest.WantError(t, test.do(c), refusal.Forbidden,
					fmt.Sprintf("%s access to %s '%s' in vhost '/' refused for user '%s'", operation, kind, name, user))
			}
			// A user with all permissions is not refused.
			c := connectAs(f, "all", ".*", ".*", ".*")
			var refused *refusal.Error
			if err := test.do(c); errors.As(err, &refused) && refused.Cause == refusal.Forbidden {
				t.Errorf("with all permissions: %v", err)
			}
		})
	}
}

func TestPassiveDeclarationNeedsAnyPermission(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	f.Client().Durable("q")
	for i, patterns := range [][3]string{{".*", "", ""}, {"", ".*", ""}, {"", "", ".*"}} {
		c := connectAs(f, fmt.Sprint("u", i), patterns[0], patterns[1], patterns[2])
		coretest.Want(t, "exists", c.Exists("q"), true)
		if err := c.DeclareExchange(topology.ExchangeDeclaration{Name: "amq.topic", Passive: true}); err != nil {
			t.Error(err)
		}
	}
	c := connectAs(f, "none", "", "", "")
	_, err := c.DeclareQueue(topology.QueueDeclaration{Name: "q", Passive: true})
	coretest.WantError(t, err, refusal.Forbidden, "access to queue 'q' in vhost '/' refused for user 'none'")
	err = c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Passive: true})
	coretest.WantError(t, err, refusal.Forbidden, "access to exchange 'x' in vhost '/' refused for user 'none'")
}

func TestGeneratedNameIsWhatPermissionIsAskedFor(t *testing.T) { // AUTH-02
	t.Parallel()
	f := coretest.Open(t)
	connectAs(f, "gen", "^amq\\.gen-", "", "").Queue(topology.QueueDeclaration{})
}

func TestNobodyMayDeclareReservedNames(t *testing.T) { // QUEUE-05
	t.Parallel()
	f := coretest.Open(t)
	_, err := connectAs(f, "ann", "", "", "").DeclareQueue(topology.QueueDeclaration{Name: "amq.q"})
	coretest.WantError(t, err, refusal.Forbidden, "queue name 'amq.q' contains reserved prefix 'amq.*'")
}

func TestPermissionCountsForTheNextPublish(t *testing.T) { // AUTH-04
	t.Parallel()
	f := coretest.Open(t)
	f.Client().Durable("q")
	c := connectAs(f, "ann", "", "amq.default", "")
	const refused = "write access to exchange 'amq.default' in vhost '/' refused for user 'ann'"
	c.Send("q", "1", "2", "3")
	changeAccess(f, access.SetPermission{Permission: access.Permission{User: "ann", VHost: "/"}})
	_, err := c.Ch.Publish(coretest.Publication("", "q", coretest.Persistent, "no"))
	coretest.WantError(t, err, refusal.Forbidden, refused)
	changeAccess(f, access.SetPermission{Permission: access.Permission{User: "ann", VHost: "/", Write: ".*"}})
	c.Send("q", "4", "5")
	changeAccess(f, access.ClearPermission{User: "ann", VHost: "/"})
	_, err = c.Ch.Publish(coretest.Publication("", "q", coretest.Persistent, "no"))
	coretest.WantError(t, err, refusal.Forbidden, refused)
	coretest.Want(t, "messages", f.Client().Ready("q"), 5)
}

func TestTopicPermissions(t *testing.T) { // AUTH-03, CC-03
	t.Parallel()
	f := coretest.Open(t)
	owner := f.Client()
	owner.Durable("q")
	owner.Exchange(topology.ExchangeDeclaration{Name: "t", Type: "topic"})
	owner.Exchange(topology.ExchangeDeclaration{Name: "d", Type: "direct"})
	c := connectAs(f, "a+n", ".*", ".*", ".*")
	for _, exchange := range []string{"t", "d"} {
		changeAccess(f, access.SetTopicPermission{Permission: access.TopicPermission{
			User: "a+n", VHost: "/", Exchange: exchange, Write: "^{username}\\.", Read: "^r\\.",
		}})
	}
	publish := func(exchange, key string, p amqp.Properties) error {
		return coretest.ErrorOf(c.Ch.Publish(coretest.Publication(exchange, key, p)))
	}
	copies := amqp.Properties{Headers: amqp.Table{"CC": []any{"a+n.x", "other"}}}
	refused := func(operation, key string) string {
		return fmt.Sprintf("%s access to topic '%s' in exchange 't' in vhost '/' refused for user 'a+n'", operation, key)
	}
	for range 2 { // what was permitted once is looked at again
		for _, err := range []error{publish("t", "a+n.1", coretest.Persistent), publish("t", "a+n.1", coretest.Persistent), publish("d", "b", coretest.Persistent), publish("amq.topic", "b", coretest.Persistent)} {
			if err != nil {
				t.Error(err)
			}
		}
		coretest.WantError(t, publish("t", "aan.1", coretest.Persistent), refusal.Forbidden, refused("write", "aan.1"))
		coretest.WantError(t, publish("t", "a+n.1", copies), refusal.Forbidden, refused("write", "other"))
	}
	if err := c.BindQueue("t", "q", "r.x", nil); err != nil {
		t.Error(err)
	}
	coretest.WantError(t, c.BindQueue("t", "q", "w.x", nil), refusal.Forbidden, refused("read", "w.x"))
	coretest.WantError(t, c.UnbindQueue("t", "q", "w.x", nil), refusal.Forbidden, refused("read", "w.x"))
	coretest.WantError(t, c.BindExchange("t", "d", "w.x", nil), refusal.Forbidden, refused("read", "w.x"))
	if err := c.BindQueue("d", "q", "w.x", nil); err != nil {
		t.Error(err)
	}
	changeAccess(f, access.ClearTopicPermissions{User: "a+n", VHost: "/"})
	if err := publish("t", "aan.1", coretest.Persistent); err != nil {
		t.Error(err)
	}
}

func TestOrderOfPublishChecks(t *testing.T) { // PUB-02
	t.Parallel()
	f := coretest.Open(t)
	f.Client().Exchange(topology.ExchangeDeclaration{Name: "t", Type: "topic"})
	c := connectAs(f, "ann", "", "^(t|nox|amq.rabbitmq.trace)$", "")
	changeAccess(f, access.SetTopicPermission{Permission: access.TopicPermission{User: "ann", VHost: "/", Exchange: "t", Write: "^ok$"}})
	// Each message has all faults of those before it, and one fewer.
	p := amqp.Properties{ReplyTo: broker.ReplyTo, Expiration: "never", UserID: "bob", Headers: amqp.Table{"CC": "no array"}}
	for _, test := range []struct {
		exchange string
		mend     func()
		cause    refusal.Cause
		text     string
	}{
		{"secret", func() {}, refusal.Forbidden, "write access to exchange 'secret' in vhost '/' refused for user 'ann'"},
		{"nox", func() {}, refusal.NotFound, "no exchange 'nox' in vhost '/'"},
		{"amq.rabbitmq.trace", func() {}, refusal.Forbidden, "cannot publish to internal exchange 'amq.rabbitmq.trace' in vhost '/'"},
		{"t", func() {}, refusal.Precondition, "fast reply consumer does not exist"},
		{"t", func() { p.ReplyTo = "" }, refusal.Precondition, "invalid expiration 'never': no_integer"},
		{"t", func() { p.Expiration = "" }, refusal.Precondition, `invalid message: {unacceptable_type_in_header,"CC",longstr}`},
		{"t", func() { p.Headers = nil }, refusal.Forbidden, "write access to topic 'key' in exchange 't' in vhost '/' refused for user 'ann'"},
	} {
		test.mend()
		_, err := c.Ch.Publish(coretest.Publication(test.exchange, "key", p))
		coretest.WantError(t, err, test.cause, test.text)
	}
	_, err := c.Ch.Publish(coretest.Publication("t", "ok", p))
	coretest.WantError(t, err, refusal.Precondition, "user_id property set to 'bob' but authenticated user was 'ann'")
	changeAccess(f, account(t, "ann", "/", "", ".*", "", access.TagImpersonator)...) // PUB-06
	if _, err := c.Ch.Publish(coretest.Publication("t", "ok", p)); err != nil {
		t.Error(err)
	}
}

func TestLimits(t *testing.T) { // LIM-01, LIM-02, LIM-03, CHAN-06, CONS-09, QUEUE-17, EXCH-12
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{Limits: access.NodeLimits{Connections: 5, Channels: 6, ConsumersPerChannel: 2, Queues: 3, Exchanges: 18}})
	changeAccess(f, coretest.PutHost("v"), coretest.PutHost("closed"),
		access.SetVHostLimits{VHost: "v", Limits: access.Limits{access.MaxConnections: 2, access.MaxQueues: 1}},
		access.SetVHostLimits{VHost: "closed", Limits: access.Limits{access.MaxConnections: 0}})
	changeAccess(f, account(t, "ann", "v", ".*", ".*", ".*")...)
	changeAccess(f, account(t, "bob", "v", ".*", ".*", ".*")...)
	changeAccess(f, access.SetUserLimits{User: "bob", Limits: access.Limits{access.MaxConnections: 1, access.MaxChannels: 2}})
	refuse := func(user, vhost, text string) {
		t.Helper()
		_, err := f.Broker.Connect(f.User(user, user), vhost, coretest.NewSink(f.Broker))
		coretest.WantError(t, err, refusal.NotAllowed, text)
	}
	refuse("guest", "closed", "access to vhost 'closed' refused for user 'guest': connection limit (0) is reached")
	refuse("guest", "v", "access to vhost 'v' refused for user 'guest'")
	bob := f.ClientOf(f.User("bob", "bob"), "v")
	refuse("bob", "v", "connection refused for user 'bob': user connection limit (1) is reached")
	bob.Channel(2)
	_, err := bob.OpenSession(3)
	coretest.WantError(t, err, refusal.NotAllowed, "number of channels opened for user 'bob' has reached the maximum allowed user limit of 2")
	f.ClientOf(f.User("ann", "ann"), "v")
	refuse("ann", "v", "access to vhost 'v' refused for user 'ann': connection limit (2) is reached")
	bob.Disconnect()
	bob = f.ClientOf(f.User("bob", "bob"), "v") // there is room again
	others := []*coretest.Client{f.Client(), f.Client(), f.Client()}
	refuse("guest", "/", "connection refused: node connection limit (5) is reached")
	others[2].Disconnect()
	others[0].Channel(2)
	others[0].Channel(3)
	_, err = bob.OpenSession(2)
	coretest.WantError(t, err, refusal.NotAllowed, "number of channels opened on node 'millrace@localhost' has reached the maximum allowed limit of 6")

	bob.Durable("q1")
	bob.Durable("q1")
	_, err = bob.DeclareQueue(topology.QueueDeclaration{Name: "q2"})
	coretest.WantError(t, err, refusal.Precondition, "cannot declare queue 'q2': queue limit in vhost 'v' (1) is reached")
	others[0].Durable("q2")
	others[0].Durable("q3")
	_, err = others[0].DeclareQueue(topology.QueueDeclaration{Name: "q4"})
	coretest.WantError(t, err, refusal.Precondition, "cannot declare queue 'q4': queue limit in cluster (3) is reached")

	// Each of three hosts has seven of its own, so none can have more.
	err = bob.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "direct"})
	coretest.WantError(t, err, refusal.Precondition, "cannot declare exchange 'x' in vhost 'v': exchange limit of 18 is reached")
	err = bob.Rights.MayConsume("q1", func() int { return 2 })
	coretest.WantError(t, err, refusal.NotAllowed, "reached maximum (2) of consumers per channel")
}

func TestDefaultQueueTypeOfAVirtualHost(t *testing.T) { // QUEUE-18
	t.Parallel()
	f := coretest.Open(t)
	quorum := access.PutVHost{VHost: access.VHost{Name: "/", DefaultQueueType: "quorum"}}
	c := f.Client()
	c.Durable("before")
	changeAccess(f, quorum)
	c.Queue(topology.QueueDeclaration{Name: "before", Durable: true, Arguments: amqp.Table{"x-queue-type": "classic"}})
	c.Durable("default")
	c.Queue(topology.QueueDeclaration{Name: "transient"})
	c.Queue(topology.QueueDeclaration{Name: "default", Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum"}})
	c.Queue(topology.QueueDeclaration{Name: "transient", Arguments: amqp.Table{"x-queue-type": "classic"}})
	_, err := c.DeclareQueue(topology.QueueDeclaration{Name: "default", Durable: true, Arguments: amqp.Table{"x-queue-type": "classic"}})
	coretest.WantError(t, err, refusal.Precondition,
		"inequivalent arg 'x-queue-type' for queue 'default' in vhost '/': received 'classic' but current is 'quorum'")
	quorum.VHost.DefaultQueueType = "classic"
	changeAccess(f, quorum) // is for later queues
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	c.Queue(topology.QueueDeclaration{Name: "default", Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum"}})
	c.MustConsume("default", queue.Consumer{Tag: "c"})
}

func TestConnectionsEndWithTheirUserOrVirtualHost(t *testing.T) { // chapter 4.5
	t.Parallel()
	f := coretest.Open(t)
	changeAccess(f, coretest.PutHost("v"))
	changeAccess(f, account(t, "ann", "v", ".*", ".*", ".*")...)
	changeAccess(f, account(t, "bob", "v", ".*", ".*", ".*")...)
	guest, ann, bob := f.Client(), f.ClientOf(f.User("ann", "ann"), "v"), f.ClientOf(f.User("bob", "bob"), "v")
	closes := func(c *coretest.Client) string {
		c.Sink.Mu.Lock()
		defer c.Sink.Mu.Unlock()
		return fmt.Sprint(c.Sink.Mu.Closes)
	}
	user := f.User("ann", "ann")
	changeAccess(f, access.DeleteUser{Name: "ann"})
	coretest.Want(t, "ann", closes(ann), "[user 'ann' is deleted]")
	_, err := f.Broker.Connect(user, "v", coretest.NewSink(f.Broker)) // was about to
	coretest.WantError(t, err, refusal.NotAllowed, "access to vhost 'v' refused for user 'ann'")
	coretest.Want(t, "bob", closes(bob), "[]")
	changeAccess(f, access.DeleteVHost{Name: "v"})
	coretest.Want(t, "bob", closes(bob), "[vhost 'v' is deleted]")
	coretest.Want(t, "guest", closes(guest), "[]")
}
