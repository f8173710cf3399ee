package past_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

var operator = access.Author{User: "ann"}

func deleteHost(f *coretest.Fixture) {
	f.Helper()
	f.Succeeds(f.Broker.ChangeAccessBy(operator, access.DeleteVHost{Name: "shop"}))
}

// tryUndoHost brings the host shop back. afterGroup, unless nil, can fail the undo once the group has done its part.
func tryUndoHost(f *coretest.Fixture, record segment.LSN, dryRun bool, afterGroup error) (*api.UndoneBulk, error) {
	r := f.Broker.Registry()
	return r.UndoHost(topology.HostUndo{
		Name: "shop", Record: record, DryRun: dryRun, By: operator,
		InGroup: func(_ int, deleted *access.VHost, dryRun bool) (*api.UndoneBulk, error) {
			part, err := r.UndoInGroup(deleted, operator, dryRun)
			if err == nil && !dryRun {
				err = afterGroup
			}
			return part, err
		},
	})
}

func undoHost(f *coretest.Fixture) *api.UndoneBulk {
	f.Helper()
	u, err := tryUndoHost(f, 0, false, nil)
	f.Succeeds(err)
	return u
}

func openShop(f *coretest.Fixture) *coretest.Client {
	all := access.Permission{User: "guest", VHost: "shop", Configure: ".*", Write: ".*", Read: ".*"}
	f.Succeeds(f.Broker.ChangeAccess(coretest.PutHost("shop"), access.SetPermission{Permission: all}))
	return inShop(f)
}

func inShop(f *coretest.Fixture) *coretest.Client {
	return f.ClientOf(f.User("guest", "guest"), "shop")
}

const shopDefinitions = `{
	"vhosts": [{"name": "shop", "description": "Orders", "default_queue_type": "classic"}],
	"users": [{"name": "bob", "password": "secret", "tags": ""}],
	"permissions": [{"user": "bob", "vhost": "shop", "configure": "^$", "write": "^events$", "read": "^orders$"}],
	"topic_permissions": [{"user": "bob", "vhost": "shop", "exchange": "events", "write": "^order", "read": ".*"}],
	"parameters": [
		{"vhost": "shop", "component": "vhost-limits", "name": "limits", "value": {"max-queues": 50}},
		{"vhost": "shop", "component": "federation-upstream", "name": "east", "value": {"uri": "amqp://bob:hunter2@127.0.0.1:1"}}
	],
	"policies": [{"vhost": "shop", "name": "cap", "pattern": "^orders$", "definition": {"max-length": 100}}],
	"exchanges": [{"vhost": "shop", "name": "events", "type": "topic", "durable": true}, {"vhost": "shop", "name": "spare", "type": "fanout", "durable": true}],
	"queues": [
		{"vhost": "shop", "name": "orders", "durable": true, "arguments": {"x-max-priority": 3}}, {"vhost": "shop", "name": "empty", "durable": true},
		{"vhost": "shop", "name": "log", "durable": true, "arguments": {"x-queue-type": "stream"}}
	],
	"bindings": [
		{"vhost": "shop", "source": "events", "destination": "orders", "destination_type": "queue", "routing_key": "order.#"},
		{"vhost": "shop", "source": "events", "destination": "log", "destination_type": "queue", "routing_key": "#"},
		{"vhost": "shop", "source": "events", "destination": "spare", "destination_type": "exchange", "routing_key": "#"}
	]
}`

