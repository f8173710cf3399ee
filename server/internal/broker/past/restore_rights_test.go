package past_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// addTenant creates a user without tags, who may configure and write everything and read what a pattern matches.
func addTenant(f *coretest.Fixture, name, read string) *coretest.Client {
	f.Helper()
	hash, err := access.HashPassword(strings.NewReader("salt"), access.SHA256, name)
	coretest.Want(f, "hash", err, nil)
	coretest.Want(f, "add user", f.Broker.ChangeAccess(access.PutUser{User: access.User{Name: name, PasswordHash: hash, Hashing: access.SHA256}}), nil)
	letRead(f, name, read)
	return tenant(f, name)
}

func letRead(f *coretest.Fixture, user, pattern string) {
	f.Helper()
	permission := access.Permission{User: user, VHost: "/", Configure: ".*", Write: ".*", Read: pattern}
	coretest.Want(f, "permit", f.Broker.ChangeAccess(access.SetPermission{Permission: permission}), nil)
}

func letReadTopics(f *coretest.Fixture, user, pattern string) {
	f.Helper()
	permission := access.TopicPermission{User: user, VHost: "/", Exchange: "amq.topic", Write: ".*", Read: pattern}
	coretest.Want(f, "permit topics", f.Broker.ChangeAccess(access.SetTopicPermission{Permission: permission}), nil)
}

func tenant(f *coretest.Fixture, name string) *coretest.Client {
	return f.ClientOf(f.User(name, name), "/")
}

func wantRefusalWith(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want a refusal with %q", err, text)
	}
}

func TestUndoGivesNothingToAnotherUsersQueue(t *testing.T) {
	for name, interrupt := range map[string]func(*coretest.Fixture){
		"restart": (*coretest.Fixture).Restart,
		"rebuild": func(f *coretest.Fixture) { f.Restart(); f.Crash(coretest.LoseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			f := coretest.WithHistory(t).F
			ann, bob := addTenant(f, "ann", ".*"), addTenant(f, "bob", ".*")
			for _, name := range []string{"own", "taken", "by admin", "by new ann"} {
				ann.Send(ann.Durable(name), "secret")
				ann.DiscardQueue(name)
			}
			ann.Durable("own")
			bob.Durable("taken")
			f.Client().Durable("by admin")
			coretest.Want(t, "delete user", f.Broker.ChangeAccess(access.DeleteUser{Name: "ann"}), nil)
			addTenant(f, "ann", ".*").Durable("by new ann")
			interrupt(f)

			admin := f.Client()
			for _, name := range []string{"own", "by admin"} {
				admin.UndoLast(name, past.Deletion)
				coretest.Want(t, name, admin.Drain(name), "secret")
			}
			for _, name := range []string{"taken", "by new ann"} {
				_, err := admin.Undo(past.Query{Queue: name}, false)
				wantRefusalWith(t, err, "a queue of another user")
				coretest.Want(t, name, admin.Ready(name), 0)
				_, err = admin.ForceUndo(past.Query{Queue: name}, false)
				coretest.Want(t, "forced", fmt.Sprint(admin.Ready(name), err), fmt.Sprint(1, nil))
			}
		})
	}
}

func TestUndoGivesNothingToAnExclusiveQueue(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("q"), "m")
	c.DiscardQueue("q")
	c.F.Client().Queue(topology.QueueDeclaration{Name: "q", Exclusive: true})
	_, err := c.Undo(past.Query{Queue: "q"}, false)
	wantRefusalWith(t, err, "an exclusive queue now has that name")
}

func TestUndoBindsToNoOtherUsersExchange(t *testing.T) {
	admin := coretest.WithHistory(t)
	f := admin.F
	ann, bob := addTenant(f, "ann", ".*"), addTenant(f, "bob", ".*")
	declarers := map[string]*coretest.Client{"own": ann, "taken": bob, "unreadable": admin}
	ann.Durable("q")
	for name := range declarers {
		ann.DurableExchange(name, "fanout")
		ann.Bind(name, "q", "")
	}
	ann.DiscardQueue("q")
	for name, by := range declarers {
		coretest.Want(t, "delete", ann.DeleteExchange(name, false), nil)
		by.DurableExchange(name, "fanout")
	}
	letRead(f, "ann", "^(q|own|taken)$")
	forced, err := admin.ForceUndo(past.Query{Queue: "q"}, true)
	coretest.Want(t, "forced", fmt.Sprint(forced.Bound, forced.Withheld, err), fmt.Sprint(3, 0, nil))
	coretest.Want(t, "withheld", admin.UndoLast("q", past.Deletion).Withheld, 2)
	for name := range declarers {
		admin.Post(name, "", coretest.Persistent, name)
	}
	coretest.Want(t, "messages", admin.Drain("q"), "own")
}

