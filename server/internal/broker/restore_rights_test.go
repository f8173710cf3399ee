package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// addTenant creates a user without tags, who may configure and write everything and read what a pattern matches.
func (f *fixture) addTenant(name, read string) *client {
	f.Helper()
	hash, err := access.HashPassword(strings.NewReader("salt"), access.SHA256, name)
	want(f, "hash", err, nil)
	want(f, "add user", f.broker.ChangeAccess(access.PutUser{User: access.User{Name: name, PasswordHash: hash, Hashing: access.SHA256}}), nil)
	f.letRead(name, read)
	return f.tenant(name)
}

func (f *fixture) letRead(user, pattern string) {
	f.Helper()
	permission := access.Permission{User: user, VHost: "/", Configure: ".*", Write: ".*", Read: pattern}
	want(f, "permit", f.broker.ChangeAccess(access.SetPermission{Permission: permission}), nil)
}

func (f *fixture) letReadTopics(user, pattern string) {
	f.Helper()
	permission := access.TopicPermission{User: user, VHost: "/", Exchange: "amq.topic", Write: ".*", Read: pattern}
	want(f, "permit topics", f.broker.ChangeAccess(access.SetTopicPermission{Permission: permission}), nil)
}

func (f *fixture) tenant(name string) *client { return f.clientOf(f.user(name, name), "/") }

func wantRefusalWith(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want a refusal with %q", err, text)
	}
}

func everyMessage(_, _ []byte) bool { return true }

func TestUndoGivesNothingToAnotherUsersQueue(t *testing.T) {
	for name, interrupt := range map[string]func(*fixture){
		"restart": (*fixture).restart,
		"rebuild": func(f *fixture) { f.restart(); f.crash(loseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			f := withHistory(t).f
			ann, bob := f.addTenant("ann", ".*"), f.addTenant("bob", ".*")
			for _, name := range []string{"own", "taken", "by admin", "by new ann"} {
				ann.send(ann.durable(name), "secret")
				ann.discardQueue(name)
			}
			ann.durable("own")
			bob.durable("taken")
			f.client().durable("by admin")
			want(t, "delete user", f.broker.ChangeAccess(access.DeleteUser{Name: "ann"}), nil)
			f.addTenant("ann", ".*").durable("by new ann")
			interrupt(f)

			admin := f.client()
			for _, name := range []string{"own", "by admin"} {
				admin.undoLast(name, past.Deletion)
				want(t, name, admin.drain(name), "secret")
			}
			for _, name := range []string{"taken", "by new ann"} {
				_, err := admin.Undo(past.Query{Queue: name}, false)
				wantRefusalWith(t, err, "a queue of another user")
				want(t, name, admin.ready(name), 0)
				_, err = admin.ForceUndo(past.Query{Queue: name}, false)
				want(t, "forced", fmt.Sprint(admin.ready(name), err), fmt.Sprint(1, nil))
			}
		})
	}
}

func TestUndoGivesNothingToAnExclusiveQueue(t *testing.T) {
	c := withHistory(t)
	c.send(c.durable("q"), "m")
	c.discardQueue("q")
	c.f.client().queue(topology.QueueDeclaration{Name: "q", Exclusive: true})
	_, err := c.Undo(past.Query{Queue: "q"}, false)
	wantRefusalWith(t, err, "an exclusive queue now has that name")
}

func TestUndoBindsToNoOtherUsersExchange(t *testing.T) {
	admin := withHistory(t)
	f := admin.f
	ann, bob := f.addTenant("ann", ".*"), f.addTenant("bob", ".*")
	declarers := map[string]*client{"own": ann, "taken": bob, "unreadable": admin}
	ann.durable("q")
	for name := range declarers {
		ann.durableExchange(name, "fanout")
		ann.bind(name, "q", "")
	}
	ann.discardQueue("q")
	for name, by := range declarers {
		want(t, "delete", ann.DeleteExchange(name, false), nil)
		by.durableExchange(name, "fanout")
	}
	f.letRead("ann", "^(q|own|taken)$")
	forced, err := admin.ForceUndo(past.Query{Queue: "q"}, true)
	want(t, "forced", fmt.Sprint(forced.Bound, forced.Withheld, err), fmt.Sprint(3, 0, nil))
	want(t, "withheld", admin.undoLast("q", past.Deletion).Withheld, 2)
	for name := range declarers {
		admin.post(name, "", persistent, name)
	}
	want(t, "messages", admin.drain("q"), "own")
}

func TestUndoneExchangeLacksThePastOfOneInBetween(t *testing.T) {
	c := withHistory(t)
	c.exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", Durable: true, AutoDelete: true})
	c.durableBound("x", "q", "")
	c.post("x", "", persistent, "own")
	c.discardQueue("q")
	c.durableExchange("x", "fanout")
	c.post("x", "", persistent, "foreign")
	want(t, "delete", c.DeleteExchange("x", false), nil)
	c.undoLast("q", past.Deletion)
	want(t, "left by a rescue", c.rescueAll().Left, 1)
	c.backfill("x", "late", "")
	want(t, "backfill", c.drain("late"), "own")
}