// definitionsOf describes all that a client or an operator can see of the host shop, except its messages.
func definitionsOf(f *coretest.Fixture) string {
	var lines []string
	for _, c := range f.Broker.Access().ChangesOf("shop") {
		t := access.Encode(c)
		for _, own := range []string{"undos", "undoing", "parameter_id"} {
			delete(t, own)
		}
		lines = append(lines, fmt.Sprint(t))
	}
	all := f.Broker.VHost("shop").Inventory()
	lines = append(lines, fmt.Sprint(all.Policies.List(false)[0].Table()))
	for x := range all.Exchanges() {
		lines = append(lines, fmt.Sprint(x.Name, x.Type, x.Durable))
	}
	for _, q := range all.Queues() {
		lines = append(lines, fmt.Sprint(q.Name, q.Arguments, q.Stream, q.Paused()))
	}
	for b := range all.Bindings() {
		lines = append(lines, fmt.Sprint(b.Source, b.Destination, b.Key))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func TestDeletedHostComesBackWholeAfterAFlood(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		f := c.F
		shop := openShop(f)
		f.Define(shopDefinitions, nil)
		shop.Post("events", "order.new", coretest.Persistent, "acked")
		shop.Empty("orders")
		for _, body := range []string{"a", "b"} {
			shop.Post("events", "order.new", coretest.Persistent, body)
		}
		pass()
		before := definitionsOf(f)
		for round := range 2 { // the second time, the messages no longer name their queues
			deleteHost(f)
			pass()
			last := f.Broker.Log().Last()
			plan, err := tryUndoHost(f, 0, true, nil)
			f.Succeeds(err)
			coretest.Want(f, "last record after the dry run", f.Broker.Log().Last(), last)
			done := undoHost(f)
			plan.DryRun = false
			coretest.Want(f, "dry run", plan, done)
			coretest.Want(f, fmt.Sprint("messages in round ", round), [2]int{done.Messages, done.Missing}, [2]int{5, 0})
			pass()
			coretest.Want(f, "definitions", definitionsOf(f), before)
		}
		shop = inShop(f)
		shop.Post("events", "order.new", coretest.Persistent, "c")
		coretest.Want(f, "queue", shop.Empty("orders"), "a b c")
		shop.MustConsume("log", queue.Consumer{Limit: 10, Arguments: amqp.Table{"x-stream-offset": int64(2)}})
		coretest.Want(f, "stream from offset 2", shop.Received(2), "b c")
		pass()
		coretest.Want(f, "messages after their acks", inShop(f).Ready("orders"), 0)
		if _, err := tryUndoHost(f, 0, false, nil); err == nil {
			f.Error("the deletion was undone twice")
		}
	})
}

func TestLossesBeforeTheDeletionOfAHostCanStillBeUndone(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		shop := openShop(c.F)
		shop.SendConfirmed(shop.Durable("orders"), "a", "b")
		shop.MustPurge("orders")
		deleteHost(c.F)
		pass()
		undoHost(c.F)
		shop = inShop(c.F)
		shop.UndoLast("orders", past.Purge)
		coretest.Want(c.F, "messages", shop.Empty("orders"), "a b")
	})
}

func TestFailedUndoOfAHostKeepsItClosedAndCanBeRepeated(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		f, failure := c.F, errors.New("a group has no leader")
		shop := openShop(f)
		shop.Stream("log", nil)
		shop.SendConfirmed("log", "x")
		shop.SendConfirmed(shop.Durable("orders"), "a", "b")
		deleteHost(f)
		_, err := tryUndoHost(f, 0, false, failure)
		coretest.Want(f, "error", err, failure)
		pass()
		_, err = f.Broker.Connect(f.User("guest", "guest"), "shop", coretest.NewSink(f.Broker))
		coretest.WantError(f, err, refusal.NotAllowed, "vhost 'shop' is being restored; if 'millrace undo' has failed, run it again")
		coretest.Want(f, "messages that are back already", undoHost(f).Repeats, 3)
		coretest.Want(f, "messages", inShop(f).Empty("orders"), "a b")
		coretest.Want(f, "messages of the stream", inShop(f).Ready("log"), 1)
	})
}

func TestNewHostAndNewUserInheritNothing(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, withPins)
	shop := openShop(f)
	f.Define(shopDefinitions, nil)
	shop.SendConfirmed("orders", "old")
	deleteHost(f)
	record := f.Broker.Log().Last()
	f.Succeeds(f.Broker.ChangeAccess(access.DeleteUser{Name: "bob"}, access.PutUser{User: access.User{Name: "bob"}}))
	shop = openShop(f)
	shop.SendConfirmed(shop.Durable("orders"), "new")
	_, err := tryUndoHost(f, 0, false, nil)
	coretest.WantError(t, err, refusal.Precondition,
		fmt.Sprint("the deletion of virtual host 'shop' cannot be undone: there is a new virtual host 'shop'; delete it, then undo record ", record))
	deleteHost(f)
	plan, err := tryUndoHost(f, 0, true, nil)
	f.Succeeds(err)
	coretest.Want(t, "the other deletion", plan.OtherLosses[0].Record, uint64(record))
	done, err := tryUndoHost(f, record, false, nil)
	f.Succeeds(err)
	coretest.Want(t, "a permission and a topic permission left out", done.PermissionsLeftOut, 2)
	coretest.Want(t, "whole", done.IsWhole(), false)
	coretest.Want(t, "the new user may enter", f.Broker.Access().MayEnter("bob", "shop"), false)
	coretest.Want(t, "messages", inShop(f).Empty("orders"), "old")
}

func TestUndoSaysWhatAFullDiskDidNotKeepOfAHost(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	shop := openShop(f)
	shop.Durable("orders")
	disk.Full.Store(true)
	stored := shop.Fill("orders")
	deleteHost(f)
	disk.Full.Store(false)
	if plan, err := tryUndoHost(f, 0, true, nil); err != nil || plan.Messages+plan.Missing != stored {
		t.Errorf("of %d messages, the dry run has %+v, %v", stored, plan, err)
	}
}