func TestUndoneExchangeLacksThePastOfOneInBetween(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", Durable: true, AutoDelete: true})
	c.DurableBound("x", "q", "")
	c.Post("x", "", coretest.Persistent, "own")
	c.DiscardQueue("q")
	c.DurableExchange("x", "fanout")
	c.Post("x", "", coretest.Persistent, "foreign")
	coretest.Want(t, "delete", c.DeleteExchange("x", false), nil)
	c.UndoLast("q", past.Deletion)
	coretest.Want(t, "left by a rescue", c.RescueAll().Left, 1)
	backfill(c, "x", "late", "")
	coretest.Want(t, "backfill", c.Drain("late"), "own")
}

func TestRescueGivesNothingToAnotherUsersQueue(t *testing.T) {
	admin := coretest.WithHistory(t)
	ann, bob := addTenant(admin.F, "ann", ".*"), addTenant(admin.F, "bob", ".*")
	for _, name := range []string{"own", "taken"} {
		ann.DiscardQueue(ann.Durable(name))
	}
	for _, name := range []string{"own", "taken", "new"} {
		ann.Post("", name, coretest.Persistent, "m")
	}
	ann.Durable("own")
	bob.Durable("taken")
	bob.Durable("new")
	found := admin.RescueAll()
	coretest.Want(t, "left and withheld", fmt.Sprint(found.Left, found.Withheld), "1 1")
	coretest.Want(t, "messages", fmt.Sprint(admin.Ready("own"), admin.Ready("taken"), admin.Ready("new")), "1 0 1")
	_, err := admin.Rescue(topology.RescueRequest{Wanted: coretest.EveryMessage, Force: true})
	coretest.Want(t, "forced", fmt.Sprint(admin.Ready("taken"), err), fmt.Sprint(1, nil))
}

func TestBackfillReachesBehindABindingOnlyWithPermission(t *testing.T) {
	admin := coretest.WithHistory(t)
	ann, bob := addTenant(admin.F, "ann", ".*"), addTenant(admin.F, "bob", "^(orders|bob)")
	admin.DurableExchange("private", "fanout")
	ann.DurableExchange("orders", "fanout")
	coretest.Want(t, "bind", admin.BindExchange("private", "orders", "", nil), nil)
	admin.Post("private", "", coretest.Persistent, "before")
	coretest.Want(t, "delete", ann.DeleteExchange("orders", false), nil)
	bob.DurableExchange("orders", "fanout")
	coretest.Want(t, "bind", admin.BindExchange("private", "orders", "", nil), nil)
	admin.Post("private", "", coretest.Persistent, "after")
	backfill(bob, "orders", "bob", "")
	coretest.Want(t, "without permission", bob.Drain("bob"), "after")
	backfill(ann, "orders", "ann", "")
	coretest.Want(t, "with permission", ann.Drain("ann"), "before after")
}

func TestRestoresCheckTheTopicOfEachMessage(t *testing.T) {
	admin := coretest.WithHistory(t)
	f := admin.F
	bob := addTenant(f, "bob", ".*")
	admin.Post("amq.topic", "public.a", coretest.Persistent, "public")
	admin.Post("amq.topic", "secret.a", coretest.Persistent, "secret")
	admin.Post("amq.topic", "secret.a", amqp.Properties{Headers: amqp.Table{"BCC": []any{"public.b"}}}, "copied")
	var p message.Message
	m := message.MQTT{QoS: 1, Topic: []byte("secret.v1/a")}
	coretest.Want(t, "convert", m.Message(&p, "amq.topic", []byte("mqtt"), time.Now().UnixMilli(), ""), nil)
	_, err := admin.Ch.Publish(&p)
	coretest.Want(t, "publish", err, nil)
	admin.MustFlush()

	letReadTopics(f, "bob", `^(#|\*\.|public\.)`)
	backfill(bob, "amq.topic", "all", "#")
	coretest.Want(t, "backfill", bob.Drain("all"), "public copied")
	backfill(bob, "amq.topic", "narrow", "*.a")
	coretest.Want(t, "backfill that only a forbidden key matches", bob.Drain("narrow"), "public")
	bob.DurableExchange("own", "fanout")
	coretest.Want(t, "bind", bob.BindExchange("amq.topic", "own", "#", nil), nil)
	backfill(bob, "own", "behind", "")
	coretest.Want(t, "backfill behind another exchange", bob.Drain("behind"), "public copied")
	coretest.Want(t, "bind", bob.BindQueue("amq.topic", bob.Durable("rescued"), "#", amqp.Table{"x-rescue": true}), nil)
	coretest.Want(t, "rescue by a binding", bob.Drain("rescued"), "public copied")
	found, err := bob.Rescue(topology.RescueRequest{Wanted: coretest.EveryMessage, DryRun: true})
	coretest.Want(t, "rescue", fmt.Sprint(len(found.ByQueue), found.Forbidden, err), fmt.Sprint(0, 2, nil))
}