func TestRescueGivesNothingToAnotherUsersQueue(t *testing.T) {
	admin := withHistory(t)
	ann, bob := admin.f.addTenant("ann", ".*"), admin.f.addTenant("bob", ".*")
	for _, name := range []string{"own", "taken"} {
		ann.discardQueue(ann.durable(name))
	}
	for _, name := range []string{"own", "taken", "new"} {
		ann.post("", name, persistent, "m")
	}
	ann.durable("own")
	bob.durable("taken")
	bob.durable("new")
	found := admin.rescueAll()
	want(t, "left and withheld", fmt.Sprint(found.Left, found.Withheld), "1 1")
	want(t, "messages", fmt.Sprint(admin.ready("own"), admin.ready("taken"), admin.ready("new")), "1 0 1")
	_, err := admin.Rescue(topology.RescueRequest{Wanted: everyMessage, Force: true})
	want(t, "forced", fmt.Sprint(admin.ready("taken"), err), fmt.Sprint(1, nil))
}

func TestBackfillReachesBehindABindingOnlyWithPermission(t *testing.T) {
	admin := withHistory(t)
	ann, bob := admin.f.addTenant("ann", ".*"), admin.f.addTenant("bob", "^(orders|bob)")
	admin.durableExchange("private", "fanout")
	ann.durableExchange("orders", "fanout")
	want(t, "bind", admin.BindExchange("private", "orders", "", nil), nil)
	admin.post("private", "", persistent, "before")
	want(t, "delete", ann.DeleteExchange("orders", false), nil)
	bob.durableExchange("orders", "fanout")
	want(t, "bind", admin.BindExchange("private", "orders", "", nil), nil)
	admin.post("private", "", persistent, "after")
	bob.backfill("orders", "bob", "")
	want(t, "without permission", bob.drain("bob"), "after")
	ann.backfill("orders", "ann", "")
	want(t, "with permission", ann.drain("ann"), "before after")
}

func TestRestoresCheckTheTopicOfEachMessage(t *testing.T) {
	admin := withHistory(t)
	f := admin.f
	admin.post("amq.topic", "public.a", persistent, "public")
	admin.post("amq.topic", "secret.a", persistent, "secret")
	admin.post("amq.topic", "secret.a", amqp.Properties{Headers: amqp.Table{"BCC": []any{"public.b"}}}, "copied")
	var p message.Message
	m := message.MQTT{QoS: 1, Topic: []byte("secret.v1/a")}
	want(t, "convert", m.Message(&p, "amq.topic", []byte("mqtt"), time.Now().UnixMilli(), ""), nil)
	_, err := admin.ch.Publish(&p)
	want(t, "publish", err, nil)
	admin.flush()

	bob := f.addTenant("bob", ".*")
	f.letReadTopics("bob", `^(#|\*\.|public\.)`)
	bob.backfill("amq.topic", "all", "#")
	want(t, "backfill", bob.drain("all"), "public copied")
	bob.backfill("amq.topic", "narrow", "*.a")
	want(t, "backfill that only a forbidden key matches", bob.drain("narrow"), "public")
	bob.durableExchange("own", "fanout")
	want(t, "bind", bob.BindExchange("amq.topic", "own", "#", nil), nil)
	bob.backfill("own", "behind", "")
	want(t, "backfill behind another exchange", bob.drain("behind"), "public copied")
	want(t, "bind", bob.BindQueue("amq.topic", bob.durable("rescued"), "#", amqp.Table{"x-rescue": true}), nil)
	want(t, "rescue by a binding", bob.drain("rescued"), "public copied")
	found, err := bob.Rescue(topology.RescueRequest{Wanted: everyMessage, DryRun: true})
	want(t, "rescue", fmt.Sprint(len(found.ByQueue), found.Forbidden, err), fmt.Sprint(0, 2, nil))
}

func TestBackfillKeepsToTheMemoryOfItsHost(t *testing.T) {
	c := withHistory(t)
	const messages = 20_000
	for range messages {
		if c.stage(c.ch, "amq.fanout", "", persistent, "m"); c.Full() {
			c.flush()
		}
	}
	c.flush()
	memory := c.VHost().Memory.Clients
	before, _ := memory.Usage()
	want(t, "limit", c.f.broker.ChangeAccess(access.SetVHostLimits{VHost: "/", Limits: access.Limits{access.MaxClientMemory: before + 256<<10}}), nil)
	err := c.BindQueue("amq.fanout", c.durable("q"), "", amqp.Table{"x-backfill-from": "first"})
	wantRefusalWith(t, err, string(access.MaxClientMemory))
	want(t, "bind", c.BindQueue("amq.fanout", "q", "", amqp.Table{"x-backfill-from": int64(c.f.broker.LastInLog()) - 1000}), nil)
	after, _ := memory.Usage()
	want(t, "memory in use", after, before)
	want(t, "a part was backfilled", c.ready("q") > 0, true)
}

func TestWaitingBackfillsAreLimitedAndLoseWithdrawnRights(t *testing.T) {
	admin := withHistory(t)
	f := admin.f
	admin.post("amq.fanout", "", persistent, "secret")
	f.addTenant("bob", ".*").durable("q")
	clients := make([]*client, topology.MaxSearches+1)
	for i := range clients {
		clients[i] = f.tenant("bob")
	}
	release := f.broker.Store().KeepHistory()
	results := make(chan error)
	for _, c := range clients {
		go func() { results <- c.BindQueue("amq.fanout", "q", "", amqp.Table{"x-backfill-from": "first"}) }()
	}
	first := <-results
	f.letRead("bob", "^q$")
	release()
	for range topology.MaxSearches {
		if err := <-results; err == nil || !strings.Contains(err.Error(), "read access to exchange") {
			t.Errorf("a backfill that waited: %v", err)
		}
	}
	wantRefusalWith(t, first, "limit of 128 concurrent backfills")
	want(t, "messages", admin.ready("q"), 0)
}