func TestToolsHideThePasswordsOfADeletedHost(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, withPins)
	openShop(f)
	f.Define(shopDefinitions, nil)
	deleteHost(f)
	for _, args := range [][]string{{"log", "cat"}, {"log", "cat", "--json"}, {"log", "cat", "-o", "hex"}, {"audit", "--json"}} {
		if out := f.Tool(append(args, "--data", f.Config.Data)...); strings.Contains(out, "hunter2") {
			t.Errorf("%v shows the password", args)
		}
	}
}

// One pass over the log must find the messages of all queues, also of those that get more while the others are being deleted.
func TestHostWithManyQueuesLosesNothingBesideAPublisher(t *testing.T) {
	t.Parallel()
	const queues = 600
	f := coretest.OpenWith(t, coretest.WithoutSyncs(withPins))
	shop := openShop(f)
	for i := range queues {
		shop.DurableBound("amq.fanout", fmt.Sprint("q", i), "")
	}
	shop.Post("amq.fanout", "", coretest.Persistent, "first")
	host, stop, done := shop.VHost(), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; i < 1000 && !chans.Closed(stop); i++ {
			if _, err := shop.Ch.Publish(coretest.Publication("amq.fanout", "", coretest.Persistent, "more")); err != nil || shop.Flush() != nil {
				return
			}
		}
	}()
	f.Succeeds(f.Broker.ChangeAccessBy(operator, access.DeleteVHost{Name: host.Name}))
	close(stop)
	<-done
	u := undoHost(f)
	coretest.Want(t, "missing and skipped", u.Missing+u.Repeats, 0)
	shop = inShop(f)
	for i := range queues {
		if shop.Ready(fmt.Sprint("q", i)) == 0 {
			t.Fatalf("queue %d is empty", i)
		}
	}
}

func TestEachCommandIsOneLoss(t *testing.T) {
	const queues = 600 // several batches
	f := coretest.OpenKeeping(t)
	c := openShop(f)
	for i := range queues {
		c.Send(c.Durable(fmt.Sprint("q", i)), "body")
	}
	wantCommands := func(after string, n int) {
		t.Helper()
		commands := make(map[int64]bool)
		for _, l := range f.Broker.Internals().Store.History().Pins.Losses {
			commands[cmp.Or(l.Command, -int64(l.Record))] = true
		}
		coretest.Want(t, "losses after "+after, len(commands), n)
	}
	for i, limit := range []int{9, 8} {
		f.Succeeds(c.SetPolicy(policy.Policy{Name: "cap", Pattern: "^q", Definition: amqp.Table{"max-length": limit}}))
		wantCommands("a policy", i+1)
	}
	deleteHost(f)
	wantCommands("the deletion of the host", 3)
	coretest.Want(t, "the undo is whole", undoHost(f).IsWhole(), true)
	wantCommands("its undo", 4)
	c = inShop(f)
	for i := range queues {
		c.DiscardQueue(fmt.Sprint("q", i))
	}
	wantCommands("a request for each queue", 5)
	for range 3 {
		c.Send(c.Durable("scratch"), "body")
		c.DiscardQueue("scratch")
	}
	f.Crash(coretest.LoseIndex)
	wantCommands("short-lived queues", 8)
}

func TestHostUndoIsNotWholeWithoutTransactionsOrKeys(t *testing.T) {
	f := coretest.OpenKeeping(t)
	c := openShop(f)
	c.PrepareAs("x1", c.WorkOf(c.Durable("q"), "body"))
	deleteHost(f)
	u := undoHost(f)
	coretest.Want(t, "transactions, keys, whole", fmt.Sprint(u.TransactionsLeftOut, u.KeysLeftOut, u.IsWhole()), "1 false false")

	c = inShop(f)
	c.Queue(topology.QueueDeclaration{Name: "once", Durable: true, Arguments: amqp.Table{"x-message-deduplication": true}})
	c.SendWith("once", "body", amqp.Table{"x-deduplication-header": "key"})
	deleteHost(f)
	u = undoHost(f)
	coretest.Want(t, "transactions, keys, whole", fmt.Sprint(u.TransactionsLeftOut, u.KeysLeftOut, u.IsWhole()), "0 true false")
}

func TestHostUndoIsWholeWithoutTheBindingsOfExclusiveQueues(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	c := openShop(f)
	c.Queue(topology.QueueDeclaration{Name: "replies", Exclusive: true})
	c.Bind("amq.direct", "replies", "key")
	deleteHost(f)
	coretest.Want(t, "whole", undoHost(f).IsWhole(), true)
}