// Time stands still in the bubble, so a message shares its millisecond with the grant unless the broker parts them.
func TestHistoryBeginsExactlyAtTheGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		admin := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 30, KeepUnroutable: true}).Client()
		admin.Post("amq.fanout", "", coretest.Persistent, "before")
		bob := addTenant(admin.F, "bob", ".*")
		admin.Post("amq.fanout", "", coretest.Persistent, "after")
		backfill(bob, "amq.fanout", "late", "")
		coretest.Want(t, "backfill", bob.Drain("late"), "after")
	})
}

func TestAFormerAdministratorKeepsTheHistorySinceTheGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		admin := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 30, KeepUnroutable: true}).Client()
		admin.Post("amq.fanout", "", coretest.Persistent, "after")
		guest, _ := admin.F.Broker.Registry().Access().User("guest")
		guest.Tags = nil
		coretest.Want(t, "demote", admin.F.Broker.ChangeAccess(access.PutUser{User: guest}), nil)
		backfill(admin, "amq.fanout", "late", "")
		coretest.Want(t, "backfill", admin.Drain("late"), "after")
	})
}

func TestBackfillKeepsToTheMemoryOfItsHost(t *testing.T) {
	c := coretest.WithHistory(t)
	const messages = 20_000
	for range messages {
		c.Stage(c.Ch, "amq.fanout", "", coretest.Persistent, "m")
		if c.Full() {
			c.MustFlush()
		}
	}
	c.MustFlush()
	memory := c.VHost().Memory.Clients
	before, _ := memory.Usage()
	coretest.Want(t, "limit", c.F.Broker.ChangeAccess(access.SetVHostLimits{VHost: "/", Limits: access.Limits{access.MaxClientMemory: before + 256<<10}}), nil)
	err := c.BindQueue("amq.fanout", c.Durable("q"), "", amqp.Table{"x-backfill-from": "first"})
	wantRefusalWith(t, err, string(access.MaxClientMemory))
	coretest.Want(t, "bind", c.BindQueue("amq.fanout", "q", "", amqp.Table{"x-backfill-from": int64(c.F.Broker.Log().Last()) - 1000}), nil)
	after, _ := memory.Usage()
	coretest.Want(t, "memory in use", after, before)
	coretest.Want(t, "a part was backfilled", c.Ready("q") > 0, true)
}

func TestWaitingBackfillsAreLimitedAndLoseWithdrawnRights(t *testing.T) {
	admin := coretest.WithHistory(t)
	f := admin.F
	admin.Post("amq.fanout", "", coretest.Persistent, "secret")
	addTenant(f, "bob", ".*").Durable("q")
	clients := make([]*coretest.Client, topology.MaxSearches+1)
	for i := range clients {
		clients[i] = tenant(f, "bob")
	}
	release := f.Broker.Internals().Store.KeepHistory()
	results := make(chan error)
	for _, c := range clients {
		go func() { results <- c.BindQueue("amq.fanout", "q", "", amqp.Table{"x-backfill-from": "first"}) }()
	}
	first := <-results
	letRead(f, "bob", "^q$")
	release()
	for range topology.MaxSearches {
		if err := <-results; err == nil || !strings.Contains(err.Error(), "read access to exchange") {
			t.Errorf("a backfill that waited: %v", err)
		}
	}
	wantRefusalWith(t, first, "limit of 128 concurrent backfills")
	coretest.Want(t, "messages", admin.Ready("q"), 0)
}
